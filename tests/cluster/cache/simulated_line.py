"""A real cache and a member's real request handlers in virtual time, joined by a slow line with outages.

Only consensus and TCP are simulated: the member applies each write at once.
"""

import asyncio
from collections import deque
from contextlib import asynccontextmanager

from gateway.aio.tasks.threads import Worker
from gateway.cluster.cache.connection import StoreConnection
from gateway.cluster.cache.file import CacheFile
from gateway.cluster.cache.store import CachedStore, Settings
from gateway.cluster.cache_requests import CacheRequests
from gateway.cluster.clients import execute
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.keyvalue.watchers import IDLE_TIMEOUT_NS, Watchers
from gateway.cluster.remote.link import Link, handshake
from gateway.cluster.wire.commands import Put, Request
from gateway.cluster.wire.sessions import Receiver
from tests.aio.memory import LoopClock, Wire
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.virtual_time import now_ns

SEGMENT_BYTES = 2800


class SimulatedMember:
    """A member without consensus. `on_reply` is called before each response."""

    node = 1

    def __init__(self, store=None):
        self.on_reply = lambda: None
        self.wires = []
        self.restart(Store() if store is None else store)

    def restart(self, store):
        for wire in self.wires:
            wire.abort()
        self.store, self.wires, self.watchers = store, [], Watchers()
        self.caches = CacheRequests(self.watchers, LoopClock(), lambda: None)

    def read(self, on_result, _now_ns, until_ns):
        on_result(None)

    def submit(self, operation, on_result, now_ns, until_ns, may_change_reserved=False, **session):
        on_result(self.apply(operation, **session))

    def apply(self, operation, **session):
        outcome = self.store.apply(self.store.applied_index + 1, Request(0, operation, **session))
        asyncio.get_running_loop().call_soon(self.notify)
        return outcome

    def put(self, key, value):
        self.apply(Put(key, value))

    def value(self, key):
        item = self.store.get(key)
        return None if item is None else item.value

    def notify(self):
        self.watchers.notify(self.store, now_ns(), str)

    def handle(self, request, reply):
        if (plain := self.caches.handle(self, request, reply)) is not None:
            execute(self, self.watchers, plain, reply, now_ns())
        asyncio.get_running_loop().call_later(IDLE_TIMEOUT_NS / 1e9 + 0.001, self.notify)


class Line:
    """64 kbit/s in each direction, with a round trip of 700 ms. An outage silently kills all connections."""

    def __init__(self, member):
        self.member = member
        self.is_up = True
        self.bytes = 0
        self._outages = 0

    def cut(self):
        self.is_up = False
        self._outages += 1

    def _direction(self, deliver, is_open):
        loop, outages, segments = asyncio.get_running_loop(), self._outages, deque()

        def transmit():
            if outages == self._outages and is_open():
                self.bytes += len(segments[0])
                loop.call_later(0.35, deliver, segments.popleft())
                if segments:
                    loop.call_later(len(segments[0]) / 8000, transmit)

        def send(data):
            was_idle = not segments
            segments.extend(data[at : at + SEGMENT_BYTES] for at in range(0, len(data), SEGMENT_BYTES))
            if was_idle and segments:
                loop.call_later(len(segments[0]) / 8000, transmit)

        return send

    async def _accept(self, make_protocol):
        await asyncio.sleep(1.9)  # TCP, TLS and the certificates
        if not self.is_up:
            await asyncio.Event().wait()
        member, receiver = self.member, Receiver(lambda _: "", now_ns())

        def reply(response):
            member.on_reply()
            receiver.reply(response)
            send_down(b"".join(receiver.to_send(0)))

        def receive(data):
            for event in receiver.receive(data, now_ns()) if wire in member.wires else ():
                for request in event.asks:
                    member.handle(request, reply)
            send_down(b"".join(receiver.to_send(0)))

        send_up = self._direction(receive, lambda: wire.is_open)
        wire = Wire(make_protocol(), lambda _, data: send_up(data))
        send_down = self._direction(wire.feed, lambda: wire.is_open)
        member.wires.append(wire)
        wire.protocol.connection_made(wire)

    async def connect(self, _node, timeout_s):
        return await handshake(Link("plant", LoopClock()), self._accept, timeout_s)

    @asynccontextmanager
    async def cache(self, folder, cluster="plant", **settings):
        """Run a cache whose database is in `folder`. An exception in the cache fails the block."""
        settings = Settings(**{"bytes_max": 10**7, "keep_s": 86_400.0, "is_back": True} | settings)
        connection, worker = (
            StoreConnection([1], self.connect, LoopClock()),
            Worker("cache", LoopEnvironment()),
        )
        cache = CachedStore(
            connection, _UnsyncedFile(folder / "cache", cluster), settings, clock=LoopClock(), worker=worker
        )
        running = asyncio.ensure_future(cache.run())
        try:
            await asyncio.sleep(0.001)
            yield cache
        finally:
            running.cancel()
            await asyncio.wait([running])
            if not running.cancelled():
                running.result()


class _UnsyncedFile(CacheFile):
    def open(self, now_s=0):
        opened = super().open(now_s)
        self._file.execute("PRAGMA synchronous=OFF")  # no power cut is simulated
        return opened


async def within(seconds, condition):
    async with asyncio.timeout(seconds):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.25)
