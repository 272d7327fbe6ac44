"""A line between sites that takes its time, has a speed, and can be cut: in a thread of its own."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from tests.system.waiting import LOOPBACK, Background


class FarLine:
    """Passes connections on to `port`. Connect to `address`."""

    def __init__(
        self,
        port: int,
        background: Background,
        *,
        delay_s: float = 0.05,
        bytes_per_s: float = 0,
        host: str = LOOPBACK,
        listen: str = LOOPBACK,
    ) -> None:
        """`delay_s`: one way. `bytes_per_s`: each way; 0: as fast as it goes. `host`: that has the port."""
        self.delay_s = delay_s
        self.bytes_per_s = bytes_per_s
        self.passed = 0
        self._target: Final = host, port
        self._is_cut = False
        self._open: Final[set[asyncio.StreamWriter]] = set()
        self._background: Final = background
        server = background.call(asyncio.start_server(self._connect, listen, 0))
        background.at_end += [self.heal, lambda: background.do(server.close)]  # that ends all connections
        self.address = f"{listen}:{server.sockets[0].getsockname()[1]}"

    def cut(self) -> None:
        """Nothing passes any more, and nobody is told."""
        self._is_cut = True

    def heal(self) -> None:
        """It works again; connections of before are gone."""

        def end() -> None:
            self._is_cut = False
            for writer in self._open:
                writer.transport.abort()

        self._background.do(end)

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open.add(writer)
        try:
            while self._is_cut:  # noqa: ASYNC110 - a line tells nobody
                await asyncio.sleep(0.1)
            far_reader, far_writer = await asyncio.open_connection(*self._target)
        except OSError:
            writer.close()
            return
        self._open.add(far_writer)
        await asyncio.gather(self._pass(reader, far_writer), self._pass(far_reader, writer))

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        free_s = loop.time()

        def arrive(data: bytes) -> None:
            if not self._is_cut:
                writer.write(data)

        with suppress(OSError):
            while data := await reader.read(4096 if self.bytes_per_s else 1 << 16):
                if self.bytes_per_s:
                    free_s = max(free_s, loop.time()) + len(data) / self.bytes_per_s
                    await asyncio.sleep(free_s - loop.time())
                self.passed += len(data)
                loop.call_later(self.delay_s, arrive, data)
        await asyncio.sleep(self.delay_s)
        writer.close()
