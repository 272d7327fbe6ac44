"""A loopback proxy that forwards all requests but drops some responses."""

from __future__ import annotations

import asyncio
import random
from typing import Final

from tests.system.waiting import Background


class LossyProxy:
    """Forwards connections to `port`.

    A fraction `lost` of the responses is dropped, closing the connection.
    """

    def __init__(self, background: Background, port: int, *, lost: float, seed: int) -> None:
        self.lost = lost
        self.cuts = 0
        self._port: Final = port
        self._chance: Final = random.Random(seed)
        self._tasks: Final[set[asyncio.Task[None]]] = set()
        self.port: Final[int] = background.call(self._listen())
        background.at_end.append(lambda: background.call(self._close()))

    async def _listen(self) -> int:
        self._server = await asyncio.start_server(self._carry, "127.0.0.1", 0)
        return int(self._server.sockets[0].getsockname()[1])

    async def _close(self) -> None:
        self._server.close()
        for task in [*self._tasks]:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._tasks.add(task)
        ends = [writer]
        try:
            server_reader, back = await asyncio.open_connection("127.0.0.1", self._port)
            ends.append(back)
            responses = asyncio.create_task(self._relay_responses(server_reader, writer))
            while data := await reader.read(1 << 16):
                back.write(data)
            await responses
        except (OSError, asyncio.CancelledError):
            """The connection has ended."""
        finally:
            for end in ends:
                end.transport.abort()
            self._tasks.discard(task)

    async def _relay_responses(
        self, server_reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        while data := await server_reader.read(1 << 16):
            if self._chance.random() < self.lost:
                self.cuts += 1
                writer.transport.abort()
                return
            writer.write(data)
        writer.close()
