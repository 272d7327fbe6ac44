"""The commands `gateway probe bacnet`, `gateway scan bacnet` and `gateway simulate bacnet`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import DURATION, SOURCE_DIRECTORY, STOP_AFTER

_INSTANCE: Final = click.IntRange(0, 4_194_302)
_LINK_OPTIONS: Final = (
    click.option(
        "--listen", metavar="HOST:PORT", help="Local address. Default: any address, and a free port."
    ),
    click.option(
        "--broadcast", metavar="HOST:PORT", help="Destination of Who-Is. Default: the subnet of --listen."
    ),
    click.option("--bbmd", metavar="HOST:PORT", help="Register with this BBMD, to reach other subnets."),
)


def _link_options(command: Callable[..., None]) -> Callable[..., None]:
    for option in reversed(_LINK_OPTIONS):
        command = option(command)
    return command


@click.command(short_help="List, read or write the objects of a BACnet device.")
@click.argument("target", metavar="ADDRESS|INSTANCE")
@click.argument(
    "action", type=click.Choice(["info", "objects", "read", "properties", "write", "release"]), default="info"
)
@click.argument("arguments", nargs=-1)
@click.option("--instance", type=_INSTANCE, help="Device instance at ADDRESS. Default: ask the device.")
@click.option("--network", type=int, help="Network number of a device behind the router at ADDRESS.")
@click.option("--mac", help="Address of the device on that network, such as 12.")
@_link_options
@click.option("--timeout", help="Response timeout. Default: 3s.")
@click.option("--priority", type=int, help="For write and release. Default: 16.")
@click.option("--type", "datatype", metavar="TYPE", help="For write: the datatype, as in a tag.")
@click.option("--yes", is_flag=True, help="Write without asking for confirmation.")
@json_option
def probe(target: str, action: str, arguments: tuple[str, ...], **options: Any) -> None:
    """Send requests to one BACnet/IP device, given by its IP ADDRESS or found by its INSTANCE.

    \b
    gateway probe bacnet 10.0.0.21                     identify the device
    gateway probe bacnet 10.0.0.21 objects             list its objects and values
    gateway probe bacnet 1001 read AI:1 AV:3/units     read values or properties
    gateway probe bacnet 1001 properties AV:3          read all properties
    gateway probe bacnet 1001 write AV:3 21.5 --priority 8
    gateway probe bacnet 1001 release AV:3 --priority 8
    """
    from drivers.bacnet.tools.probe import run_probe

    raise SystemExit(run_probe(target, action, arguments, options))


@click.command(short_help="Find BACnet devices with Who-Is.")
@click.argument("address", required=False)
@click.option("--low", type=_INSTANCE, help="Lowest device instance.")
@click.option("--high", type=_INSTANCE, help="Highest device instance.")
@click.option(
    "--wait", "wait_ns", type=DURATION, default="3s", show_default=True, help="Time to wait for I-Am."
)
@_link_options
@json_option
def scan(address: str | None, low: int | None, high: int | None, wait_ns: int, **options: str | None) -> None:
    """List the devices that respond to Who-Is, with their addresses and names.

    The request is broadcast, or sent only to the device or router at ADDRESS. Nothing is written.
    """
    from drivers.bacnet.tools.scan import run_scan

    if low is not None and high is not None and low > high:
        raise click.UsageError(f"found --low {low} above --high {high}, expected a range")
    raise SystemExit(run_scan(address, options, low=low, high=high, wait_ns=wait_ns))


@click.command(short_help="Simulate BACnet/IP devices.")
@SOURCE_DIRECTORY
@STOP_AFTER
def simulate(source: Path, for_s: float | None) -> None:
    """Simulate the BACnet devices configured in DIR.

    Each listens at its `address`, which must be on this machine, and has the objects that its tags refer to.
    Values change plausibly for their units and names; writable values change only when written.
    """
    from drivers.bacnet.tools.simulate import run_simulator

    run_simulator(source, for_s=for_s)
