"""A TCP path that carries so many bytes a second each way, and takes so long."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import Final

from tests.system.waiting import LOOPBACK, Background

TURN_S: Final = 0.05  # of a rate, what is read at a time
EMPTY_S: Final = 0.001  # a read that takes longer had to wait for the sender
SMALL_BYTES: Final = 2_048  # a receive buffer so small that the sender soon sees how slow it is


class SlowWire:
    """Connections to `port` go on to `target`. `bytes_per_s` may be changed while it runs."""

    def __init__(
        self,
        background: Background,
        target: int,
        *,
        bytes_per_s: float,
        delay_s: float = 0.0,
        buffer_bytes: int = SMALL_BYTES,
    ) -> None:
        """`buffer_bytes`: what the near end takes at once, however slowly it reads; 0: as the system does."""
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
        far = socket.socket()
        far.setblocking(False)
        self._far.add(far)
        with near, far:
            await loop.sock_connect(far, (LOOPBACK, self._target))
            ways = [asyncio.create_task(self._carry(near, far)), asyncio.create_task(self._carry(far, near))]
            try:
                await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for way in ways:
                    way.cancel()
                await asyncio.gather(*ways, return_exceptions=True)
                self._far.discard(far)

    async def _carry(self, one: socket.socket, other: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        free_s = woke_s = loop.time()  # when what was read before is on its way
        late: set[asyncio.Task[None]] = set()
        before: asyncio.Task[None] | None = None
        while data := await loop.sock_recv(one, max(1, int(self.bytes_per_s * TURN_S))):
            if other in self._far:
                self.carried_bytes += len(data)
            if loop.time() - woke_s > EMPTY_S:  # else it makes up for waking late on a busy machine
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
        with contextlib.suppress(OSError):  # the connection is over
            await loop.sock_sendall(other, data)
