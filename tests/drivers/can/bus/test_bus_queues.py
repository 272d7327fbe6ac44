"""Tests for the transmit and receive queues, including overflow."""

from __future__ import annotations

import asyncio
import time

import pytest

from drivers.can.routing import BACKLOG_FRAMES, FrameRouter
from drivers.can.transmitting import WAITING_MAX, Transmitter
from drivers.can.wire.frame import Frame
from gateway.core.errors import LinkError
from gateway.core.frames import FrameLog
from tests.drivers.can.driver_rig import LoopClock, send_within
from tests.drivers.can.scripted_protocol import ScriptedProtocol
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run


class Queue:
    """Fake transmit queue that accepts frames while it has free space."""

    def __init__(self, room: int) -> None:
        self.room = room
        self.taken: list[int] = []

    def give(self, frame: Frame) -> bool:
        if self.room <= 0:
            return False
        self.room -= 1
        self.taken.append(frame[0])
        return True


def open_transmitter(queue: Queue) -> Transmitter:
    transmitter = Transmitter(LoopClock(), is_silent=False)
    transmitter.open(queue.give)
    return transmitter


def test_send_waits_on_full_queue_until_deadline() -> None:
    """Regression test for hardbyte/python-can#2004."""

    async def main() -> None:
        queue = Queue(room=1)
        transmitter = open_transmitter(queue)
        await send_within(transmitter, 1, 100)
        second = asyncio.ensure_future(send_within(transmitter, 2, 100))
        third = asyncio.ensure_future(send_within(transmitter, 3, 500))
        await asyncio.sleep(0.2)
        assert isinstance(second.exception(), TimeoutError)
        queue.room = 5
        await third
        assert queue.taken == [1, 3]
        assert transmitter.frames_sent == 2

    run(main())


def test_frame_that_is_withdrawn_in_the_queue_is_never_sent() -> None:
    async def main() -> None:
        queue, withdrawn = Queue(room=0), asyncio.Event()
        transmitter = open_transmitter(queue)
        first = asyncio.ensure_future(
            transmitter.send(
                (1, b"", 0), deadline_ns=LoopClock().monotonic_ns() + 10**10, is_withdrawn=withdrawn.is_set
            )
        )
        await asyncio.sleep(0.1)
        withdrawn.set()
        queue.room = 5
        await send_within(transmitter, 2, 100)
        with pytest.raises(TimeoutError):
            await first
        assert queue.taken == [2]

    run(main())


def test_queued_frames_are_discarded_when_bus_goes_down() -> None:
    async def main() -> None:
        queue = Queue(room=0)
        transmitter = open_transmitter(queue)
        waiting = asyncio.ensure_future(send_within(transmitter, 1, 10_000))
        await asyncio.sleep(0.1)
        transmitter.close("the interface went down")
        with pytest.raises(LinkError, match="went down"):
            await waiting
        with pytest.raises(LinkError, match="went down"):
            await send_within(transmitter, 2, 100)
        queue.room = 10
        transmitter.open(queue.give)
        await asyncio.sleep(1)
        assert queue.taken == []

    run(main())


@reaches("drivers.can.transmitting.WAITING_MAX")
def test_queued_protocol_responses_are_bounded_and_expire() -> None:
    async def main() -> None:
        queue = Queue(room=0)
        transmitter = open_transmitter(queue)
        assert transmitter.send_soon([(number, b"", 0) for number in range(WAITING_MAX)])
        assert not transmitter.send_soon([(1, b"", 0)])
        assert (transmitter.level().depth, transmitter.level().lost) == (WAITING_MAX, 1)
        await asyncio.sleep(2)
        queue.room = WAITING_MAX
        assert transmitter.send_soon([(77, b"", 0)])
        await asyncio.sleep(0.1)
        assert queue.taken == [77]

    run(main())


def test_unsendable_frame_does_not_block_others() -> None:
    async def main() -> None:
        queue = Queue(room=9)

        def give(frame: Frame) -> bool:
            if frame[0] == 1:
                raise LinkError("it is too long")
            return queue.give(frame)

        transmitter = Transmitter(LoopClock(), is_silent=False)
        transmitter.open(give)
        with pytest.raises(LinkError, match="too long"):
            await send_within(transmitter, 1, 100)
        await send_within(transmitter, 2, 100)
        assert queue.taken == [2]

    run(main())


def test_listen_only_link_sends_nothing() -> None:
    async def main() -> None:
        queue = Queue(room=9)
        transmitter = Transmitter(LoopClock(), is_silent=True)
        transmitter.open(queue.give)
        assert not transmitter.send_soon([(1, b"", 0)])
        with pytest.raises(LinkError, match="listen_only"):
            await send_within(transmitter, 1, 100)
        assert queue.taken == []

    run(main())


def test_newest_frame_per_message_is_kept_when_lagging() -> None:
    protocol = ScriptedProtocol([])
    protocol.tags = {("pump", "speed"): (0x123, 0, 0), ("pump", "log"): (0x200, 0, 1)}
    protocol.each = {0x200}
    delivered: list[Frame] = []
    protocol.receiver = lambda _identifier: delivered.append  # type: ignore[method-assign]  # test stub
    router = FrameRouter("bus", [protocol], FrameLog(lambda *_: ("", "")))
    now_ns = time.time_ns()
    frames = [(0x123, bytes([number % 256]), now_ns + number) for number in range(BACKLOG_FRAMES)]
    frames[5:5] = [(0x200, bytes([number]), now_ns) for number in range(3)]
    router.route(frames, 0)
    assert [frame[:2] for frame in delivered] == [
        (0x200, b"\0"),
        (0x200, b"\1"),
        (0x200, b"\2"),
        (0x123, bytes([(BACKLOG_FRAMES - 1) % 256])),
    ]
    assert (router.frames, router.skipped) == (BACKLOG_FRAMES + 3, BACKLOG_FRAMES - 1)
