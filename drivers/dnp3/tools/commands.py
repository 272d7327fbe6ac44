"""The commands `gateway probe dnp3` and `gateway simulate dnp3`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import click

from gateway.kit.simulate.command import station_command
from gateway.terminal.json_output import json_option
from gateway.terminal.options import FILE

if TYPE_CHECKING:
    from gateway.kit.simulate.stations import Simulator

_ADDRESS: Final = click.IntRange(0, 65_519)


@click.command()
@click.argument("arguments", metavar="[DIR LINK] ACTION [...]", nargs=-1, required=True)
@click.option("--host", metavar="HOST[:PORT]", help="Address of the outstation, instead of DIR LINK.")
@click.option("--port", metavar="PATH", help="Serial port, instead of --host.")
@click.option("--line", "serial", metavar="LINE", help="With --port: serial settings, such as 9600-8N1.")
@click.option("--transport", type=click.Choice(("tcp", "tls", "udp", "serial")), help="Default: tcp.")
@click.option(
    "--ca", type=FILE, metavar="FILE", help="With tls: CA certificates that verify the outstation (PEM)."
)
@click.option("--cert", type=FILE, metavar="FILE", help="With tls: client certificate (PEM).")
@click.option(
    "--key", "key_file", type=FILE, metavar="FILE", help="With tls: private key of the client certificate."
)
@click.option("--local", type=_ADDRESS, help="DNP3 address of the master. Default: that of the link, or 1.")
@click.option(
    "--remote", type=_ADDRESS, default=10, show_default=True, help="DNP3 address of the outstation."
)
@click.option("--select", "selects", is_flag=True, help="Select, then operate.")
@click.option(
    "--op",
    "operation",
    type=click.Choice(("latch_on", "latch_off", "pulse_on", "pulse_off")),
    help="Operation of a binary output. Default: latch_on for on, latch_off for off.",
)
@click.option(
    "--tcc",
    "trip_close",
    type=click.Choice(("none", "close", "trip")),
    default="none",
    help="Trip-close code, for outputs with two coils.",
)
@click.option("--count", type=click.IntRange(1, 255), default=1, help="Number of pulses.")
@click.option("--on-ms", type=click.IntRange(0, 3_600_000), default=100, help="On time of each pulse in ms.")
@click.option(
    "--off-ms", type=click.IntRange(0, 3_600_000), default=100, help="Off time after each pulse in ms."
)
@click.option(
    "--size",
    type=click.Choice(("int16", "int32", "float32", "float64")),
    default="float32",
    help="Data type for an analog output.",
)
@click.option("--clear", "clears", is_flag=True, help="With freeze: also reset the counters to 0.")
@click.option("--file", type=FILE, metavar="FILE", help="Local file to download to, or to send.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask for confirmation before making a change.")
@json_option
def probe(
    arguments: tuple[str, ...],
    remote: int,
    is_sure: bool,  # noqa: FBT001 - click passes flags as bool
    **options: Any,
) -> None:
    """Read or control a DNP3 outstation manually.

    \b
    ACTION: integrity, events [1 2 3], read POINTS, attributes, data-sets,
      control POINT VALUE, time, freeze, restart cold|warm,
      directory [NAME], file NAME, send-file NAME, delete-file NAME

    \b
    gateway probe dnp3 --host 10.0.0.5 --remote 10 integrity
    gateway probe dnp3 site sub7 --remote 10 read ai:0-15
    gateway probe dnp3 site sub7 control bo:2 on --select --op pulse_on
    """
    from drivers.dnp3.link import Dnp3Link
    from drivers.dnp3.tools.probe import ACTIONS, ProbeOptions
    from drivers.dnp3.tools.probe import probe as ask
    from drivers.dnp3.transport import open_tls
    from gateway.kit.probe.links import link_of_config, link_of_options

    wire = {
        key: options.pop(key)
        for key in ("host", "port", "serial", "transport", "ca", "cert", "key_file", "local")
    }
    if wire["port"] is not None and wire["transport"] is None:
        wire["transport"] = "serial"
    directory: str | None = None
    name = ""
    action, *rest = arguments
    if wire["host"] is None and wire["port"] is None:
        if len(arguments) < 3:
            message = "expected DIR LINK ACTION (a link of the configuration in DIR), --host or --port"
            raise click.UsageError(message)
        directory, name, action, *rest = arguments
    if action not in ACTIONS:
        raise click.UsageError(f"ACTION: found {action!r}, expected {', '.join(ACTIONS)}")
    if directory is None:
        link, tls = link_of_options("dnp3", wire, Dnp3Link, open_tls)
    else:
        link, tls = link_of_config(directory, name, Dnp3Link, open_tls, what="DNP3 master")
    probe_options = ProbeOptions(action=action, arguments=tuple(rest), **options)
    raise SystemExit(ask(link, tls, probe_options, remote=remote, is_sure=is_sure))


def _simulator() -> Simulator:
    from drivers.dnp3.tools import simulate as simulator

    return simulator


simulate: Final = station_command("dnp3", "DNP3 outstation", port=20_000, simulator=_simulator)
