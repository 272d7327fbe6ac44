"""The console's address as commands print it, with a setup code while the gateway has no administrator."""

from __future__ import annotations

import shlex
import socket
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import msgspec

from gateway.api.hosts import is_loopback
from gateway.api.users.setup_code import VALID_MINUTES, SetupCode
from gateway.api.users.store import UserStore, is_administrator
from gateway.cli.installation import program_words
from gateway.config.permissions import is_container
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import is_installed
from gateway.terminal.access_audit import audited
from gateway.terminal.locate import machine_state_dir

if TYPE_CHECKING:
    from gateway.config.keys.console import ConsoleSection
    from gateway.config.values import HostPort

_WILDCARDS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - only compared
_ADDRESSES_SHOWN: Final = 4


class _Services(msgspec.Struct, frozen=True):
    management: tuple[str, ...] = ()  # the URLs of the consoles that are listening


class GatewayStatus(msgspec.Struct, frozen=True):
    """The parts of `/v1/status` that describe the configuration and the consoles."""

    config_version: str
    services: _Services = _Services()


def read_status(state: Path) -> GatewayStatus:
    """Query the gateway that runs in `state`. Raises `GatewayError`."""
    from gateway.terminal.control_client import call

    try:
        return msgspec.json.decode(call("GET", "/v1/status", state, {}), type=GatewayStatus)
    except msgspec.MsgspecError as error:
        raise GatewayError(f"the gateway's status has an unknown format: {error}") from error


def configured_url(section: ConsoleSection) -> str:
    """Return the URL at which a console with these settings can be opened."""
    host, port = section.listen.host, section.listen.port
    scheme = "https" if section.tls == "auto" and not is_loopback(host) else "http"
    if host in _WILDCARDS:
        host = socket.gethostname()
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"


def parse_listen(text: str) -> HostPort:
    """Parse a command's `ADDRESS:PORT`. Raises `GatewayError`."""
    from pydantic_core import PydanticCustomError

    from gateway.config.values import host_port

    problem = GatewayError(f"found {text[:80]!r}, expected an address and a port such as 0.0.0.0:8443")
    try:
        listen = host_port(text, None)
    except PydanticCustomError:
        raise problem from None
    if not listen.port:
        raise problem
    return listen


def administrators(state: Path) -> list[str]:
    """Return the names of the gateway's administrators, sorted."""
    return sorted(name for name, user in UserStore(state).read().items() if is_administrator(user))


def new_setup_code(state: Path, *, keeps_earlier: bool = False) -> str:
    """Generate and audit a setup code. Raises `GatewayError`."""
    from gateway.api.setup_codes import SETUP_CODE_PATH, NewSetupCode
    from gateway.terminal.control_client import NoGatewayError, call

    with audited(state, "make-code", "first administrator"):
        try:
            body = call("POST", SETUP_CODE_PATH, state, {"earlier": "keep"} if keeps_earlier else {})
            return msgspec.json.decode(body, type=NewSetupCode).code
        except NoGatewayError:  # the code is for a gateway that starts later
            pass
        return SetupCode(state).generate(keeps_earlier=keeps_earlier)


def setup_address(url: str, code: str) -> str:
    """Return the address that creates the first administrator. Browsers do not send its fragment."""
    return f"{url}/login#code={code}"


def invitation(state: Path, url: str, *, keeps_earlier: bool = False, program: str = "") -> list[str]:
    """Return the lines that tell the user where to open the console. Raises `GatewayError`.

    If the gateway has no administrator, this generates a setup code and includes it in the address.
    A child process passes the `program_words` of its parent as `program`.
    """
    url, hints = _for_container(url) if is_container() else (url, _access_hints(url))
    if administrators(state):
        return ["The console is at", "", f"    {url}", "", *hints]
    address = setup_address(url, new_setup_code(state, keeps_earlier=keeps_earlier))
    return [
        "Open this address to create the first administrator:",
        "",
        f"    {address}",
        "",
        f"It works once, within {VALID_MINUTES} minutes. For a new one: {_code_command(state, program)}",
        *hints,
    ]


def _code_command(state: Path, program: str) -> str:
    """Return the shell command that prints a new setup code for the gateway in `state`."""
    if is_container():
        return "docker exec CONTAINER gateway console code"
    if is_installed(state):
        return "sudo gateway console code"
    is_default = state.resolve() == machine_state_dir().resolve()
    option = "" if is_default else f" --state {shlex.quote(str(state))}"
    return f"{program or program_words()} console code{option}"


def published_url(url: str) -> str:
    """Return `url`, with `localhost` in place of a container's host name, which browsers cannot resolve."""
    parts = urlsplit(url)
    if is_container() and parts.hostname == socket.gethostname().lower():
        return f"{parts.scheme}://localhost:{parts.port}"
    return url


def _for_container(url: str) -> tuple[str, list[str]]:
    """Return the URL as seen from the container's host, and the hints for it."""
    if (published := published_url(url)) != url:
        hint = "From another machine, or with another published port, adjust the host and the port."
        return published, [hint, *_tls_hints(url)]
    if is_loopback(urlsplit(url).hostname or ""):
        return url, ['A published port does not reach this address: set `console: {listen: "0.0.0.0:8443"}`.']
    return url, _tls_hints(url)


def _access_hints(url: str) -> list[str]:
    """Return what a user on another machine needs to know about this URL."""
    from gateway.api.certificates import local_addresses

    parts = urlsplit(url)
    hints = []
    if parts.hostname == socket.gethostname().lower():
        addresses = [address for address in local_addresses() if not is_loopback(address)]
        if addresses:
            hints.append(f"If that name is unknown, use {' or '.join(addresses[:_ADDRESSES_SHOWN])}.")
    return [*hints, *_tls_hints(url)]


def _tls_hints(url: str) -> list[str]:
    parts = urlsplit(url)
    if parts.scheme == "https":
        return ["Browsers show a warning until they trust the console's certificate."]
    if not is_loopback(parts.hostname or ""):
        return ["Warning: the console does not use TLS, so passwords cross the network unencrypted."]
    return []
