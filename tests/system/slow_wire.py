"""A TCP proxy with a bandwidth limit and a delay in each direction."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import Final

from tests.system.waiting import LOOPBACK, Background

TURN_S: Final = 0.05  # each read takes this many seconds' worth of data
EMPTY_S: Final = 0.001  # a read that takes longer had to wait for the sender
SMALL_BYTES: Final = 2_048  # a small receive buffer, so that the sender soon feels backpressure


class SlowWire:
    """Forwards connections from `port` to `target`. `bytes_per_s` can be changed at any time."""

    def __init__(
        self,
        background: Background,
        target: int,
        *,
        bytes_per_s: float,
        delay_s: float = 0.0,
        buffer_bytes: int = SMALL_BYTES,
    ) -> None:
        """`buffer_bytes` is the receive buffer size of the near end, or 0 for the system default."""
        self.port = 0
        self.bytes_per_s = bytes_per_s
        self.accepted = 0
        self.carried_bytes = 0  # to the target
        self._delay_s: Final = delay_s
        self._target: Final = target
        self._buffer_bytes: Final = buffer_bytes
        self._background: Final = background
        self._far: Final[set[socket.socket]] = set()
        self._tasks: Final[set[asyncio.Task[None]]] = set()
        self._listener: Final = socket.create_server((LOOPBACK, 0))
        if buffer_bytes:
            self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer_bytes)
        self._listener.setblocking(False)
        self.port = self._listener.getsockname()[1]
        background.do(lambda: self._launch(self._accept()))
        background.at_end.append(self.stop)

    def stop(self) -> None:
        """Close everything."""

        async def close() -> None:
            for task in tuple(self._tasks):
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            self._listener.close()

        self._background.call(close())

    def _launch(self, work: object) -> None:
        task = asyncio.get_running_loop().create_task(work)  # type: ignore[arg-type]  # a coroutine
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            near, _ = await loop.sock_accept(self._listener)
            self.accepted += 1
            near.setblocking(False)
            self._launch(self._join(near))

    async def _join(self, near: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        upstream = socket.socket()
        upstream.setblocking(False)
        self._far.add(upstream)
        with near, upstream:
            await loop.sock_connect(upstream, (LOOPBACK, self._target))
            tasks = [
                asyncio.create_task(self._carry(near, upstream)),
                asyncio.create_task(self._carry(upstream, near)),
            ]
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
                self._far.discard(upstream)

    async def _carry(self, source: socket.socket, other: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        free_s = woke_s = loop.time()  # when the data read so far will have been sent
        late: set[asyncio.Task[None]] = set()
        before: asyncio.Task[None] | None = None
        while data := await loop.sock_recv(source, max(1, int(self.bytes_per_s * TURN_S))):
            if other in self._far:
                self.carried_bytes += len(data)
            if loop.time() - woke_s > EMPTY_S:  # otherwise catch up after waking late on a busy machine
                free_s = loop.time()
            free_s += len(data) / self.bytes_per_s
            await asyncio.sleep(free_s - loop.time())
            before = loop.create_task(self._deliver(other, data, free_s + self._delay_s, before))
            late.add(before)
            before.add_done_callback(late.discard)
            woke_s = loop.time()

    @staticmethod
    async def _deliver(
        other: socket.socket, data: bytes, at_s: float, before: asyncio.Task[None] | None
    ) -> None:
        loop = asyncio.get_running_loop()
        await asyncio.sleep(at_s - loop.time())
        if before is not None:
            await before
        with contextlib.suppress(OSError):  # the connection is closed
            await loop.sock_sendall(other, data)
