"""`gateway console expose`: changes the console's address in the configuration, and applies the change."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec

from gateway.api.reload import RELOAD_PATH, ReloadResult
from gateway.cli.config_edit import replace_config_file
from gateway.cli.consoles.console_address import configured_url, read_status
from gateway.cli.reload import RELOAD_TIMEOUT_S
from gateway.config.editing.document import EditError
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.files import main_file
from gateway.config.load import load
from gateway.config.site import Site
from gateway.config.values import HostPort
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.state_directory import configuration_change
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.access_audit import audited
from gateway.terminal.control_client import call
from gateway.terminal.locate import connection_error

LISTEN_TIMEOUT_S: Final = 30.0  # the console may first have to generate its certificate
_POLL_S: Final = 0.1


def expose_console(config: Path, state: Path, listen: HostPort, say: Callable[[str], None]) -> str:
    """Set `console: listen`, reload the gateway if it is running, and return the console's URL.

    Raises `GatewayError` or `ConfigError`. The files are then as they were before.
    """
    if configuration_change(state).exists():
        raise GatewayError("a configuration change is pending: confirm it or roll it back in the console")
    file = main_file(config)
    before = load(file, kinds(state=state))
    is_running = not connection_error(state)
    if is_running and read_status(state).config_version != before.version:
        raise GatewayError(
            f"the gateway in {state} does not run {file} as it is now: reload the gateway first, or choose "
            "the right one with --config and --state"
        )
    if listen == before.console.listen:
        say(f"{file} already has this address.")
        return configured_url(before.console)
    _check_port(listen, before.console.listen)
    path, old, new = _edit(file, state, listen)
    after = load(file, kinds(state=state, instead={path: new}))
    with audited(state, "expose-console", str(listen)):
        replace_config_file(path, new)
        try:
            outcome = _apply(state, after) if is_running else "It applies when the gateway starts."
        except GatewayError as error:
            replace_config_file(path, old)
            _reload(state)
            raise GatewayError(f"{error}; the previous address is restored") from error
    say(f"Set console: listen to {listen} in {path}. {outcome}")
    return configured_url(after.console)


def _edit(file: Path, state: Path, listen: HostPort) -> tuple[Path, bytes, bytes]:
    """Return the file that must change, with its old and new content."""

    def read_only(name: str) -> str:
        return "it is a symbolic link: edit its target" if (file.parent / name).is_symlink() else ""

    try:
        workspace = Workspace(file, {}, kinds(state=state), read_only)
        operation = Operation(op="set", path=("console", "listen"), value=str(listen))
        [(name, data)] = apply_operations(workspace, [operation]).files.items()
    except EditError as error:
        raise GatewayError(
            f'cannot edit {file.parent / (error.file or file.name)}: {error}. Set `listen: "{listen}"` in '
            "its `console` section by hand"
        ) from error
    return file.parent / name, workspace.contents[name], data


def _check_port(listen: HostPort, current: HostPort) -> None:
    """Raise `GatewayError` if the console could not listen on this address."""
    with socket.socket(socket.AF_INET6 if ":" in listen.host else socket.AF_INET) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            # the console itself may hold its current port, so then only the address is checked
            probe.bind((listen.host, 0 if listen.port == current.port else listen.port))
        except OSError as error:
            raise GatewayError(f"cannot listen on {listen}: {error.strerror or error}") from error


def _apply(state: Path, site: Site) -> str:
    """Reload the gateway, wait until a running console has moved, and return a sentence about the result."""
    had_console = bool(read_status(state).services.management)
    _reload(state)
    if not had_console:
        return "No console is running: start it with `gateway console`."
    wanted, deadline = urlsplit(configured_url(site.console)), time.monotonic() + LISTEN_TIMEOUT_S
    while time.monotonic() < deadline:
        urls = map(urlsplit, read_status(state).services.management)
        if any((url.scheme, url.port) == (wanted.scheme, wanted.port) for url in urls):
            return "The console listens there now."
        time.sleep(_POLL_S)
    raise GatewayError(
        f"the console did not listen on {site.console.listen} within {LISTEN_TIMEOUT_S:.0f} s: see its log, "
        "and start it without --listen"
    )


def _reload(state: Path) -> None:
    response = call("POST", RELOAD_PATH, state, {}, timeout_s=RELOAD_TIMEOUT_S)
    if errors := msgspec.json.decode(response, type=ReloadResult).errors:
        raise ConfigError("\n".join(errors))
