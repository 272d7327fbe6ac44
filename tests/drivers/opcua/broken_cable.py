"""A loopback TCP proxy between a client and a server that tests can cut, silence or slow down."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class Cable:
    """A proxy that forwards each connection to `url` to the server."""

    def __init__(self, port: int) -> None:
        self.port = port  # the server's port
        self.swallows = False  # silently drop all data
        self.delay_s = 0.0
        self.connections = 0  # total number accepted
        self.url = ""
        self._open: set[asyncio.StreamWriter] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    def cut(self) -> None:
        """Reset every connection."""
        for writer in self._open:
            writer.transport.abort()

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Forward one connection in both directions."""
        self.connections += 1
        self._open.add(writer)
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        try:
            server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self.port)
            self._open.add(server_writer)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._forward(reader, server_writer))
                tasks.create_task(self._forward(server_reader, writer))
        except* (OSError, asyncio.CancelledError):
            pass
        finally:
            for stream in [*self._open]:
                if stream is writer or stream.transport.is_closing():
                    stream.transport.abort()
                    self._open.discard(stream)
            self._tasks.discard(task)

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(1 << 16):
            if self.delay_s:
                await asyncio.sleep(self.delay_s)
            if not self.swallows:
                writer.write(data)
        writer.close()

    async def close(self) -> None:
        """Close all connections and stop forwarding."""
        self.cut()
        for task in [*self._tasks]:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


@asynccontextmanager
async def proxy_to(port: int) -> AsyncIterator[Cable]:
    """Yield a proxy to the server on this loopback port."""
    cable = Cable(port)
    server = await asyncio.start_server(cable.carry, "127.0.0.1", 0)
    cable.url = f"opc.tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield cable
    finally:
        server.close()
        await cable.close()
