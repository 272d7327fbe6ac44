"""Chunk framing on a TCP connection, and the handshake messages (Part 6, 6.7.2 and 7.1.2)."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from drivers.opcua.wire import binary
from drivers.opcua.wire.status_codes import StatusCode, name_of
from gateway.core.errors import RemoteProtocolError

HELLO: Final = b"HEL"
ACKNOWLEDGE: Final = b"ACK"
ERROR: Final = b"ERR"
OPEN: Final = b"OPN"
CLOSE: Final = b"CLO"
MESSAGE: Final = b"MSG"

HEADER: Final = struct.Struct("<3scI")  # message type, final flag, size
CHUNK_SIZE_MIN: Final = 8192  # smallest buffer that each side must support (7.1.2.3)
URL_SIZE_MAX: Final = 4096
REASON_SIZE_MAX: Final = 4096
_SIZES: Final = struct.Struct("<5I")


class ChannelError(RemoteProtocolError):
    """A fatal error on a channel. `status` is sent to the peer before the connection is closed."""

    def __init__(self, status: StatusCode, reason: str) -> None:
        super().__init__(f"{reason} ({status.name})")
        self.status = status
        self.reason = reason


class Sizes(NamedTuple):
    """One side's buffer sizes and message limits, in bytes and chunks. 0 means no limit,
    except for buffers.
    """

    receive_buffer: int
    send_buffer: int
    message_max: int
    chunks_max: int


class Hello(NamedTuple):
    """The client's first message (HEL)."""

    sizes: Sizes
    endpoint_url: str
    version: int = 0

    def encode(self) -> bytes:
        parts: list[bytes] = [_SIZES.pack(self.version, *self.sizes)]
        binary.write_string(self.endpoint_url, parts.append)
        return frame_message(HELLO, b"".join(parts))

    @classmethod
    def decode(cls, chunk: bytes) -> Hello:
        try:
            version, *sizes = _SIZES.unpack_from(chunk, HEADER.size)
            url, at = binary.read_string(chunk, HEADER.size + _SIZES.size, 0)
        except binary.CODEC_ERRORS as error:
            raise ChannelError(StatusCode.BadDecodingError, f"malformed Hello message: {error}") from error
        if at != len(chunk):
            raise ChannelError(StatusCode.BadDecodingError, "Hello message has trailing bytes")
        if len(chunk) - HEADER.size - _SIZES.size - 4 > URL_SIZE_MAX:
            raise ChannelError(StatusCode.BadTcpEndpointUrlInvalid, "endpoint URL too long")
        return cls(Sizes(*sizes), url or "", version)


class Acknowledge(NamedTuple):
    """The server's response to Hello (ACK)."""

    sizes: Sizes
    version: int = 0

    def encode(self) -> bytes:
        return frame_message(ACKNOWLEDGE, _SIZES.pack(self.version, *self.sizes))

    @classmethod
    def decode(cls, chunk: bytes) -> Acknowledge:
        try:
            version, *sizes = _SIZES.unpack_from(chunk, HEADER.size)
        except struct.error as error:
            raise ChannelError(
                StatusCode.BadDecodingError, f"malformed Acknowledge message: {error}"
            ) from error
        return cls(Sizes(*sizes), version)


def frame_message(kind: bytes, body: bytes) -> bytes:
    """Frame a connection protocol message as a single chunk."""
    return HEADER.pack(kind, b"F", HEADER.size + len(body)) + body


def error_message(status: int, reason: str) -> bytes:
    """Encode an ERR message, which is sent just before the connection is closed."""
    octets = reason.encode(errors="replace")[:REASON_SIZE_MAX]
    parts: list[bytes] = [struct.pack("<I", status)]
    binary.write_string(octets.decode(errors="ignore"), parts.append)
    return frame_message(ERROR, b"".join(parts))


def format_error(data: bytes, at: int = HEADER.size) -> str:
    """Format the status and reason of an ERR message or an abort chunk as one line (Part 6, 6.7.3)."""
    try:
        (status,) = struct.unpack_from("<I", data, at)
        reason, _ = binary.read_string(data, at + 4, 0)
    except binary.CODEC_ERRORS:
        return "malformed error message"
    return f"{name_of(status)}: {reason}" if reason else name_of(status)


class ChunkReader:
    """Splits a byte stream into chunks.

    It buffers at most one incomplete chunk, of up to `size_max` bytes.
    """

    def __init__(self, size_max: int) -> None:
        self.size_max = size_max
        self._buffer = bytearray()

    @property
    def has_partial_chunk(self) -> bool:
        """Whether part of a chunk is buffered."""
        return bool(self._buffer)

    def feed(self, data: bytes) -> list[bytes]:
        """Add received data and return the complete chunks.

        Raises ChannelError for an oversized chunk or an invalid header.
        """
        buffer = self._buffer
        buffer += data
        chunks = []
        start = 0
        while len(buffer) - start >= HEADER.size:
            kind, final, size = HEADER.unpack_from(buffer, start)
            self._check(kind, final, size)
            if len(buffer) - start < size:
                break
            chunks.append(bytes(buffer[start : start + size]))
            start += size
        del buffer[:start]
        return chunks

    def _check(self, kind: bytes, final: bytes, size: int) -> None:
        if kind not in {MESSAGE, OPEN, CLOSE, HELLO, ACKNOWLEDGE, ERROR} or final not in b"FCA":
            raise ChannelError(
                StatusCode.BadTcpMessageTypeInvalid, f"not an OPC UA message: {(kind + final).hex(' ')}"
            )
        if size < HEADER.size:
            raise ChannelError(StatusCode.BadDecodingError, f"chunk too short: {size} bytes")
        if size > self.size_max:
            raise ChannelError(
                StatusCode.BadTcpMessageTooLarge,
                f"chunk too large: {size} bytes, the limit is {self.size_max}",
            )
