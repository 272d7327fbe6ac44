"""`gateway opcua certificates|trust|renew`, `gateway probe opcua` and `gateway simulate opcua`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.client.simulate.command import station_command
from gateway.core.errors import GatewayError
from gateway.terminal.control_options import Command, state_option
from gateway.terminal.options import DURATION
from gateway.terminal.password import ask_password
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from cryptography import x509

    from gateway.client.simulate.stations import Simulator

PLACES: Final = ("own", "trusted", "issuers", "rejected")

_OPTIONS: Final = (
    click.option(
        "--folder",
        type=click.Path(path_type=Path, exists=True, file_okay=False),
        metavar="DIR",
        help="Folder of the certificates, if the configuration names one.",
    ),
    click.option("--link", metavar="LINK", help="The link, if several have certificates."),
    state_option(),
)


def _options(command: Command) -> Command:
    for option in _OPTIONS:
        command = option(command)
    return command


@click.group()
def opcua() -> None:
    """Certificates of OPC UA servers and clients."""


@opcua.command(short_help="List certificates.")
@_options
def certificates(**where: Any) -> None:
    """List the gateway's certificate, and those of others: trusted, rejected."""
    folders = _folders(**where)
    for folder in folders:
        if len(folders) > 1:
            echo(f"{folder.name}:")
        for place in PLACES:
            for path, certificate in _certificates(folder / place):
                until = f"{certificate.not_valid_after_utc:%Y-%m-%d}"
                echo(f"{place:9} {path.name:50} until {until}  {_uri(certificate)}")


@opcua.command(short_help="Trust a client or server that was rejected.")
@click.argument("name")
@_options
def trust(name: str, **where: Any) -> None:
    """Trust the client or server whose rejected certificate has NAME in its file name.

    No restart is needed: the next attempt to connect succeeds.
    """
    folder = _folder(**where)
    rejected = [path for path, _ in _certificates(folder / "rejected")]
    found = [path for path in rejected if name.lower() in path.name.lower()]
    if len(found) != 1:
        which = ", ".join(path.name for path in found or rejected) or "nobody was rejected"
        said = f"{len(found)} rejected certificates have {name!r} in their names"
        raise GatewayError(f"{said}, expected one: {which}")
    (folder / "trusted").mkdir(exist_ok=True)
    found[0].rename(folder / "trusted" / found[0].name)
    echo(f"{found[0].name} is trusted from the next attempt to connect on")


@opcua.command(short_help="Give the server a new certificate.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask.")
@_options
def renew(is_sure: bool, **where: Any) -> None:  # noqa: FBT001 - click
    """Give the server a new certificate at its next start. Every client has to trust it anew."""
    from drivers.opcua.certificates import CertificateFolder

    folder = _folder(**where)
    if not is_sure:
        click.confirm("Clients that trust the old certificate are cut off. Go on?", abort=True)
    CertificateFolder(folder).retire()
    echo("the old certificate is put aside: restart the gateway, then trust the new one in every client")


def _folder(**where: Any) -> Path:
    found = _folders(**where)
    if len(found) > 1:
        names = ", ".join(path.name for path in found)
        raise GatewayError(f"{found[0].parent} has those of several links ({names}): name one with --link")
    return found[0]


def _folders(*, folder: Path | None, link: str | None, state: Path | None) -> list[Path]:
    """Those of the links; at least one."""
    from drivers.opcua.certificates import FOLDER
    from gateway.terminal.http_client import usual_state

    if folder is not None:
        return [folder]
    home = (state or usual_state()) / FOLDER
    found = sorted(path for path in home.iterdir() if path.is_dir()) if home.is_dir() else []
    if link is not None:
        found = [path for path in found if path.name == link]
    if not found:
        raise GatewayError(
            f"found no certificates{f' of {link}' if link else ''} in {home}: name their --folder"
        )
    return found


def _certificates(folder: Path) -> Iterator[tuple[Path, x509.Certificate]]:
    from drivers.opcua.certificates import read_certificates

    return read_certificates(
        folder, lambda file, reason: echo(f"{file} is no certificate: {reason}", err=True)
    )


def _uri(certificate: x509.Certificate) -> str:
    from drivers.opcua.certificates import application_uris

    return " ".join(application_uris(certificate)[:1])


def url_of(text: str) -> str:
    """`10.0.0.30`, `plc:4841` or `opc.tcp://plc:4841/path` as a whole URL. Raises `click.UsageError`."""
    from pydantic_core import PydanticCustomError

    from drivers.opcua.one_shot_client import PORT
    from gateway.config.values import host_port

    scheme, _, rest = text.rpartition("://")
    if scheme.lower() not in {"", "opc.tcp"}:
        raise click.UsageError(f"URL: found {text!r}, expected one such as opc.tcp://10.0.0.30:{PORT}")
    host, _, path = rest.partition("/")
    try:
        return f"opc.tcp://{host_port(host, PORT)}/{path}"
    except PydanticCustomError as error:
        raise click.UsageError(f"URL: {error.message()}") from None


@click.command()
@click.argument("arguments", metavar="URL ACTION [NODE …]", nargs=-1, required=True)
@click.option(
    "--security", type=click.Choice(("sign_encrypt", "sign", "none")), help="Default: the best offered."
)
@click.option("--user", default="", help="Log in as this user. The password is asked for.")
@click.option(
    "--depth", type=click.IntRange(1, 20), default=1, show_default=True, help="With browse: levels."
)
@click.option(
    "--for", "for_ns", type=DURATION, default="10s", show_default=True, help="With subscribe: how long."
)
@click.option(
    "--timeout", type=DURATION, default="10s", show_default=True, help="Longest wait for an answer."
)
@click.option(
    "--certificates",
    type=click.Path(path_type=Path, file_okay=False),
    default=Path("opcua-probe"),
    show_default=True,
    metavar="DIR",
    help="Folder of this client's own certificate. It is made when it is first needed.",
)
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask before something is written or called.")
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
    """Ask an OPC UA server by hand.

    \b
    ACTION: endpoints, browse [NODE], read NODE …, subscribe NODE …, write NODE VALUE,
            call OBJECT METHOD [VALUE …]
    NODE:   i=85, "ns=2;s=Temp", "nsu=urn:acme:press;s=Temp" or a path: /Press/Temperature
    VALUE:  of a method also an array, "1, 2, 3", or with its type, int32:5.
            Write -- in front of a negative number
    \b
      gateway probe opcua 10.0.0.30 endpoints
      gateway probe opcua opc.tcp://10.0.0.30:4840 browse --depth 3
      gateway probe opcua 10.0.0.30 read "ns=2;s=Temp" --user anna
    """
    from drivers.opcua.one_shot_client import Login
    from drivers.opcua.tools.probe import ACTIONS, MODES, Options
    from drivers.opcua.tools.probe import probe as ask
    from gateway.aio.loop import run as run_loop

    url, action, *nodes = (*arguments, "", "")[: max(2, len(arguments))]
    needed = {"read": 1, "subscribe": 1, "write": 2, "call": 2}.get(action, 0)
    most = {"endpoints": 0, "browse": 1, "write": 2}.get(action, 1000)
    if action not in ACTIONS:
        raise click.UsageError(f"ACTION: found {action!r}, expected {', '.join(ACTIONS)}")
    if not needed <= len(nodes) <= most:
        raise click.UsageError(f"{action}: found {' '.join(nodes) or 'nothing'} behind it: see --help")
    login = Login(user, ask_password(user) if user else "")
    options = Options(
        url=url_of(url),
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
