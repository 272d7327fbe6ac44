"""Tests for adapters opened through python-can: batched reads in a thread, lost frames and dead adapters."""

from __future__ import annotations

import asyncio
import os
import random
import threading
import time
from collections.abc import Awaitable, Callable, Mapping

import can
import pytest

from drivers.can.bus import library
from drivers.can.bus.adapter_readers import parse_line
from drivers.can.bus.library import LibraryBus, open_library_bus
from drivers.can.wire.frame import BIT_RATE_SWITCH, EXTENDED, FD, REMOTE, Frame
from gateway.core.errors import LinkError
from tests.drivers.can.rig import until
from tests.support.descriptors import open_descriptors

Scenario = Callable[[LibraryBus, list[Frame]], Awaitable[None]]


def run_on_bus(
    scenario: Scenario,
    *,
    interface: str = "virtual",
    channel: str,
    settings: Mapping[str, object] | None = None,
) -> None:
    """Run `scenario` on an open bus until it finishes or the bus fails."""

    async def run() -> None:
        frames: list[Frame] = []
        async with open_library_bus(interface, channel, settings or {}) as bus:
            reading = asyncio.create_task(bus.receive(frames.extend))
            work = asyncio.ensure_future(scenario(bus, frames))
            done, _ = await asyncio.wait([reading, work], return_when=asyncio.FIRST_COMPLETED)
            for task in (work, reading):
                task.cancel()
            for task in done:
                await task

    asyncio.run(run())


def test_standard_extended_and_fd_frames_are_exchanged() -> None:
    async def scenario(bus: LibraryBus, frames: list[Frame]) -> None:
        with can.Bus(interface="virtual", channel="kinds") as peer:
            for is_extended in (False, True):
                peer.send(can.Message(arbitration_id=0x123, is_extended_id=is_extended, data=b"\x01"))
            peer.send(can.Message(arbitration_id=0x55, is_extended_id=False, is_fd=True, data=bytes(12)))
            await until(lambda: len(frames) == 3)
            assert [frame[:2] for frame in frames] == [
                (0x123, b"\x01"),
                (0x123 | EXTENDED, b"\x01"),
                (0x55 | FD, bytes(12)),
            ]
            assert bus.send((0x123 | EXTENDED, b"\x02", 0))
            sent = await asyncio.to_thread(peer.recv, 10)
            assert sent is not None
            assert (sent.arbitration_id, sent.is_extended_id, bytes(sent.data)) == (0x123, True, b"\x02")

    run_on_bus(scenario, channel="kinds")


def test_frames_of_busy_bus_are_delivered_in_batches() -> None:
    async def run() -> None:
        blocks: list[int] = []
        async with open_library_bus("virtual", "blocks", {}) as bus:
            reading = asyncio.create_task(bus.receive(lambda frames: blocks.append(len(frames))))
            with can.Bus(interface="virtual", channel="blocks") as peer:
                message = can.Message(arbitration_id=1, is_extended_id=False)
                await asyncio.to_thread(lambda: [peer.send(message) for _ in range(5000)])
                await until(lambda: sum(blocks) == 5000)
            reading.cancel()
        assert len(blocks) < 2500

    asyncio.run(run())


def test_missing_adapter_raises_link_error() -> None:
    async def scenario(_bus: LibraryBus, _frames: list[Frame]) -> None:
        raise AssertionError("it cannot be open")

    with pytest.raises(LinkError, match=r"^/dev/no-such-port: No such file or directory$"):
        run_on_bus(scenario, interface="slcan", channel="/dev/no-such-port")
    with pytest.raises(LinkError, match="no-such-kind"):
        run_on_bus(scenario, interface="no-such-kind", channel="0")


def test_unplugged_adapter_ends_the_link() -> None:
    master_fd, slave_fd = os.openpty()
    name = os.ttyname(slave_fd)

    async def scenario(_bus: LibraryBus, _frames: list[Frame]) -> None:
        os.write(master_fd, b"t12320102\r")
        await until(lambda: _frames)
        os.close(master_fd)
        await asyncio.sleep(60)

    with pytest.raises(LinkError):
        run_on_bus(scenario, interface="slcan", channel=name, settings={"sleep_after_open": 0.0})
    os.close(slave_fd)
    assert name not in {target for _, target in open_descriptors()}


def test_silent_serial_adapter_is_reopened(monkeypatch: pytest.MonkeyPatch) -> None:
    """Some adapters stay dead after bus-off until their channel is reopened (linux-can/can-utils#344)."""
    monkeypatch.setattr(library, "READ_TIMEOUT_S", 0.01)
    monkeypatch.setattr(library, "IDLE_TIMEOUT_S", 0.05)
    master_fd, slave_fd = os.openpty()

    async def scenario(_bus: LibraryBus, frames: list[Frame]) -> None:
        await asyncio.sleep(0.2)  # silence before the first frame is not an error
        os.write(master_fd, b"t12320102\r")
        await until(lambda: frames)
        await asyncio.sleep(60)

    with pytest.raises(LinkError, match="no frame received for"):
        run_on_bus(
            scenario, interface="slcan", channel=os.ttyname(slave_fd), settings={"sleep_after_open": 0.0}
        )
    os.close(master_fd)
    os.close(slave_fd)


def test_each_sent_frame_suppresses_one_echo() -> None:
    bus = LibraryBus.__new__(LibraryBus)
    now = time.monotonic()
    bus._echoes = {(1, b"\1"): [now + 60, now + 60], (2, b""): [now - 1]}
    frames = [(1, b"\1", 0), (2, b"", 0), (1, b"\1", 0), (1, b"\1", 0), (1, b"\2", 0)]
    assert [frame[:2] for frame in bus._without_echoes(frames)] == [(2, b""), (1, b"\1"), (1, b"\2")]


@pytest.mark.parametrize(
    ("line", "frame"),
    [
        (b"t12320102", (0x123, b"\1\2")),
        (b"T18FEF10020102", (0x18FEF100 | EXTENDED, b"\1\2")),
        (b"x18FEF10020102", (0x18FEF100 | EXTENDED, b"\1\2")),
        (b"t123201021234", (0x123, b"\1\2")),  # some adapters append a timestamp
        (b"r1238", (0x123 | REMOTE, b"")),
        (b"R000001230", (0x123 | EXTENDED | REMOTE, b"")),
        (b"d1239" + b"00" * 12, (0x123 | FD, bytes(12))),
        (b"b123A" + b"00" * 16, (0x123 | FD | BIT_RATE_SWITCH, bytes(16))),
        (b"\at1230", (0x123, b"")),  # after an error character
        (b"z", None),
        (b"V1013", None),
        (b"t123201", None),
        (b"t12", None),
        (b"", None),
        (b"t1239" + b"00" * 12, None),
    ],
)
def test_serial_adapter_lines_are_parsed(line: bytes, frame: tuple[int, bytes] | None) -> None:
    assert parse_line(line, 7) == (None if frame is None else (*frame, 7))


def test_random_line_parses_to_frame_or_none() -> None:
    dice = random.Random(5)
    alphabet = b"tTrRdDbBx0123456789ABCDEFabcdef\a\xff z"
    for _ in range(20_000):
        frame = parse_line(bytes(dice.choices(alphabet, k=dice.randrange(30))), 0)
        assert frame is None or len(frame[1]) <= 64


def test_an_adapter_that_opens_too_late_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    gate, closed = threading.Event(), threading.Event()

    class Late:
        def shutdown(self) -> None:
            closed.set()

    def slow(*_arguments: object) -> Late:
        assert gate.wait(60)
        return Late()

    monkeypatch.setattr(library, "_open", slow)

    async def main() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05), open_library_bus("pcan", "1", {}):
                pass
        gate.set()
        await until(closed.is_set)

    asyncio.run(main())
