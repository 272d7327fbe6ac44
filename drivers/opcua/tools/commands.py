"""The commands `gateway opcua certificates|trust|renew`, `gateway probe opcua` and `gateway
simulate opcua`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.core.errors import GatewayError
from gateway.kit.simulate.command import station_command
from gateway.terminal.control_options import Command, state_option
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.options import DURATION
from gateway.terminal.password import prompt_password
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from cryptography import x509

    from gateway.kit.simulate.stations import Simulator

SUBFOLDERS: Final = ("own", "trusted", "issuers", "rejected")

_OPTIONS: Final = (
    click.option(
        "--folder",
        type=click.Path(path_type=Path, exists=True, file_okay=False),
        metavar="DIR",
        help="Certificate directory, if the configuration sets one.",
    ),
    click.option("--link", metavar="LINK", help="Link name, required if several links have certificates."),
    state_option(),
)


def _options(command: Command) -> Command:
    for option in _OPTIONS:
        command = option(command)
    return command


@click.group()
def opcua() -> None:
    """Manage OPC UA server and client certificates."""


@opcua.command(short_help="List certificates.")
@_options
@json_option
def certificates(**where: Any) -> None:
    """List own, trusted, issuer and rejected certificates."""
    folders = _folders(**where)
    for folder in folders:
        if len(folders) > 1 and not is_json():
            echo(f"{folder.name}:")
        for subfolder in SUBFOLDERS:
            for path, certificate in _certificates(folder / subfolder):
                until = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
                record = {
                    "link": folder.name,
                    "folder": subfolder,
                    "file": path,
                    "expires": certificate.not_valid_after_utc,
                    "uri": _uri(certificate),
                }
                emit(record, f"{subfolder:9} {path.name:50} until {until}  {_uri(certificate)}")


@opcua.command(short_help="Trust a rejected client or server.")
@click.argument("name")
@_options
def trust(name: str, **where: Any) -> None:
    """Trust a rejected client or server.

    NAME is any part of the rejected certificate's file name. No restart is needed: the next connection
    attempt succeeds.
    """
    folder = _folder(**where)
    rejected = [path for path, _ in _certificates(folder / "rejected")]
    matches = [path for path in rejected if name.lower() in path.name.lower()]
    if len(matches) != 1:
        which = ", ".join(path.name for path in matches or rejected) or "there are no rejected certificates"
        summary = f"found {len(matches)} rejected certificates matching {name!r}"
        raise GatewayError(f"{summary}, expected one: {which}")
    (folder / "trusted").mkdir(exist_ok=True)
    matches[0].rename(folder / "trusted" / matches[0].name)
    echo(f"{matches[0].name} is trusted from the next connection attempt")


@opcua.command(short_help="Renew the server's certificate.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask for confirmation.")
@_options
def renew(is_sure: bool, **where: Any) -> None:  # noqa: FBT001 - click
    """Renew the server's certificate at its next start.

    Every client must then trust the new certificate.
    """
    from drivers.opcua.security.certificates import CertificateFolder

    folder = _folder(**where)
    if not is_sure:
        click.confirm("Clients cannot connect until they trust the new certificate. Continue?", abort=True)
    CertificateFolder(folder).retire()
    echo("old certificate retired: restart the gateway, then trust the new certificate in every client")


def _folder(**options: Any) -> Path:
    folders = _folders(**options)
    if len(folders) > 1:
        names = ", ".join(path.name for path in folders)
        raise GatewayError(
            f"{folders[0].parent} contains certificates of several links ({names}): select one with --link"
        )
    return folders[0]


def _folders(*, folder: Path | None, link: str | None, state: Path | None) -> list[Path]:
    """Return the certificate directories that the options select. Raises `GatewayError` if there are none."""
    from drivers.opcua.security.certificates import FOLDER
    from gateway.terminal.http_client import default_state_dir

    if folder is not None:
        return [folder]
    base_dir = (state or default_state_dir()) / FOLDER
    folders = sorted(path for path in base_dir.iterdir() if path.is_dir()) if base_dir.is_dir() else []
    if link is not None:
        folders = [path for path in folders if path.name == link]
    if not folders:
        raise GatewayError(
            f"found no certificates{f' of {link}' if link else ''} in {base_dir}: give their directory with "
            "--folder"
        )
    return folders


def _certificates(folder: Path) -> Iterator[tuple[Path, x509.Certificate]]:
    from drivers.opcua.security.certificates import read_certificates

    return read_certificates(
        folder, lambda file, reason: echo(f"{file} is not a valid certificate: {reason}", err=True)
    )


def _uri(certificate: x509.Certificate) -> str:
    from drivers.opcua.security.certificates import application_uris

    return " ".join(application_uris(certificate)[:1])


def expand_url(text: str) -> str:
    """Expand `10.0.0.30`, `plc:4841` or `opc.tcp://plc:4841/path` to a full URL.

    Raises `click.UsageError` if it is invalid.
    """
    from pydantic_core import PydanticCustomError

    from drivers.opcua.one_shot_client import PORT
    from gateway.config.values import host_port

    scheme, _, rest = text.rpartition("://")
    if scheme.lower() not in {"", "opc.tcp"}:
        raise click.UsageError(f"URL: found {text!r}, expected a URL such as opc.tcp://10.0.0.30:{PORT}")
    host, _, path = rest.partition("/")
    try:
        return f"opc.tcp://{host_port(host, PORT)}/{path}"
    except PydanticCustomError as error:
        raise click.UsageError(f"URL: {error.message()}") from None


@click.command()
@click.argument("arguments", metavar="URL ACTION [NODE …]", nargs=-1, required=True)
@click.option(
    "--security",
    type=click.Choice(("sign_encrypt", "sign", "none")),
    help="Security mode. Default: the most secure one offered.",
)
@click.option("--user", default="", help="Log in as this user. Prompts for the password.")
@click.option(
    "--depth",
    type=click.IntRange(1, 20),
    default=1,
    show_default=True,
    help="For browse: number of levels to show.",
)
@click.option(
    "--for",
    "for_ns",
    type=DURATION,
    default="10s",
    show_default=True,
    help="For subscribe: how long to stay subscribed.",
)
@click.option("--timeout", type=DURATION, default="10s", show_default=True, help="Response timeout.")
@click.option(
    "--certificates",
    type=click.Path(path_type=Path, file_okay=False),
    default=Path("opcua-probe"),
    show_default=True,
    metavar="DIR",
    help="Directory for this client's certificate, which is created on first use.",
)
@click.option("--yes", "is_sure", is_flag=True, help="Write or call without asking for confirmation.")
@json_option
def probe(
    arguments: tuple[str, ...],
    security: str | None,
    user: str,
    depth: int,
    for_ns: int,
    timeout: int,
    certificates: Path,
    is_sure: bool,  # noqa: FBT001 - click
) -> None:
    """Browse, read and write an OPC UA server.

    \b
    ACTION: endpoints, browse [NODE], read NODE …, subscribe NODE …, write NODE VALUE,
            call OBJECT METHOD [VALUE …]
    NODE:   i=85, "ns=2;s=Temp", "nsu=urn:acme:press;s=Temp" or a path: /Press/Temperature
    VALUE:  a method argument may also be an array, "1, 2, 3", or have a type, int32:5

    \b
      gateway probe opcua 10.0.0.30 endpoints
      gateway probe opcua opc.tcp://10.0.0.30:4840 browse --depth 3
      gateway probe opcua 10.0.0.30 read "ns=2;s=Temp" --user anna
    """
    from drivers.opcua.one_shot_client import Login
    from drivers.opcua.tools.probe import ACTIONS, MODES, Options
    from drivers.opcua.tools.probe import probe as ask
    from gateway.aio.host.loop import run as run_loop

    url, action, *nodes = (*arguments, "", "")[: max(2, len(arguments))]
    needed = {"read": 1, "subscribe": 1, "write": 2, "call": 2}.get(action, 0)
    count_max = {"endpoints": 0, "browse": 1, "write": 2}.get(action, 1000)
    if action not in ACTIONS:
        raise click.UsageError(f"ACTION: found {action!r}, expected {', '.join(ACTIONS)}")
    if not needed <= len(nodes) <= count_max:
        raise click.UsageError(f"{action}: found {' '.join(nodes) or 'nothing'} as arguments: see --help")
    login = Login(user, prompt_password(user) if user else "")
    options = Options(
        url=expand_url(url),
        mode=None if security is None else MODES[security],
        login=login,
        certificates=certificates,
        depth=depth,
        for_s=for_ns / 1e9,
        within_s=timeout / 1e9,
        is_sure=is_sure,
    )
    raise SystemExit(run_loop(ask(action, tuple(nodes), options, echo)))


def _simulator() -> Simulator:
    from drivers.opcua.tools import simulate as simulator

    return simulator


simulate: Final = station_command(
    "opcua", "OPC UA server", port=4840, simulator=_simulator, example="press-1/temp"
)
