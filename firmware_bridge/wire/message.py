"""Messages of the Simple Management Protocol (SMP, "mcumgr"): an 8-byte header followed by a CBOR map."""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Final, NamedTuple

from firmware_bridge.wire.cbor import CborError, Value, decode, encode
from gateway.core.errors import RemoteProtocolError

HEADER: Final = struct.Struct(">BBHHBB")  # version and operation, flags, length, group, number, command
READ: Final = 0
WRITE: Final = 2
RESPONSE: Final = 1  # added to the request's operation to mark a response
_OPERATION: Final = 0x07
_VERSION_SHIFT: Final = 3
_VERSIONS: Final = 0x18
NEWEST_VERSION: Final = 1  # wire value for SMP 2, which has more detailed errors; 0 is the original protocol


class Message(NamedTuple):
    """One SMP request or response."""

    operation: int
    group: int
    command: int
    number: int  # sequence number, 0 to 255; a response has that of its request
    body: Mapping[str, Value]


def write_message(message: Message, *, version: int) -> bytes:
    """Encode a message as it is sent over UDP."""
    body = encode(message.body)
    first = version << _VERSION_SHIFT | message.operation
    return HEADER.pack(first, 0, len(body), message.group, message.number, message.command) + body


def read_message(data: bytes) -> Message:
    """Parse an SMP message. Raises `RemoteProtocolError`."""
    if len(data) < HEADER.size:
        raise RemoteProtocolError(f"a message of {len(data)} bytes, expected at least {HEADER.size}")
    first, _flags, size, group, number, command = HEADER.unpack_from(data)
    if first & ~(_OPERATION | _VERSIONS) or first & _OPERATION > WRITE + RESPONSE:
        raise RemoteProtocolError(f"a message that starts with {first:02X}, expected an SMP header")
    if len(data) - HEADER.size != size:
        actual = f"{len(data) - HEADER.size} bytes after the header"
        raise RemoteProtocolError(f"{actual}, expected {size} as declared")
    try:
        body = decode(data[HEADER.size :]) if size else {}
    except CborError as error:
        raise RemoteProtocolError(f"a response that cannot be decoded: {error}") from error
    if not isinstance(body, Mapping):
        raise RemoteProtocolError("a response that is not a map")
    return Message(first & _OPERATION, group, command, number, body)
