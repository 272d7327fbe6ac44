"""The line between the gateway and its broker, which the user can cut while the broker keeps running."""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import Final

from gateway.features.demo.ports import HOST

_CHUNK_BYTES: Final = 65536


class UplinkLine:
    """A TCP relay from `port` to `broker_port`. While it is cut, it refuses connections."""

    def __init__(self, *, port: int, broker_port: int, bytes_per_s: float = math.inf) -> None:
        self._rate: Final = bytes_per_s
        self.is_cut = False
        self._port: Final = port
        self._broker_port: Final = broker_port
        self._changed: Final = asyncio.Event()
        self._clients: Final[set[asyncio.StreamWriter]] = set()

    def toggle(self) -> None:
        """Cut the line, or restore it."""
        self.is_cut = not self.is_cut
        self._changed.set()

    async def run(self) -> None:
        """Relay until cancelled. Raises `OSError` if the port is in use."""
        while True:
            await self._until(is_cut=False)
            server = await asyncio.start_server(self._relay, HOST, self._port)
            try:
                await self._until(is_cut=True)
            finally:
                server.close()
                for client in self._clients:
                    client.transport.abort()

    async def _until(self, *, is_cut: bool) -> None:
        while self.is_cut != is_cut:
            self._changed.clear()
            await self._changed.wait()

    async def _relay(self, from_client: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self._clients.add(client)
        try:
            # The gateway reports a failed connection. Python 3.11 would log a cancelled handler as an error.
            with contextlib.suppress(OSError, asyncio.CancelledError):
                if not self.is_cut:
                    from_broker, broker = await asyncio.open_connection(HOST, self._broker_port)
                    await asyncio.gather(
                        _copy(from_client, broker, self._rate), _copy(from_broker, client, self._rate)
                    )
        finally:
            self._clients.remove(client)
            client.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, bytes_per_s: float) -> None:
    """Copy until either side closes its connection, then close the writer."""
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_CHUNK_BYTES):
            writer.write(data)
            await writer.drain()
            await asyncio.sleep(len(data) / bytes_per_s)
