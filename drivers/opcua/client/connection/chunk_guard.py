"""Enforce the size limits of chunks and responses before asyncua buffers them.

asyncua checks a chunk only after it has collected all of it, which takes quadratic time, and it limits a
response only if the server announces a limit.
"""

from __future__ import annotations

import asyncio
import struct
from typing import Any, Final, cast

from asyncua import Client, ua

from gateway.aio.transport.device_socket import DeviceSocket

# Limit (OPC UA): Size of one response from a server. Each of its chunks must also fit the negotiated size.
# Beyond: The limit is announced, so that requests are split. If a server ignores it, the link reconnects.
RESPONSE_BYTES_MAX: Final = 64 << 20
_CHUNK_COST_BYTES_MIN: Final = 1024  # roughly the memory that the library needs for an empty chunk
_HEADER: Final = struct.Struct("<3scI")  # Part 6, 7.1.2.2
_INTERMEDIATE: Final = b"C"


class OversizedResponseError(ua.UaError):  # type: ignore[misc]  # asyncua has no types
    """The server sent a chunk or response that exceeds the size limits."""


def guard_chunks(client: Client) -> None:
    """Put a `ChunkGuard` in front of each connection that `client` opens."""
    make_protocol = client.uaclient._make_protocol  # noqa: SLF001 - the library has no public hook
    client.uaclient._make_protocol = lambda: ChunkGuard(make_protocol())  # noqa: SLF001 - no public hook
    client.max_messagesize = RESPONSE_BYTES_MAX


class ChunkGuard(asyncio.Protocol):
    """Passes complete chunks to the library's protocol, and aborts the connection if a header exceeds the
    limits. It also gives that protocol the attribute `device_socket`.
    """

    def __init__(self, protocol: Any) -> None:
        self._protocol: Final = protocol
        self._channel: Final = protocol._connection  # noqa: SLF001 - holds the negotiated limits
        self._buffer: Final = bytearray()
        self._response_bytes = 0
        protocol.device_socket = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Hand the transport to the library, which writes to it directly."""
        abort = cast("asyncio.Transport", transport).abort
        self._protocol.device_socket = DeviceSocket.of_transport(transport, abort)
        self._protocol.connection_made(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Free the unfinished response immediately, because the library's objects are in reference cycles."""
        if self._protocol.device_socket is not None:
            self._protocol.device_socket.close()
        self._buffer.clear()
        self._channel._incoming_parts.clear()  # noqa: SLF001 - no public API
        self._protocol.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Buffer the data, check each chunk header as soon as it is complete, and forward complete chunks."""
        buffer, transport = self._buffer, self._protocol.transport
        buffer += data
        while len(buffer) >= _HEADER.size and not transport.is_closing():
            _, chunk_type, size = _HEADER.unpack_from(buffer)
            if error := self._size_error(size):
                self._protocol._fail_all_pending(OversizedResponseError(error))  # noqa: SLF001 - no API
                transport.abort()
                return
            if len(buffer) < size:
                return
            is_last = chunk_type != _INTERMEDIATE
            self._response_bytes = 0 if is_last else self._response_bytes + max(size, _CHUNK_COST_BYTES_MIN)
            chunk = bytes(buffer[:size])
            del buffer[:size]
            self._protocol.data_received(chunk)

    def _size_error(self, size: int) -> str:
        size_max = self._channel._limits.max_recv_buffer  # noqa: SLF001 - no public API
        if not _HEADER.size <= size <= size_max:
            return f"the server sent a chunk of {size:,} bytes, expected {_HEADER.size} to {size_max:,}"
        # The announced limit covers only message bodies, so allow extra for headers and signatures.
        if self._response_bytes + size > RESPONSE_BYTES_MAX + RESPONSE_BYTES_MAX // 16:
            return f"the server sent a response above the limit of {RESPONSE_BYTES_MAX:,} bytes"
        return ""
