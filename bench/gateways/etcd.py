"""A minimal etcd client for `Put`, as lightweight as the gateway's own: gRPC over a small subset of HTTP/2.

Frames follow RFC 9113 §6, header fields RFC 7541 (only literals without indexing, so there is no state), and
messages etcd's rpc.proto.
"""

from __future__ import annotations

import asyncio
import ssl
import struct
from collections.abc import Iterator
from typing import Final

from bench.harness.rig import RigError

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 0x1, 0x1, 0x4
WINDOW: Final = (1 << 31) - 1
WINDOW_BEGIN: Final = 65_535


def encode_frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    """Encode an HTTP/2 frame (RFC 9113 §4.1)."""
    return struct.pack(">I", len(payload))[1:] + bytes((kind, flags)) + struct.pack(">I", stream) + payload


def encode_literal_header(name: bytes, value: bytes) -> bytes:
    """Encode a literal header field with a new name and no Huffman coding (RFC 7541 §6.2.2)."""
    return b"\x00" + bytes((len(name),)) + name + bytes((len(value),)) + value


def encode_varint(number: int) -> bytes:
    """Encode a protobuf varint."""
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes((*encoded, number))


def decode_fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    """Yield (field number, value) for a protobuf message that has only varint and bytes fields."""
    at = 0

    def read_varint() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(data):
        key = read_varint()
        size = read_varint()
        if key & 7 == 2:
            yield key >> 3, data[at : at + size]
            at += size
        else:
            yield key >> 3, size


class EtcdClient(asyncio.Protocol):
    """A connection to etcd that makes one call at a time."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._stream = 1
        self._body = b""
        self._waiting: asyncio.Future[bytes] | None = None
        self._heads: dict[bytes, bytes] = {}
        self._transport: asyncio.Transport | None = None

    @classmethod
    async def connect(cls, host: str, port: int, tls: ssl.SSLContext) -> EtcdClient:
        """Open a TLS connection and return the client."""
        _, client = await asyncio.get_running_loop().create_connection(
            cls, host, port, ssl=tls, server_hostname=host
        )
        return client

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the preface, and enlarge the flow-control window so that responses are never held up."""
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports are duck-typed
        grow = encode_frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW - WINDOW_BEGIN))
        transport.write(PREFACE + encode_frame(SETTINGS, 0, 0, b"") + grow)  # type: ignore[attr-defined]  # as above

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a value with `KV.Put`."""
        request = b"\x0a" + encode_varint(len(key)) + key + b"\x12" + encode_varint(len(value)) + value
        await self.call(b"/etcdserverpb.KV/Put", request)

    async def is_leader(self) -> bool:
        """Return whether this member is the leader, according to `Maintenance.Status`."""
        status = dict(decode_fields(await self.call(b"/etcdserverpb.Maintenance/Status", b"")))
        header = status[1]
        assert isinstance(header, bytes)
        return dict(decode_fields(header)).get(2) == status.get(4, 0)

    async def call(self, path: bytes, request: bytes) -> bytes:
        """Make a unary call and return the response message."""
        head = self._heads.get(path)
        if head is None:
            # :method POST and :scheme https are in the static table (RFC 7541, appendix A).
            head = self._heads[path] = b"\x83\x87" + b"".join(
                (
                    encode_literal_header(b":path", path),
                    encode_literal_header(b":authority", b"etcd"),
                    encode_literal_header(b"te", b"trailers"),
                    encode_literal_header(b"content-type", b"application/grpc"),
                )
            )
        stream, self._stream = self._stream, self._stream + 2
        self._body = b""
        self._waiting = asyncio.get_running_loop().create_future()
        message = b"\x00" + struct.pack(">I", len(request)) + request
        assert self._transport is not None
        self._transport.write(
            encode_frame(HEADERS, END_HEADERS, stream, head) + encode_frame(DATA, END_STREAM, stream, message)
        )
        return await self._waiting

    def data_received(self, data: bytes) -> None:
        """Reassemble and handle frames."""
        buffer = self._buffer
        buffer += data
        while len(buffer) >= 9:
            size = int.from_bytes(buffer[:3])
            if len(buffer) < 9 + size:
                return
            kind, flags = buffer[3], buffer[4]
            payload = bytes(buffer[9 : 9 + size])
            del buffer[: 9 + size]
            self._handle_frame(kind, flags, payload)

    def _handle_frame(self, kind: int, flags: int, payload: bytes) -> None:
        assert self._transport is not None
        if kind in {SETTINGS, PING} and not flags & ACK:
            self._transport.write(encode_frame(kind, ACK, 0, payload if kind == PING else b""))
        elif kind == DATA:
            self._body += payload
        elif kind == GOAWAY or (kind in {HEADERS, RST_STREAM} and (flags & END_STREAM or kind == RST_STREAM)):
            self._finish_call(payload)

    def _finish_call(self, trailers: bytes) -> None:
        if self._waiting is not None and not self._waiting.done():
            if self._body:  # an error response has no body
                self._waiting.set_result(self._body[5:])
            else:
                self._waiting.set_exception(RigError(f"etcd rejected the request: {trailers!r}"))

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the pending call, if any."""
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_exception(RigError(f"etcd closed the connection: {exc}"))

    def close(self) -> None:
        """Abort the connection."""
        if self._transport is not None:
            self._transport.abort()
