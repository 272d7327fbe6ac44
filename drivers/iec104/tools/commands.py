"""`gateway probe iec104` and `gateway simulate iec104`."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.config.parsing.bounded_read import read_bounded
from gateway.kit.simulate.command import station_command
from gateway.terminal.json_output import json_option
from gateway.terminal.options import FILE

if TYPE_CHECKING:
    from gateway.kit.simulate.stations import Simulator


@click.command()
@click.argument("arguments", metavar="[DIR LINK] ACTION [ADDRESS [VALUE]]", nargs=-1, required=True)
@click.option("--host", metavar="HOST[:PORT]", help="Address of the station, instead of DIR LINK.")
@click.option("--transport", type=click.Choice(("tcp", "tls")), help="Default: tcp.")
@click.option(
    "--ca", type=FILE, metavar="FILE", help="With tls: CA certificates that verify the station (PEM)."
)
@click.option("--cert", type=FILE, metavar="FILE", help="With tls: client certificate (PEM).")
@click.option(
    "--key", "key_file", type=FILE, metavar="FILE", help="With tls: private key of the client certificate."
)
@click.option("--time-zone", metavar="ZONE", help="Time zone of the time tags. Default: UTC.")
@click.option(
    "--station",
    type=click.IntRange(1, 0xFFFF),
    default=1,
    show_default=True,
    help="Common address of the station.",
)
@click.option("--group", type=click.IntRange(1, 16), help="Group for interrogate (1-16) and counters (1-4).")
@click.option("--type", "type_name", metavar="TYPE", help="Type of a command: C_SC_NA_1, or single, float …")
@click.option("--select", "selects", is_flag=True, help="Select, then execute.")
@click.option(
    "--pulse",
    type=click.Choice(("none", "short", "long", "persistent")),
    default="none",
    show_default=True,
    help="Pulse duration of a switching command.",
)
@click.option(
    "--kind",
    type=click.IntRange(1, 63),
    default=1,
    show_default=True,
    help="Kind of parameter (KPA). The standard defines 1 to 4; 32 to 63 are for private use.",
)
@click.option(
    "--freeze",
    type=click.Choice(("none", "freeze", "freeze_reset", "reset")),
    default="none",
    show_default=True,
    help="With counters: freeze or reset them instead of reading them.",
)
@click.option(
    "--from",
    "begin",
    metavar="TIME",
    help="With file: fetch only the archive contents since this time: -2h, 2026-05-01 …",
)
@click.option(
    "--to",
    "end",
    metavar="TIME",
    default="now",
    show_default=True,
    help="With --from: end of the time range.",
)
@click.option("--out", type=FILE, metavar="FILE", help="Local file to write. Default: station-N-file-N.")
@click.option("--timeout", metavar="DURATION", default="10s", show_default=True, help="Response timeout.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask for confirmation before changes.")
@json_option
def probe(
    arguments: tuple[str, ...],
    timeout: str,
    is_sure: bool,  # noqa: FBT001 - set by click
    station: int,
    group: int | None,
    type_name: str | None,
    selects: bool,  # noqa: FBT001 - set by click
    pulse: str,
    kind: int,
    freeze: str,
    begin: str | None,
    end: str,
    out: Path | None,
    **wire: Any,
) -> None:
    """Read or command an IEC 60870-5-104 station by hand.

    \b
    ACTION: interrogate, counters, read ADDRESS, command ADDRESS VALUE,
            parameter ADDRESS VALUE, clock, test, reset, listen,
            files, file NUMBER (with --from: from an archive), send NUMBER FILE;
            decode HEX, which needs no station

    \b
      gateway probe iec104 --host 10.0.0.5 --station 3 interrogate
      gateway probe iec104 site line --station 3 read 1301
      gateway probe iec104 site line command 5001 on --type single --select
    """
    from pydantic_core import PydanticCustomError

    from drivers.iec104.link import Iec104Link
    from drivers.iec104.timestamps import Zone
    from drivers.iec104.tools.file_transfer import deliver, fetch
    from drivers.iec104.tools.probe import ACTIONS, build_request, decode
    from drivers.iec104.tools.probe import probe as ask
    from gateway.config.values import duration_ns
    from gateway.kit.link_keys import open_tls
    from gateway.kit.probe.links import link_of_config, link_of_options

    if arguments[0] == "decode":
        raise SystemExit(decode("".join(arguments[1:])))
    directory: str | None = None
    name = ""
    if all(value is None for value in wire.values()):
        if len(arguments) < 3:
            raise click.UsageError("expected DIR LINK ACTION (a link of the configuration in DIR), or --host")
        directory, name, *rest = arguments
    else:
        rest = list(arguments)
    action, *action_args = rest
    if action not in ACTIONS:
        raise click.UsageError(f"ACTION: found {action!r}, expected {', '.join(ACTIONS)}")
    try:
        within_s = duration_ns(timeout) / 1e9
    except PydanticCustomError as error:
        raise click.UsageError(f"--timeout: {error.message()}") from None
    if directory is None:
        link, tls = link_of_options("iec104", wire, Iec104Link, open_tls)
    else:
        link, tls = link_of_config(directory, name, Iec104Link, open_tls, what="IEC 104 link")
    if action == "file":
        if len(action_args) != 1 or not action_args[0].isdecimal() or int(action_args[0]) > 0xFFFF:
            raise click.UsageError(
                f"file: found {' '.join(action_args) or 'nothing'} after it, expected a file number"
            )
        path = out or Path(f"station-{station}-file-{action_args[0]}")
        span = None if begin is None else _span(begin, end)
        raise SystemExit(
            fetch(
                link, tls, station=station, name=int(action_args[0]), out=path, within_s=within_s, span=span
            )
        )
    if action == "send":
        if len(action_args) != 2 or not action_args[0].isdecimal() or int(action_args[0]) > 0xFFFF:
            raise click.UsageError(
                f"send: found {' '.join(action_args) or 'nothing'} after it, expected a file number "
                "and a file"
            )
        data = _contents(Path(action_args[1]))
        raise SystemExit(
            deliver(
                link,
                tls,
                station=station,
                name=int(action_args[0]),
                data=data,
                within_s=within_s,
                is_sure=is_sure,
            )
        )
    request = build_request(
        action,
        tuple(action_args),
        station=station,
        zone=Zone(link.time_zone),
        group=group,
        type_name=type_name,
        selects=selects,
        pulse=pulse,
        kind=kind,
        freeze=freeze,
    )
    raise SystemExit(ask(link, tls, request, within_s=within_s, is_sure=is_sure))


def _span(start: str, end: str) -> tuple[int, int]:
    from gateway.config.keys.time_parsing import parse_time_ns

    times_ns = []
    for option, text in (("--from", start), ("--to", end)):
        try:
            times_ns.append(parse_time_ns(text, time.time_ns()))
        except ValueError as error:
            raise click.UsageError(f"{option}: {error}") from None
    if times_ns[0] >= times_ns[1]:
        raise click.UsageError(f"--from: found {start}, expected a time before {end}")
    return times_ns[0], times_ns[1]


def _contents(path: Path) -> bytes:
    from drivers.iec104.wire.files import FILE_SIZE_MAX

    try:
        return read_bounded(path, FILE_SIZE_MAX)
    except OSError as error:
        raise click.UsageError(f"send: cannot read {path}: {error.strerror}") from None


def _simulator() -> Simulator:
    from drivers.iec104.tools import simulate as simulator

    return simulator


simulate: Final = station_command(
    "iec104",
    "IEC 60870-5-104 station",
    port=2404,
    simulator=_simulator,
)
