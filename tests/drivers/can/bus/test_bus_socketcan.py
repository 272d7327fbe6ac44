"""Tests for the raw SocketCAN socket: sending, receiving, timestamps, dropped frames and
controller errors.
"""

from __future__ import annotations

import asyncio
import struct
import time
from collections.abc import Awaitable, Callable

import pytest

from drivers.can.bus.socketcan import SocketBus, open_socket_bus
from drivers.can.wire.frame import BIT_RATE_SWITCH, EXTENDED, FD, REMOTE, Frame
from gateway.core.errors import LinkError
from tests.drivers.can.rig import until
from tests.drivers.can.udp_as_can import CAN0, UdpWire

Scenario = Callable[[SocketBus, UdpWire, list[Frame]], Awaitable[None]]


def run_on_bus(scenario: Scenario, *, is_fd: bool = False) -> list[Frame]:
    """Run `scenario` on an open bus and return the frames that the gateway received."""
    frames: list[Frame] = []

    async def run() -> None:
        wire = UdpWire()
        try:
            async with open_socket_bus(wire.near, lambda: CAN0, is_fd=is_fd) as bus:
                reading = asyncio.create_task(bus.receive(frames.extend))
                work = asyncio.ensure_future(scenario(bus, wire, frames))
                done, _ = await asyncio.wait([reading, work], return_when=asyncio.FIRST_COMPLETED)
                for task in (work, reading):
                    task.cancel()
                for task in done:
                    await task
        finally:
            wire.close()

    asyncio.run(run())
    return frames


def test_received_frames_keep_flags_data_and_kernel_timestamp() -> None:
    began_ns = time.time_ns()

    async def scenario(_bus: SocketBus, wire: UdpWire, frames: list[Frame]) -> None:
        wire.send_frame(0x123, b"\x01\x02\x03")
        wire.send_frame(0x123 | EXTENDED, b"")
        wire.send_frame(0x7FF | REMOTE, b"", length=8)
        wire.far.send(struct.pack("=IBB2x64s", 0x55, 12, 0x01, bytes(range(12))))
        await until(lambda: len(frames) == 4)

    frames = run_on_bus(scenario, is_fd=True)
    assert [(identifier, data) for identifier, data, _ in frames] == [
        (0x123, b"\x01\x02\x03"),
        (0x123 | EXTENDED, b""),
        (0x7FF | REMOTE, b""),
        (0x55 | FD | BIT_RATE_SWITCH, bytes(range(12))),
    ]
    times = [time_ns for _, _, time_ns in frames]
    assert began_ns <= times[0] <= times[-1] <= time.time_ns()


def test_frames_are_sent_in_socketcan_format() -> None:
    async def scenario(bus: SocketBus, wire: UdpWire, _frames: list[Frame]) -> None:
        assert bus.send((0x18FEF100 | EXTENDED, b"\x01\x02", 0))
        assert bus.send((0x10 | FD, bytes(9), 0))
        assert wire.far.recv(100) == bytes.fromhex("00f1fe98 02000000 0102000000000000")
        assert wire.far.recv(100) == struct.pack("=IBB2x64s", 0x10, 12, 0, bytes(64))

    run_on_bus(scenario)


def test_frames_dropped_by_kernel_are_counted() -> None:
    async def scenario(bus: SocketBus, wire: UdpWire, frames: list[Frame]) -> None:
        sent = 0
        while not bus.report().counters["frames dropped by Linux"]:
            for _ in range(50_000):  # overflow any buffer without yielding to the reader
                wire.send_frame(0x1, b"\x01")
                sent += 1
            await until(lambda: len(frames) and not _is_growing(frames))
            wire.send_frame(0x2, b"")
            sent += 1
            await until(lambda: frames[-1][0] == 0x2)
        assert len(frames) + bus.report().counters["frames dropped by Linux"] == sent
        assert "dropped" in bus.report().warning

    counts: list[int] = []

    def _is_growing(frames: list[Frame]) -> bool:
        counts.append(len(frames))
        return len(counts) < 5 or counts[-5] != counts[-1]

    run_on_bus(scenario)


@pytest.mark.parametrize("flags", [0x40, 0x44])
def test_bus_off_ends_the_link(flags: int) -> None:
    async def scenario(_bus: SocketBus, wire: UdpWire, _frames: list[Frame]) -> None:
        wire.send_frame(0x2000_0000 | flags, bytes(8))
        await asyncio.sleep(60)

    with pytest.raises(LinkError, match="bus-off"):
        run_on_bus(scenario)


def test_controller_error_frames_are_counted_and_not_delivered() -> None:
    async def scenario(bus: SocketBus, wire: UdpWire, frames: list[Frame]) -> None:
        wire.send_frame(0x2000_0004, b"\0\x20" + bytes(6))
        wire.send_frame(0x2000_0004, b"\0\x01" + bytes(6))
        wire.send_frame(0x1, b"")
        await until(lambda: frames)
        assert [identifier for identifier, _, _ in frames] == [0x1]
        counters = bus.report().counters
        assert (counters["times error passive"], counters["receive overflows"]) == (1, 1)

    run_on_bus(scenario)
