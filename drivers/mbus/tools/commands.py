"""`gateway probe mbus`, `gateway scan mbus` and `gateway simulate mbus`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.kit import driver as kit

if TYPE_CHECKING:
    from drivers.mbus.models import MbusLink


def _link_options(command: Callable[..., None]) -> Callable[..., None]:
    options = (
        click.argument("configured", metavar="[DIR LINK]", nargs=-1),
        click.option("--host", metavar="HOST:PORT", help="Address of a level converter on the network."),
        click.option(
            "--port", metavar="PORT", help="Serial port of a level converter, such as /dev/ttyUSB0."
        ),
        click.option("--line", "serial", metavar="LINE", help="Settings of the bus. Default: 2400-8E1."),
    )
    for option in reversed(options):
        command = option(command)
    return kit.json_option(command)


def _link(configured: tuple[str, ...], options: dict[str, Any]) -> MbusLink:
    from drivers.mbus.models import MbusLink

    has_options = any(value is not None for value in options.values())
    if len(configured) != (0 if has_options else 2):
        raise click.UsageError(
            "expected either DIR LINK (a link of the configuration in DIR), --host or --port"
        )
    if has_options:
        return kit.link_of_options("mbus", options, MbusLink, lambda *_: (None, ()))[0]
    return kit.link_of_config(
        configured[0], configured[1], MbusLink, lambda *_: (None, ()), what="M-Bus link"
    )[0]


@click.command(short_help="Show the records of a meter.")
@click.option(
    "--address", type=click.IntRange(0, 254), help="Primary address; 254 if the bus has only one meter."
)
@click.option("--number", help="The meter's number, or its secondary address of 16 digits.")
@_link_options
def probe(configured: tuple[str, ...], address: int | None, number: str | None, **options: Any) -> None:
    """Read a meter once, and print each record under the name by which a tag reads it.

    \b
      gateway probe mbus --port /dev/ttyUSB0 --address 5
      gateway probe mbus site meters --number 01234567
    """
    from drivers.mbus.models import parse_number
    from drivers.mbus.tools.probe import show_meter

    if address is None and number is None:
        raise click.UsageError("expected --address or --number; `gateway scan mbus` lists the meters")
    try:
        number = "" if number is None else parse_number(number)
    except ValueError as error:
        raise click.UsageError(f"--number: {error}") from None
    asyncio.run(show_meter(_link(configured, options), number, address))


@click.command(short_help="Find the meters on a bus.")
@click.option(
    "--addresses",
    type=click.Choice(("both", "primary", "secondary")),
    default="both",
    show_default=True,
    help="The addresses to search. Old meters have only primary ones, and new meters often share 0.",
)
@click.option(
    "--wait",
    "wait_ns",
    type=kit.DURATION,
    default="200ms",
    show_default=True,
    help="Like the link's timeout, for each address. Raise it for a slow network.",
)
@click.option(
    "--out", type=click.Path(path_type=Path, dir_okay=False), help="Write a configuration to this file."
)
@_link_options
def scan(configured: tuple[str, ...], addresses: str, wait_ns: int, out: Path | None, **options: Any) -> None:
    """Find the meters on a bus, without changing them. At 2400 baud this takes a few minutes.

    \b
      gateway scan mbus --port /dev/ttyUSB0 --out site/gateway.yaml
    """
    from drivers.mbus.tools.scan import configuration_text, scan_bus

    link = _link(configured, options)
    if out is not None and (out.exists() or not out.parent.is_dir()):
        raise click.UsageError(f"--out: found {out}, expected a new file in an existing directory")
    meters = asyncio.run(
        scan_bus(link.model_copy(update={"timeout_ns": wait_ns}), kit.SystemClock(), addresses)
    )
    if not meters:
        raise kit.LinkError(
            f"{link.peer()}: found no meter: check the wiring and the baud rate, or raise --wait"
        )
    if out is not None:
        out.write_text(configuration_text(configured[1] if configured else "meters", link, meters), "utf-8")
        kit.echo(f"wrote {kit.format_count(len(meters), 'meter')} to {out}")


def _simulator() -> Any:
    from drivers.mbus.tools import simulate as simulator

    return simulator


simulate: Final = kit.station_command(
    "mbus", "M-Bus meter", port=10001, simulator=_simulator, example="flat-1-heat/energy"
)
