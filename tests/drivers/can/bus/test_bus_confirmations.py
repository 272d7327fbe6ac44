"""A command is `sent` only once its frame is confirmed, and no frame is queued behind one that is stuck."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Awaitable
from types import SimpleNamespace

import can
import pytest

from drivers.can.bus.confirmations import EchoConfirmations, WriteConfirmations
from drivers.can.bus.interface import UnconfirmedFrameError
from drivers.can.bus.library import open_library_bus
from drivers.can.bus.network_interface import TransmitState, read_transmit_state
from drivers.can.transmitting import Transmitter
from drivers.can.wire.frame import Frame
from gateway.core.command import Outcome
from tests.drivers.can.driver_rig import LoopClock, send_within
from tests.drivers.can.rig import Received, command, make, until
from tests.support.virtual_time import run


class Interface:
    """A transmitter on an interface whose echoes and state the test controls."""

    def __init__(self) -> None:
        self.given: list[int] = []
        self.state = TransmitState(queued=0, handled=0)
        self.dropped = 0
        self.echoes = EchoConfirmations(
            inspect=lambda: self.state, dropped=lambda: self.dropped, hurry=lambda _is_urgent: None
        )
        self.transmitter = Transmitter(LoopClock(), is_silent=False)
        self.transmitter.open(self._give, self.echoes)

    def send(self, identifier: int, wait_ms: int = 2000) -> asyncio.Future[None]:
        return asyncio.ensure_future(send_within(self.transmitter, identifier, wait_ms))

    def _give(self, frame: Frame) -> bool:
        self.given.append(frame[0])
        self.echoes.sent(*frame[:2])
        return True


async def failure_of(work: Awaitable[None]) -> type | None:
    (result,) = await asyncio.gather(work, return_exceptions=True)
    return None if result is None else type(result)


def test_each_frame_waits_for_the_echo_of_the_previous_one() -> None:
    async def main() -> None:
        bus = Interface()
        first, second = bus.send(1), bus.send(2)
        await asyncio.sleep(0.1)
        bus.echoes.on_echo(9, b"")
        await asyncio.sleep(0.1)
        assert (bus.given, first.done()) == ([1], False)
        bus.echoes.on_echo(1, b"")
        await first
        assert (bus.given, second.done()) == ([1, 2], False)
        bus.echoes.on_echo(2, b"")
        await second

    run(main())


@pytest.mark.parametrize("queued", [0, 1], ids=["in the controller", "in the queue of a busy bus"])
def test_stuck_frame_blocks_later_frames_indefinitely(queued: int) -> None:
    async def main() -> None:
        bus = Interface()
        failures = []
        for number in range(10):
            bus.state = TransmitState(queued=queued, handled=number * queued)
            bus.transmitter.send_soon([(100, b"", 0)] * bool(number))
            failures.append(await failure_of(bus.send(number, 60_000)))
        assert failures == [UnconfirmedFrameError, *[TimeoutError] * 9]
        assert bus.echoes.is_stuck()
        bus.echoes.on_echo(0, b"")
        await asyncio.sleep(1)
        assert (bus.given, bus.echoes.is_stuck()) == ([0], False)

    run(main())


@pytest.mark.parametrize(
    ("state", "dropped"),
    [
        (TransmitState(queued=0, handled=1), 0),
        (TransmitState(queued=0, handled=0, is_one_shot=True), 0),
        (TransmitState(queued=0, handled=0), 1),
    ],
)
def test_a_lost_frame_is_unconfirmed_and_frees_the_bus(state: TransmitState, dropped: int) -> None:
    async def main() -> None:
        bus = Interface()
        first, second = bus.send(1, 9000), bus.send(2, 9000)
        await asyncio.sleep(3)
        bus.state, bus.dropped = state, dropped
        with pytest.raises(UnconfirmedFrameError, match="dropped"):
            await first
        bus.echoes.on_echo(2, b"")
        await second

    run(main())


def test_closing_the_bus_leaves_pending_frame_unconfirmed() -> None:
    async def main() -> None:
        bus = Interface()
        sending = bus.send(1)
        await asyncio.sleep(0.1)
        bus.transmitter.close("the bus is down")
        bus.echoes.close()
        with pytest.raises(UnconfirmedFrameError, match="went down"):
            await sending

    run(main())


@pytest.mark.parametrize(
    ("echoed", "failure"), [(0, UnconfirmedFrameError), (2, UnconfirmedFrameError), (3, None)]
)
def test_long_message_is_confirmed_when_all_frames_are_echoed(echoed: int, failure: type | None) -> None:
    async def main() -> None:
        bus = Interface()
        since_ns = LoopClock().monotonic_ns()
        bus.transmitter.send_soon([(number, b"", 0) for number in range(3)])
        flushing = asyncio.ensure_future(bus.transmitter.flush(since_ns=since_ns))
        for number in range(echoed):
            await asyncio.sleep(0.01)
            bus.echoes.on_echo(number, b"")
        assert await failure_of(flushing) is failure

    run(main())


def test_a_long_message_with_an_expired_frame_is_unconfirmed() -> None:
    async def main() -> None:
        bus = Interface()
        since_ns = LoopClock().monotonic_ns()
        bus.transmitter.send_soon([(1, b"", 0), (2, b"", 0)])
        await asyncio.sleep(2)
        bus.echoes.on_echo(1, b"")
        with pytest.raises(UnconfirmedFrameError, match="not all frames"):
            await bus.transmitter.flush(since_ns=since_ns)

    run(main())


@pytest.mark.parametrize(
    ("earlier", "reply", "doubt"),
    [
        (0, "", ""),
        (0, "accepted", ""),
        (0, "rejected", "rejected"),
        (5, "accepted", ""),
        (5, "", "acknowledge"),
    ],
)
def test_serial_adapter_reply_determines_confirmation(earlier: int, reply: str, doubt: str) -> None:
    async def main() -> None:
        # the adapter rejected one command while being opened
        replies = SimpleNamespace(accepted=earlier, rejected=1)
        confirmations = WriteConfirmations(replies)
        confirmations.sent()
        confirmation = confirmations.confirmation()
        confirmations.written()
        await asyncio.sleep(0.02)
        if reply:
            vars(replies)[reply] += 1
        result = await confirmation
        assert (doubt in result, bool(result)) == (True, bool(doubt))

    run(main())


def test_the_replies_of_a_serial_adapter_are_counted() -> None:
    async def main(adapter: int, line: str) -> None:
        async with open_library_bus("slcan", line, {"sleep_after_open": 0}) as bus:
            reading = asyncio.create_task(bus.receive(lambda _frames: None))
            os.write(adapter, b"\rz\r\aZ\rt1230\r\a")
            await until(lambda: (bus._adapter.accepted, bus._adapter.rejected) == (2, 2))
            assert bus.report().counters["damaged frames"] == 0
            reading.cancel()

    adapter, line = os.openpty()
    try:
        asyncio.run(main(adapter, os.ttyname(line)))
    finally:
        os.close(adapter)
        os.close(line)


def test_adapter_send_failure_gives_unknown_outcome(monkeypatch: pytest.MonkeyPatch) -> None:
    tried = threading.Event()

    def fail(*_arguments: object, **_options: object) -> None:
        tried.set()
        raise can.CanOperationError("transmit buffer full")

    async def main() -> None:
        site = """links: {bus: {driver: can, interface: virtual, channel: failing}}
devices: {pump: {link: bus, tags: {wish: {at: "0x123:0|8@1+", write: {}}}}}"""
        driver, _ = make(site, Received())
        task = asyncio.create_task(driver.run())
        await until(lambda: not driver.offline_reason("pump"))
        result = await driver.execute(command("pump", "wish", 1, within_s=50), lambda: None)
        assert (result.outcome, tried.is_set()) == (Outcome.UNKNOWN, True)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    monkeypatch.setattr("can.interfaces.virtual.VirtualBus.send", fail)
    asyncio.run(main())


def test_transmit_queue_is_read_from_the_local_kernel() -> None:
    assert read_transmit_state("lo").queued == 0
