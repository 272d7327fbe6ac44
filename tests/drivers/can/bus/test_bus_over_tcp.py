"""With an adapter on TCP, a command is `sent` only once the adapter has its frame."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from drivers.can.bus.interface import UnconfirmedFrameError
from drivers.can.transmitting import Transmitter
from drivers.can.wire.withdrawal import RepeatedFrame
from gateway.aio.transport.device_socket import DeviceSocket
from gateway.core.command import Outcome
from tests.drivers.can.driver_rig import LoopClock, send_within
from tests.drivers.can.rig import command
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

CYCLIC = (0x200, b"", 0)


class Adapter:
    """A transmitter, and the kernel's side of its connection. Each frame counts as one byte."""

    def __init__(self):
        self.written = self.acknowledged = 0
        self.was_reset = self.is_overdue = False
        self.transmitter = Transmitter(LoopClock(), is_silent=False)
        self.transmitter.open(self._write, None, DeviceSocket(self))

    def _write(self, _frame):
        self.written += 1
        return True

    def unacknowledged_bytes(self):
        return self.written - self.acknowledged

    def acknowledged_bytes(self):
        return self.acknowledged

    def is_stalled(self):
        return self.is_overdue

    def reset(self):
        self.was_reset = True

    def limit(self, timeout_s): ...
    def close(self): ...

    def attempt(self, write):
        deadline_ns = LoopClock().monotonic_ns() + 2 * 10**9
        order = msgspec.structs.replace(command("pump", "speed", 1), deadline_monotonic_ns=deadline_ns)
        return asyncio.ensure_future(self.transmitter.attempt(order, lambda: write(order)))


def test_a_command_waits_for_its_own_frame_but_not_for_later_cyclic_ones():
    async def main():
        adapter = Adapter()
        sending = adapter.attempt(lambda _: send_within(adapter.transmitter, 1, 2000))
        await asyncio.sleep(1.5)
        adapter.transmitter.send_soon([CYCLIC])
        assert not sending.done()
        adapter.acknowledged = 1
        assert (await sending, adapter.was_reset) == (None, False)

    run(main())


@pytest.mark.parametrize(("round_trip_s", "cut_s"), [(0.6, 0), (2, 0), (0, 0.5), (0, 5), (0, 12)])
def test_cyclic_frames_pause_during_a_cut_and_only_a_long_one_ends_the_connection(round_trip_s, cut_s):
    async def main():
        adapter, loop, frame = Adapter(), asyncio.get_running_loop(), RepeatedFrame(CYCLIC)
        frame.is_withdrawn, skipped, held = lambda: False, 0, 0
        for cycle in range(150):
            if adapter.was_reset:
                break
            is_cut = 20 <= cycle < 20 + 10 * cut_s
            adapter.is_overdue = is_cut and cycle >= 23
            skipped += not adapter.transmitter.send_soon([frame])
            if is_cut:
                held = adapter.unacknowledged_bytes()
            else:
                loop.call_later(round_trip_s, setattr, adapter, "acknowledged", adapter.written)
            await asyncio.sleep(0.1)
        assert (held, adapter.was_reset) == (3 if cut_s else 0, cut_s > 10)
        assert skipped == pytest.approx(max(0, 10 * min(cut_s, 10) - 3), abs=1)

    run(main())


@reaches("drivers.can.bus.keys.TCP_TIMEOUT_NS")
@pytest.mark.parametrize(("ttl_s", "given_up_s"), [(2, 2), (3600, 10)])
def test_an_unacknowledged_frame_is_discarded_when_its_command_ends(ttl_s, given_up_s):
    async def main():
        adapter, loop = Adapter(), asyncio.get_running_loop()
        started_s = loop.time()
        with pytest.raises(UnconfirmedFrameError, match="did not acknowledge"):
            await send_within(adapter.transmitter, 1, ttl_s * 1000)
        assert adapter.was_reset
        assert loop.time() - started_s == pytest.approx(given_up_s)

    run(main())


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_request_without_a_response_resets_only_a_connection_that_lost_it(is_cut):
    async def main():
        async def request(order):  # as an SDO write, which sends an abort at its timeout
            adapter.transmitter.send_soon([(0x605, b"", 0)])
            await asyncio.sleep(0.5)
            adapter.transmitter.send_soon([(0x605, b"\x80", 0)])
            return order.result(Outcome.UNKNOWN, "no response")

        adapter = Adapter()
        sending = adapter.attempt(request)
        await asyncio.sleep(0.7)
        adapter.acknowledged = 0 if is_cut else 2
        assert ((await sending).outcome, adapter.was_reset) == (Outcome.UNKNOWN, is_cut)

    run(main())
