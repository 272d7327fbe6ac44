"""The Modbus commissioning commands: `gateway simulate modbus`, `scan modbus` and `probe`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import DURATION, FILE, STOP_AFTER, ParsedType, address
from gateway.terminal.text import echo

_TRANSPORTS: Final = ("tcp", "tls", "udp", "rtu", "ascii", "rtu_over_tcp", "ascii_over_tcp")


def _read_line(text: str) -> Any:
    from gateway.config.keys.lines import serial_line

    return serial_line(text)


_LINE: Final = ParsedType("LINE", _read_line)
_PORT: Final = 5020  # default port of the first simulated link


# as click calls it
def _list_faults(context: click.Context, _parameter: click.Parameter, is_set: bool) -> None:  # noqa: FBT001
    if is_set:
        from drivers.modbus.tools.simulate import faults_help

        echo(faults_help())
        context.exit()


@click.command(short_help="Simulate the devices of a map or a configuration.")
@click.argument("directory", metavar="[DIR]", type=click.Path(path_type=Path), required=False)
@click.option(
    "--map",
    "map_file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="A device map (by file or name), a template file, or a configuration.",
)
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="A configuration directory; the same as DIR.",
)
@click.option("--link", metavar="NAME", help="Simulate only the devices of this link.")
@click.option(
    "--listen",
    type=address(_PORT),
    help="Address of the first link; further links use the following ports. Default: the address in the "
    "configuration if it is local and its port is above 1023, otherwise 127.0.0.1:5020.",
)
@click.option("--transport", type=click.Choice(_TRANSPORTS), help="Default: the link's transport.")
@click.option("--serial", metavar="PORT", help="A serial port, such as /dev/ttyUSB0.")
@click.option("--line", type=_LINE, help="Serial port settings. Default: the link's settings, or 19200-8E1.")
@click.option("--pty", "is_pty", is_flag=True, help="Use a pseudo-terminal, and print its name.")
@click.option(
    "--cert", type=FILE, metavar="FILE", help="Certificate of the simulator (PEM), with --transport tls."
)
@click.option("--key", type=FILE, metavar="FILE", help="Private key of the certificate.")
@click.option("--ca", type=FILE, metavar="FILE", help="CA certificates that verify clients (PEM).")
@click.option(
    "--fault",
    "faults",
    metavar="RULE",
    multiple=True,
    help="Inject a fault: unit=3,kind=drop,probability=0.1.",
)
@click.option(
    "--faults",
    "is_listing",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_list_faults,
    help="List the kinds of faults.",
)
@click.option("--seed", type=int, default=0, show_default=True, help="Random seed for values and faults.")
@click.option(
    "--fill",
    "fills_holes",
    is_flag=True,
    help="Return 0 for unused addresses between values, instead of an exception.",
)
@STOP_AFTER
def simulate(directory: Path | None, map_file: Path | None, config: Path | None, **options: Any) -> None:
    """Simulate the devices of the configuration in DIR or of a map, with changing values. Writes take effect.

    \b
    Prints `listening on …` for each link when clients can connect.
    While it runs, it accepts these lines on standard input:
      fault unit=3,kind=drop,probability=0.1    inject a fault
      clear 1                                   end this fault
      set pump-07/speed 12.5                    set a value
      release pump-07/speed                     let it change again
    """
    from drivers.modbus.tools.simulate import run_modbus

    sources = [source for source in (directory, map_file, config) if source is not None]
    if len(sources) != 1:
        raise click.UsageError("expected one of DIR, --map FILE or --config DIR: what to simulate")
    raise SystemExit(run_modbus(sources[0], **options))


F = TypeVar("F", bound=Callable[..., Any])


def _link_options(command: F) -> F:
    """Add the options that specify a device's connection without a configuration."""
    for option in reversed(
        (
            click.option(
                "--host",
                metavar="HOST[:PORT]",
                help="Address of a device that is not configured: 10.0.0.12:502.",
            ),
            click.option("--port", metavar="PORT", help="A serial port, such as /dev/ttyUSB0."),
            click.option(
                "--line",
                metavar="LINE",
                help="Settings of the serial port, such as 19200-8E1.",
            ),
            click.option(
                "--transport",
                type=click.Choice(_TRANSPORTS),
                help="Default: tcp, or rtu with --port.",
            ),
            click.option(
                "--ca",
                type=FILE,
                metavar="FILE",
                help="With tls: CA certificates that verify the device (PEM).",
            ),
            click.option("--cert", type=FILE, metavar="FILE", help="With tls: client certificate (PEM)."),
            click.option(
                "--key", type=FILE, metavar="FILE", help="With tls: private key of the client certificate."
            ),
        )
    ):
        command = option(command)
    return command


_WIRE_OPTIONS: Final = ("host", "port", "line", "transport", "ca", "cert", "key")
_WIRE_KEYS: Final = {"line": "serial", "key": "key_file"}


def _resolve_link(
    arguments: tuple[str, ...], options: dict[str, Any], rest: str
) -> tuple[Any, tuple[str, ...]]:
    """Return the link to use and the remaining arguments. The link options are removed from `options`."""
    from drivers.modbus.tools.links import link_from_config, link_from_options

    link_options = {_WIRE_KEYS.get(key, key): options.pop(key) for key in _WIRE_OPTIONS}
    if any(value is not None for value in link_options.values()):
        return link_from_options(link_options), arguments
    if len(arguments) < 2:
        raise click.UsageError(
            f"expected DIR LINK{rest} (a link of the configuration in DIR), or --host, or --port"
        )
    return link_from_config(arguments[0], arguments[1]), arguments[2:]


@click.command()
@click.argument("arguments", metavar="[DIR LINK] UNIT [ADDRESS]", nargs=-1)
@_link_options
@click.option(
    "--type", "kind", metavar="TYPE", help="Data type, as in a configuration: int16, float32, string …"
)
@click.option(
    "--order", default="ABCD", show_default=True, help="Byte order of multi-register values: CDAB …"
)
@click.option(
    "--count", type=click.IntRange(1, 2000), help="Number of values or, without --type, of registers or bits."
)
@click.option(
    "--length", type=click.IntRange(1, 246), help="Length of a string in characters, or number of bits."
)
@click.option("--write", metavar="VALUE", help="Write this value, then read it back.")
@click.option(
    "--multiple", "is_multiple", is_flag=True, help="Use function 15 or 16 even for a single value."
)
@click.option("--pdu", metavar="HEX", help='Send a raw request: function code and data, such as "2b0e0100".')
@click.option("--timeout", "timeout_ns", type=DURATION, help="Response timeout. Default: the link's, or 1s.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask for confirmation before writing.")
@json_option
# click hands flags over as they are
def probe(arguments: tuple[str, ...], timeout_ns: int | None, is_sure: bool, **options: Any) -> None:  # noqa: FBT001
    """Read or write one address by hand, on its own connection.

    \b
      gateway probe site plc1 1 hr:100 --type float32 --order CDAB
      gateway probe --host 10.0.0.12 1 40101 --count 2
      gateway probe --port /dev/ttyUSB0 --line 9600-8N1 3 --pdu 2b0e0100
    """
    from drivers.modbus.tools.probe import build_request
    from drivers.modbus.tools.probe import probe as run_probe

    wire, rest = _resolve_link(arguments, options, " UNIT [ADDRESS]")
    if not 1 <= len(rest) <= 2:
        raise click.UsageError(f"found {len(rest)} arguments after the link, expected UNIT [ADDRESS]")
    request = build_request(rest[0], rest[1] if len(rest) == 2 else None, **options)
    raise SystemExit(run_probe(wire, request, timeout_ns=timeout_ns, is_sure=is_sure))


@click.command(short_help="Find responding units and their readable addresses.")
@click.argument("arguments", metavar="[DIR LINK]", nargs=-1)
@_link_options
@click.option("--units", metavar="RANGES", help="Units to query, such as 1-32,100. Default: 1-247.")
@click.option(
    "--range",
    "ranges",
    metavar="RANGE",
    multiple=True,
    help="Address range to scan, such as hr:0-65535 or 40001-40500.",
)
@click.option(
    "--step",
    type=click.IntRange(1, 125),
    default=8,
    show_default=True,
    help="Distance between probed addresses; 1 also finds isolated registers.",
)
@click.option("--timeout", "timeout_ns", type=DURATION, help="Response timeout. Default: 300ms.")
@click.option(
    "--pause", "pause_ns", type=DURATION, help="Delay between requests. Default: 20ms on a serial port."
)
@click.option(
    "--requests",
    type=click.IntRange(1, 10**6),
    default=3000,
    show_default=True,
    help="Maximum number of requests per unit.",
)
@click.option(
    "--for", "for_ns", type=DURATION, default="60s", show_default=True, help="Maximum time per unit."
)
@click.option(
    "--out",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Output file for the draft. Default: standard output.",
)
@json_option
def scan(arguments: tuple[str, ...], **options: Any) -> None:
    """Find responding units and their readable addresses, and print a draft configuration.

    The scan never writes to a device: it sends only functions 1 to 4, 17 and 43/14. Progress is reported on
    standard error.
    """
    from drivers.modbus.tools.scan import scan as run_scan

    wire, rest = _resolve_link(arguments, options, "")
    if rest:
        raise click.UsageError(f"found {rest[0]!r} after the link, expected no more arguments")
    raise SystemExit(run_scan(wire, **options))
