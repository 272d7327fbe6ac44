"""The commands for people who commission devices: `gateway simulate modbus`, `scan modbus`, `probe`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

from gateway.terminal.options import DURATION, FILE, PlaceOption, Read, address
from gateway.terminal.text import echo

_TRANSPORTS: Final = ("tcp", "tls", "udp", "rtu", "ascii", "rtu_over_tcp", "ascii_over_tcp")


def _read_line(text: str) -> Any:
    from gateway.config.lines import serial_line

    return serial_line(text)


_LINE: Final = Read("LINE", _read_line)
_PORT: Final = 5020  # of the first simulated link


def _list_faults(context: click.Context, _parameter: click.Parameter, is_asked: bool) -> None:  # noqa: FBT001 - as click calls it
    if is_asked:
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
    help="A device map (its file or its name), a file of templates, or a configuration.",
)
@click.option(
    "--config", type=click.Path(path_type=Path), metavar="DIR", help="A configuration: the same as DIR."
)
@click.option("--link", metavar="NAME", help="Only the devices of this link.")
@click.option(
    "--listen",
    type=address(_PORT),
    help="Address of the first link; the others follow. Default: the address in "
    "the configuration if it is on this machine, otherwise 127.0.0.1:5020.",
)
@click.option("--transport", type=click.Choice(_TRANSPORTS), help="Default: that of the link.")
@click.option("--serial", metavar="PORT", help="A serial port, such as /dev/ttyUSB0.")
@click.option("--line", type=_LINE, help="Settings of the port. Default: those of the link, or 19200-8E1.")
@click.option("--pty", "is_pty", is_flag=True, help="Use a pseudo-terminal, and print its name.")
@click.option(
    "--cert", type=FILE, metavar="FILE", help="Certificate of the simulator (PEM), with --transport tls."
)
@click.option("--key", type=FILE, metavar="FILE", help="Its private key.")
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
@click.option(
    "--seed", type=int, default=0, show_default=True, help="Another number gives other values and faults."
)
@click.option(
    "--fill",
    "fills_holes",
    is_flag=True,
    help="Answer 0 for addresses between values, instead of refusing them.",
)
@click.option("--for", "for_ns", type=DURATION, help="End after this time, such as 20s.")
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


def _on_wire(command: F) -> F:
    """The options that say where a device is, where no configuration does."""
    for option in reversed(
        (
            click.option(
                "--host",
                cls=PlaceOption,
                metavar="HOST[:PORT]",
                help="Address of a device that is on no link: 10.0.0.12:502.",
            ),
            click.option(
                "--port", cls=PlaceOption, metavar="PORT", help="A serial port, such as /dev/ttyUSB0."
            ),
            click.option(
                "--line",
                cls=PlaceOption,
                metavar="LINE",
                help="Settings of the serial port, such as 19200-8E1.",
            ),
            click.option(
                "--transport",
                cls=PlaceOption,
                type=click.Choice(_TRANSPORTS),
                help="Default: tcp, rtu on a port.",
            ),
            click.option(
                "--ca",
                type=FILE,
                metavar="FILE",
                help="With tls: CA certificates that verify the device (PEM).",
            ),
            click.option("--cert", type=FILE, metavar="FILE", help="With tls: client certificate (PEM)."),
            click.option("--key", type=FILE, metavar="FILE", help="With tls: its private key."),
        )
    ):
        command = option(command)
    return command


_WIRE_OPTIONS: Final = ("host", "port", "line", "transport", "ca", "cert", "key")
_WIRE_KEYS: Final = {"line": "serial", "key": "key_file"}


def _wire(arguments: tuple[str, ...], options: dict[str, Any], rest: str) -> tuple[Any, tuple[str, ...]]:
    """The wire, and the arguments behind those that name it. Takes its options out of `options`."""
    from drivers.modbus.tools.links import wire_of_config, wire_of_options

    given = {_WIRE_KEYS.get(key, key): options.pop(key) for key in _WIRE_OPTIONS}
    if any(value is not None for value in given.values()):
        return wire_of_options(given), arguments
    if len(arguments) < 2:
        raise click.UsageError(
            f"expected DIR LINK{rest} (a link of the configuration in DIR), or --host, or --port"
        )
    return wire_of_config(arguments[0], arguments[1]), arguments[2:]


@click.command()
@click.argument("arguments", metavar="[DIR LINK] UNIT [ADDRESS]", nargs=-1)
@_on_wire
@click.option("--type", "kind", metavar="TYPE", help="As in a configuration: int16, float32, string …")
@click.option(
    "--order", default="ABCD", show_default=True, help="Byte order of values with several registers: CDAB …"
)
@click.option(
    "--count", type=click.IntRange(1, 2000), help="How many values, or without --type registers or bits."
)
@click.option(
    "--length", type=click.IntRange(1, 246), help="Length of a string in characters, or number of bits."
)
@click.option("--write", metavar="VALUE", help="Write this value, then read it back.")
@click.option(
    "--multiple", "is_multiple", is_flag=True, help="Use function 15 or 16 also for a single value."
)
@click.option("--pdu", metavar="HEX", help='Send any request: function code and data, such as "2b0e0100".')
@click.option("--timeout", "timeout_ns", type=DURATION, help="Longest wait. Default: the link's, or 1s.")
@click.option("--yes", "is_sure", is_flag=True, help="Do not ask before writing.")
def probe(arguments: tuple[str, ...], timeout_ns: int | None, is_sure: bool, **options: Any) -> None:  # noqa: FBT001 - click hands flags over as they are
    """Read or write one address by hand, over a connection of its own.

    \b
      gateway probe site plc1 1 hr:100 --type float32 --order CDAB
      gateway probe --host 10.0.0.12 1 40101 --count 2
      gateway probe --port /dev/ttyUSB0 --line 9600-8N1 3 --pdu 2b0e0100
    """
    from drivers.modbus.tools.probe import probe as run_probe
    from drivers.modbus.tools.probe import question_of

    wire, rest = _wire(arguments, options, " UNIT [ADDRESS]")
    if not 1 <= len(rest) <= 2:
        raise click.UsageError(f"found {len(rest)} arguments behind the link, expected UNIT [ADDRESS]")
    question = question_of(rest[0], rest[1] if len(rest) == 2 else None, **options)
    raise SystemExit(run_probe(wire, question, timeout_ns=timeout_ns, is_sure=is_sure))


@click.command(short_help="Find units that answer, and their readable addresses.")
@click.argument("arguments", metavar="[DIR LINK]", nargs=-1)
@_on_wire
@click.option("--units", metavar="RANGES", help="Which units to ask, such as 1-32,100. Default: 1-247.")
@click.option(
    "--range", "ranges", metavar="RANGE", multiple=True, help="Addresses, such as hr:0-65535 or 40001-40500."
)
@click.option(
    "--step", type=click.IntRange(1, 125), default=8, show_default=True, help="1 also finds single registers."
)
@click.option("--timeout", "timeout_ns", type=DURATION, help="Longest wait for an answer. Default: 300ms.")
@click.option(
    "--pause", "pause_ns", type=DURATION, help="Pause between two requests. Default: 20ms on a serial port."
)
@click.option(
    "--requests",
    type=click.IntRange(1, 10**6),
    default=3000,
    show_default=True,
    help="Most requests for each unit.",
)
@click.option(
    "--for", "for_ns", type=DURATION, default="60s", show_default=True, help="Longest time for each unit."
)
@click.option(
    "--out", type=click.Path(path_type=Path, dir_okay=False), help="File for the draft. Default: print it."
)
def scan(arguments: tuple[str, ...], **options: Any) -> None:
    """Find units that answer and their readable addresses, and print a draft of a configuration.

    It never writes to a device: only functions 1 to 4, 17 and 43/14 are sent. Progress is on standard error.
    """
    from drivers.modbus.tools.scan import scan as run_scan

    wire, rest = _wire(arguments, options, "")
    if rest:
        raise click.UsageError(f"found {rest[0]!r} behind the link, expected nothing")
    raise SystemExit(run_scan(wire, **options))
