"""The bus of a command: the options that name it, and an open bus whose failure ends the work."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from typing import Final

import click

from drivers.can.bus.interface import Bus, BusReport, TakeFrames
from drivers.can.bus.keys import SOCKETCAN
from drivers.can.bus.network_interface import read_interface
from drivers.can.bus.opening import open_bus
from drivers.can.models import CanLink
from drivers.can.wire.frame import Frame
from gateway.aio.process import on_stop_signal
from gateway.client.probe.links import link_of_options
from gateway.core.errors import GatewayError
from gateway.terminal.control_options import Command

FULL_WAIT_S: Final = 0.002
_VIRTUAL: Final = frozenset({"virtual", "udp_multicast"})
"""Buses of python-can between programs."""
_VIRTUAL_INTERFACES: Final = frozenset({"vcan", "vxcan"})
"""Kinds of network interfaces, as `ip link add type` names them."""

_OPTIONS: Final = (
    click.option(
        "--interface",
        metavar="NAME",
        help="An adapter that is no network interface, as python-can names it: slcan, pcan, udp_multicast …",
    ),
    click.option("--bitrate", type=int, metavar="BIT/S", help="Bit rate, for such an adapter."),
    click.option("--fd", is_flag=True, help="CAN FD."),
    click.option("--data-bitrate", type=int, metavar="BIT/S", help="With --fd: bit rate of the data."),
    click.option(
        "--set",
        "settings",
        multiple=True,
        metavar="NAME=VALUE",
        help="Another setting of such an adapter, as python-can names it: tty_baudrate=115200.",
    ),
)


def bus_options(command: Command) -> Command:
    """The options that say what CHANNEL is."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def bus_of(
    channel: str,
    *,
    interface: str | None,
    bitrate: int | None,
    fd: bool,
    data_bitrate: int | None,
    settings: tuple[str, ...],
) -> CanLink:
    """The bus as a link. Raises `click.UsageError`, and `GatewayError` where a package is missing."""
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
    """Whether the bus only connects programs: nothing that moves hears what is sent there.

    Raises `LinkError` if there is no such interface.
    """
    if link.interface != SOCKETCAN:
        return link.interface in _VIRTUAL
    return read_interface(link.channel).kind in _VIRTUAL_INTERFACES


def allow_sending(link: CanLink, *, is_meant: bool) -> None:
    """Raises `GatewayError` for a real bus, unless somebody said that it is meant, and for none."""
    if not is_meant and not is_virtual(link):
        raise GatewayError(
            f"found {link.peer()}, where machines may act on what is sent, expected a virtual bus such as "
            "vcan0; --transmit if it is meant"
        )


@asynccontextmanager
async def listening(link: CanLink, take: TakeFrames) -> AsyncIterator[Bus]:
    """The open bus, whose frames go to `take`. Its failure ends the block with `LinkError`."""
    async with open_bus(link, None) as bus:
        try:
            async with asyncio.TaskGroup() as group:
                task = group.create_task(bus.receive(take))
                await asyncio.sleep(0)  # it listens before anything is sent
                yield bus
                task.cancel()
        except* GatewayError as several:
            raise several.exceptions[0] from None


async def send(bus: Bus, frame: Frame) -> None:
    """Send it, as soon as the queue has room. Raises `LinkError`."""
    while not bus.send(frame):  # noqa: ASYNC110 - a queue of the kernel tells nobody when it has room
        await asyncio.sleep(FULL_WAIT_S)


def lost_frames(report: BusReport) -> int:
    """Frames that came to this computer and not to us, whoever dropped them."""
    return sum(count for name, count in report.counters.items() if name.startswith("frames dropped"))


async def until_told(work: Awaitable[None], *, for_s: float | None) -> None:
    """Do the work to its end, until Ctrl-C or SIGTERM, or for so long."""
    task = asyncio.ensure_future(work)
    on_stop_signal(task.cancel)
    with contextlib.suppress(TimeoutError, asyncio.CancelledError):
        async with asyncio.timeout(for_s):
            await task
