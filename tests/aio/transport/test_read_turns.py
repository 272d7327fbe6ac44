"""Many devices whose responses are ready at once, and costly to process, take turns with other work."""

import asyncio
import contextlib
import socket

import pytest
import uvloop

from gateway.aio.clock import SystemClock
from gateway.aio.transport.pump import Pump, Traffic
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner

BOTH_LOOPS = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
DEVICES = 30


class WorkClock(SystemClock):
    """Only work makes it advance."""

    def __init__(self):
        super().__init__()
        self.now_ns = 0
        self.monotonic_ns = lambda: self.now_ns


class BusyOwner(RecordingOwner):
    def __init__(self, clock, order):
        super().__init__()
        self._clock, self._order = clock, order

    def link_events(self, events):
        super().link_events(events)
        self._clock.now_ns += 10_000_000
        self._order.append(self)


@contextlib.asynccontextmanager
async def devices(order):
    loop, clock, connected = asyncio.get_running_loop(), WorkClock(), []
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as peers:
        for _ in range(DEVICES):
            owner = BusyOwner(clock, order)
            pump = Pump(owner, clock=clock, loop=loop, traffic=Traffic(), is_device=True)
            await loop.create_connection(lambda pump=pump: pump, *server.getsockname())
            connected.append((pump, owner, peers.enter_context(server.accept()[0])))
        async with asyncio.timeout(30):
            yield connected
            for pump, _, _ in connected:
                pump.drop("done")
                await pump.lost


@BOTH_LOOPS
def test_a_burst_is_spread_over_iterations_and_nothing_is_lost_before_a_close(run):
    async def main():
        order, most = [], 0
        async with devices(order) as connected:
            for _, _, peer in connected:
                peer.send(b"ab")
                peer.close()
            while (before := len(order)) < DEVICES:
                await asyncio.sleep(0)
                most = max(most, len(order) - before)
            for pump, owner, _ in connected:
                await pump.lost
                assert owner.events == ["up", b"ab", ("down", "closed by peer")]
        assert most <= 4

    run(main())


@BOTH_LOOPS
def test_the_device_that_was_read_last_overtakes_the_burst(run):
    async def main():
        order = []
        async with devices(order) as connected:
            for _, _, peer in (connected[0], connected[-1]):
                peer.send(b"a")
                count = len(order)
                await until(lambda count=count: len(order) > count)
            order.clear()
            for _, _, peer in connected:
                peer.send(b"b")
            await until(lambda: len(order) == DEVICES)
            assert order.index(connected[-1][1]) <= 2

    run(main())
