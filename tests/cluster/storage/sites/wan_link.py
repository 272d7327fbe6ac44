"""A simulated WAN link between sites, with delay, bandwidth and outages, run in a background thread."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from tests.system.waiting import LOOPBACK, Background


class WanLink:
    """A TCP proxy that listens on `address` and forwards to `port`."""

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
        """Start the proxy to `host` and `port`.

        `delay_s` is the one-way delay. `bytes_per_s` applies to each direction, and 0 means unlimited.
        """
        self.delay_s = delay_s
        self.bytes_per_s = bytes_per_s
        self.passed = 0
        self._target: Final = host, port
        self._is_cut = False
        self._open: Final[set[asyncio.StreamWriter]] = set()
        self._background: Final = background
        server = background.call(asyncio.start_server(self._connect, listen, 0))
        background.at_end += [self.heal, lambda: background.do(server.close)]  # this closes all connections
        self.address = f"{listen}:{server.sockets[0].getsockname()[1]}"

    def cut(self) -> None:
        """Silently drop all traffic."""
        self._is_cut = True

    def heal(self) -> None:
        """Restore the link and reset all existing connections."""

        def end() -> None:
            self._is_cut = False
            for writer in self._open:
                writer.transport.abort()

        self._background.do(end)

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open.add(writer)
        try:
            while self._is_cut:  # noqa: ASYNC110 - there is no event to await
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
