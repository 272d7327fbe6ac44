"""Proxies on loopback that refuse, hang, trickle or corrupt on request."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Any, Final

from gateway.features.demo.ports import free_port
from tests.matrix.rows import Fault
from tests.system.waiting import LOOPBACK

TRICKLE_S: Final = 4.0  # between two bytes: shorter than most timeouts, so only a deadline ends the exchange
GARBAGE: Final = bytes(range(255, 127, -1))


class FaultProxy:
    """A TCP proxy from `port` to `target`. The trickle and poison faults affect only the responses."""

    def __init__(self, target: int, *, is_symmetric: bool = False) -> None:
        """With `is_symmetric`, faults affect both directions, because cluster members send no responses."""
        self._is_symmetric: Final = is_symmetric
        self.port: Final = free_port()
        self.fault: Fault | None = None
        self._target: Final = target
        self._server: asyncio.Server | None = None
        self._writers: Final[set[asyncio.StreamWriter]] = set()
        self._tasks: Final[set[asyncio.Task[None]]] = set()

    async def repair(self) -> None:
        """Clear the fault and reset the connections that it affected."""
        self.fault = None
        self._reset()
        if self._server is None:
            self._server = await asyncio.start_server(self._accept, LOOPBACK, self.port)

    async def block(self, fault: Fault) -> None:
        """Apply `fault` to present and future connections."""
        self.fault = fault
        if fault is Fault.REFUSE:
            await self.close()

    async def close(self) -> None:
        """Stop listening and reset all connections."""
        if self._server is not None:
            self._server.close()
            self._server = None
        self._reset()

    def _reset(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()
        for task in self._tasks:
            task.cancel()

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._writers.add(writer)
        task = asyncio.create_task(self._connect(reader, writer))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            far_reader, far_writer = await asyncio.open_connection(LOOPBACK, self._target)
            self._writers.add(far_writer)
            await asyncio.gather(
                self._copy(reader, far_writer, is_affected=self._is_symmetric),
                self._copy(far_reader, writer, is_affected=True),
            )

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_affected: bool
    ) -> None:
        with contextlib.suppress(OSError):
            while (data := await reader.read(1 << 16)) and not writer.is_closing():
                if self.fault is Fault.HANG:
                    continue
                if is_affected and self.fault is Fault.TRICKLE:
                    await trickle(writer, data)
                else:
                    writer.write(GARBAGE if is_affected and self.fault is Fault.POISON else data)
        if self.fault is not Fault.HANG:
            writer.close()


class DatagramFaultProxy(FaultProxy):
    """A UDP proxy for one client. The refuse fault produces the kernel's "port unreachable"."""

    def __init__(self, target: int) -> None:
        super().__init__(target)
        self._near: asyncio.DatagramTransport | None = None
        self._far: asyncio.DatagramTransport | None = None
        self._client: object = None

    async def repair(self) -> None:
        self.fault = None
        if self._near is None:
            endpoint = asyncio.get_running_loop().create_datagram_endpoint
            self._far, _ = await endpoint(lambda: _Datagrams(self._respond), None, (LOOPBACK, self._target))
            self._near, _ = await endpoint(lambda: _Datagrams(self._request), (LOOPBACK, self.port))

    async def close(self) -> None:
        for transport in filter(None, (self._near, self._far)):
            transport.close()
        self._near = self._far = None

    def _request(self, data: bytes, client: object) -> None:
        self._client = client
        if self._far is not None and self.fault is not Fault.HANG:
            self._far.sendto(data)

    def _respond(self, data: bytes, _server: object) -> None:
        if self.fault is Fault.TRICKLE:  # a datagram cannot be split, so it is only delayed
            asyncio.get_running_loop().call_later(TRICKLE_S * len(data), self._send, data, self._client)
        else:
            self._send(GARBAGE if self.fault is Fault.POISON else data, self._client)

    def _send(self, data: bytes, client: Any) -> None:
        if self._near is not None:
            self._near.sendto(data, client)


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, receive: Callable[[bytes, object], None]) -> None:
        self._receive: Final = receive

    def datagram_received(self, data: bytes, address: object) -> None:
        self._receive(data, address)


async def trickle(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Write `data` byte by byte, or until the connection is closed."""
    for byte in data:
        await asyncio.sleep(TRICKLE_S)
        if writer.is_closing():
            return
        writer.write(bytes([byte]))
