"""Many devices or clients whose data is ready at once, and costly to process, take turns with other work."""

import asyncio
import contextlib
import socket

import pytest
import uvloop

from gateway.aio.clock import SystemClock
from gateway.aio.server.accepted import Connection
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
async def devices(order, *, are_clients=False):
    loop, clock, connected = asyncio.get_running_loop(), WorkClock(), []
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as peers:
        for _ in range(DEVICES):
            owner = BusyOwner(clock, order)
            if are_clients:
                (connection := Connection(None, 0)).mark_valid()
                pump = connection.start(owner, clock)
            else:
                pump = Pump(owner, clock=clock, loop=loop, traffic=Traffic(), is_device=True)
            await loop.create_connection(lambda pump=pump: pump, *server.getsockname())
            connected.append((pump, owner, peers.enter_context(server.accept()[0])))
        async with asyncio.timeout(30):
            yield connected
            for pump, _, _ in connected:
                pump.drop("done")
                await pump.lost


@BOTH_LOOPS
@pytest.mark.parametrize("are_clients", [False, True], ids=["devices", "clients"])
def test_a_burst_is_spread_over_iterations_and_nothing_is_lost_before_a_close(run, are_clients):
    async def main():
        order, most = [], 0
        async with devices(order, are_clients=are_clients) as connected:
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


@BOTH_LOOPS
def test_clients_that_keep_asking_starve_no_other(run):
    async def main():
        order = []
        async with devices(order, are_clients=True) as connected:
            peers, seen = {owner: peer for _, owner, peer in connected}, 0
            for peer in peers.values():
                peer.send(b"a")
            while len(set(order)) < DEVICES:
                assert len(order) < 4 * DEVICES
                for owner in order[seen:]:
                    peers[owner].send(b"a")
                seen = len(order)
                await asyncio.sleep(0)

    run(main())


@BOTH_LOOPS
def test_the_rest_of_a_large_read_takes_turns_too(run):
    async def main():
        order, data = [], bytes(range(250)) * 200
        async with devices(order, are_clients=True) as connected:
            for _, _, peer in connected:
                peer.sendall(data)
            while any(b"".join(owner.events[1:]) != data for _, owner, _ in connected):
                before = len(order)
                await asyncio.sleep(0)
                assert len(order) - before <= 6

    run(main())


@BOTH_LOOPS
def test_a_response_that_came_during_a_stall_is_read_before_its_deadline_passes(run):
    async def main():
        async with devices([]) as connected:
            pump, owner, peer = connected[0]
            owner.session.on_deadline = lambda _now_ns: ["deadline"]
            peer.send(b"ab")
            pump._on_deadline(0)
            await until(lambda: len(owner.events) > 1)
            assert owner.events == ["up", b"ab"]

    run(main())
