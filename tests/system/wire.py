"""A TCP proxy between two processes that can stall, reset and truncate connections."""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from gateway.features.demo.ports import free_port
from tests.system.waiting import LOOPBACK, Background, close_server


class Wire:
    """A fault-injecting TCP proxy that forwards connections from `port` to `target`.

    `cut_after` returns how many bytes a connection may carry, in both directions together, before it is
    reset, or None for no limit.
    """

    def __init__(self, background: Background, target: int) -> None:
        self.port = free_port()  # stays reserved while the proxy is stopped
        self.cut_after: Callable[[], int | None] = lambda: None
        self.cuts = 0
        self.connections: Final[set[_Side]] = set()
        self.accepted = 0
        self.target = target
        self._background = background
        self.is_held = False  # drop data from the target
        self.is_swallowing = False  # drop data in both directions
        self.delay_s = 0.0  # added to all data, in each direction
        self._server: asyncio.Server | None = None
        background.at_end.append(self.stop)

    def start(self) -> None:
        """Start listening, always on the same port."""

        async def listen() -> None:
            self._server = await self._background.loop.create_server(
                lambda: _Side(self, None), LOOPBACK, self.port
            )

        self._background.call(listen())

    def hold(self) -> None:
        """Drop all data from the target from now on. Data to the target still gets through."""
        self._background.do(lambda: setattr(self, "is_held", True))

    def release(self) -> None:
        """Reset the held connections and let new ones through. Held data is never delivered."""

        def release() -> None:
            self._cut()
            self.is_held = False

        self._background.do(release)

    def cut(self) -> None:
        """Reset every connection now."""
        self._background.do(self._cut)

    def _cut(self) -> None:
        for side in tuple(self.connections):
            side.cut()

    def stop(self) -> None:
        """Refuse new connections and reset the existing ones."""

        async def close() -> None:
            if self._server is not None:
                server, self._server = self._server, None
                await close_server(server)
            self._cut()

        self._background.call(close())


class _Side(asyncio.Protocol):
    """One side of a proxied connection."""

    def __init__(self, wire: Wire, other: _Side | None) -> None:
        self._wire = wire
        self._other = other
        self._is_far = other is not None
        self._transport: asyncio.Transport | None = None
        self._early: list[bytes] = []
        self._late: Final[deque[bytes]] = deque()
        self.left: int | None = None  # bytes until the reset; client side only
        self._connecting: asyncio.Task[Any] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        wire = self._wire
        if self._is_far:
            assert self._other is not None
            self._other.adopt(self)
            return
        wire.connections.add(self)
        wire.accepted += 1
        self.left = wire.cut_after()
        self._connecting = asyncio.get_running_loop().create_task(self._connect())

    async def _connect(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            await loop.create_connection(lambda: _Side(self._wire, self), LOOPBACK, self._wire.target)
        except OSError:
            self.abort()

    def adopt(self, target_side: _Side) -> None:
        self._other = target_side
        target_side.write(b"".join(self._early))
        self._early.clear()
        if self._transport is None:
            target_side.abort()

    def data_received(self, data: bytes) -> None:
        near = self._other if self._is_far else self
        assert near is not None
        if self._wire.is_swallowing or (self._is_far and self._wire.is_held):
            return
        if near.left is not None:
            if len(data) >= near.left:  # forward part of the data, then reset
                self._forward(data[: near.left])
                self._wire.cuts += 1
                near.cut()
                return
            near.left -= len(data)
        self._forward(data)

    def _forward(self, data: bytes) -> None:
        if self._other is None:
            self._early.append(data)
        else:
            self._other.write(data)

    def write(self, data: bytes) -> None:
        if self._wire.delay_s or self._late:
            self._late.append(data)
            asyncio.get_running_loop().call_later(self._wire.delay_s, self._write_late)
        elif self._transport is not None and data:
            self._transport.write(data)

    def _write_late(self) -> None:
        data = self._late.popleft()
        if self._transport is not None and data:
            self._transport.write(data)

    def cut(self) -> None:
        self.abort()
        if self._other is not None:
            self._other.abort()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._wire.connections.discard(self)
        if self._other is not None:
            self._other.abort()


def seeded_cuts(seed: int, *, low: int, high: int) -> Callable[[], int]:
    """Return a seeded function that gives the number of bytes after which each connection is reset."""
    chance = random.Random(seed)
    return lambda: chance.randint(low, high)
