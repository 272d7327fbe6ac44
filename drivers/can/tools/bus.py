"""Helpers for the CAN commands: the options that select a bus, and opening, reading and writing it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import click

from drivers.can.bus.interface import Bus, BusReport, FramesCallback
from drivers.can.bus.keys import SOCKETCAN
from drivers.can.bus.network_interface import read_interface
from drivers.can.bus.opening import open_bus
from drivers.can.models import CanLink
from drivers.can.wire.frame import Frame
from gateway.core.errors import GatewayError
from gateway.kit.probe.links import link_of_options
from gateway.terminal.control_options import Command

QUEUE_FULL_RETRY_S: Final = 0.002
_VIRTUAL: Final = frozenset({"virtual", "udp_multicast"})
"""The python-can interfaces that only connect processes."""
_VIRTUAL_INTERFACES: Final = frozenset({"vcan", "vxcan"})
"""The virtual network interface types, as named by `ip link add type`."""

_OPTIONS: Final = (
    click.option(
        "--interface",
        metavar="NAME",
        help="python-can name of an adapter that is not a network interface: slcan, pcan, udp_multicast …",
    ),
    click.option("--bitrate", type=int, metavar="BIT/S", help="Bit rate of the --interface adapter."),
    click.option("--fd", is_flag=True, help="CAN FD."),
    click.option("--data-bitrate", type=int, metavar="BIT/S", help="With --fd: bit rate of the data phase."),
    click.option(
        "--set",
        "settings",
        multiple=True,
        metavar="NAME=VALUE",
        help="Additional python-can setting for the --interface adapter: tty_baudrate=115200.",
    ),
)


def bus_options(command: Command) -> Command:
    """Add the options that describe CHANNEL to a click command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def build_link(
    channel: str,
    *,
    interface: str | None,
    bitrate: int | None,
    fd: bool,
    data_bitrate: int | None,
    settings: tuple[str, ...],
) -> CanLink:
    """Build a link from the command options.

    Raises `click.UsageError`, or `GatewayError` if a package is missing.
    """
    keys = {
        "channel": channel,
        "interface": interface,
        "bitrate": bitrate,
        "data_bitrate": data_bitrate,
        "fd": fd or None,
        "options": dict(map(_setting, settings)) or None,
    }
    link, _ = link_of_options("can", keys, CanLink, lambda _spec, _link: (None, ()))
    if (lack := link.lacks()) is not None:
        raise GatewayError(f"found {lack[0]}, expected {lack[1]}")
    return link


def _setting(text: str) -> tuple[str, bool | int | float | str]:
    name, mark, value = text.partition("=")
    if not mark or not name:
        raise click.UsageError(f"--set: found {text!r}, expected NAME=VALUE")
    if value.lower() in {"true", "false"}:
        return name, value.lower() == "true"
    for kind in (int, float):
        with contextlib.suppress(ValueError):
            return name, kind(value)
    return name, value


def is_virtual(link: CanLink) -> bool:
    """Return whether the bus only connects processes, so that no machine can act on its frames.

    Raises `LinkError` if the interface does not exist.
    """
    if link.interface != SOCKETCAN:
        return link.interface in _VIRTUAL
    return read_interface(link.channel).kind in _VIRTUAL_INTERFACES


def check_may_send(link: CanLink, *, is_meant: bool) -> None:
    """Raise `GatewayError` if the bus is real or does not exist, unless `is_meant` (--transmit) is set."""
    if not is_meant and not is_virtual(link):
        raise GatewayError(
            f"found {link.peer()}, where machines may act on the frames, expected a virtual bus such as "
            "vcan0; use --transmit to send anyway"
        )


@asynccontextmanager
async def listening(link: CanLink, on_frames: FramesCallback) -> AsyncIterator[Bus]:
    """Open the bus and pass received frames to `on_frames`. A bus failure ends the block with `LinkError`."""
    async with open_bus(link, None) as bus:
        try:
            async with asyncio.TaskGroup() as group:
                task = group.create_task(bus.receive(on_frames))
                await asyncio.sleep(0)  # start receiving before anything is sent
                yield bus
                task.cancel()
        except* GatewayError as several:
            raise several.exceptions[0] from None


async def send(bus: Bus, frame: Frame) -> None:
    """Send a frame, waiting for space in the transmit queue. Raises `LinkError`."""
    while not bus.send(frame):  # noqa: ASYNC110 - the kernel does not signal free space
        await asyncio.sleep(QUEUE_FULL_RETRY_S)


def lost_frames(report: BusReport) -> int:
    """Return the number of frames that reached this computer but were dropped before being read."""
    return sum(count for name, count in report.counters.items() if name.startswith("frames dropped"))
