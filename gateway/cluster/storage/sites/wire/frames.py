"""Frames between two sites: messages in slices, so that an urgent one passes a large one.

A frame is a head of 9 bytes (size of what follows, number of the message, kind) and a slice of that message.
"""

from __future__ import annotations

import enum
import struct
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.core.errors import RemoteProtocolError

VERSION: Final = 1
SLICE_BYTES_MAX: Final = 16_384
# Limit (Sites): One request or response between two sites.
# Beyond: The connection is closed and opened again.
MESSAGE_BYTES_MAX: Final = (4 << 20) + 1024  # a request of the largest size, with its name
# Limit (Sites): Incomplete messages on one connection.
# Beyond: The connection is closed and opened again.
OPEN_MAX: Final = 1024  # messages of which the end is missing
_HEAD: Final = struct.Struct(">IIB")
_LAST: Final = 0x80  # of the kind: the message ends with this slice
_URGENCY: Final = 4  # bits that the kind has below it


class Kind(enum.IntEnum):
    """What a message is."""

    HELLO = 0
    QUESTION = 1
    ANSWER = 2
    REFUSAL = 3  # nothing has happened; a text says why
    UNKNOWN = 4  # nobody knows whether it has happened
    GIVE_UP = 5  # nobody waits for that answer any more
    BEAT = 6


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The first message of both ends."""

    version: int
    site: str
    to: str  # the site that is meant
    line: str  # as the end that connects calls it
    refusal: str = ""  # why this connection serves nobody


class Beat(msgspec.Struct, frozen=True, array_like=True):
    """Every now and then from both ends: whether the line lives, how fast it is, what time it is there."""

    sent_ns: int  # by the running clock of the sender
    wall_ns: int
    received_bytes: int  # so far, on this connection
    echo_ns: int = 0  # `sent_ns` of the newest beat of the other end, 0: none yet
    held_ns: int = 0  # since that one arrived


class Slice(msgspec.Struct, frozen=True, gc=False):
    """A piece of a message."""

    kind: Kind
    urgency: int  # of what it belongs to
    number: int
    data: bytes
    is_last: bool


def frame_of(one: Slice) -> bytes:
    """As it goes over the line."""
    kind = one.kind | one.urgency << _URGENCY | (_LAST if one.is_last else 0)
    return _HEAD.pack(len(one.data), one.number, kind) + one.data


class SliceReader:
    """Bytes in, slices out. Raises `RemoteProtocolError`."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def receive(self, data: bytes) -> Iterator[Slice]:
        """What became whole with these bytes."""
        buffer = self._buffer
        buffer += data
        begin = 0
        try:
            while len(buffer) - begin >= _HEAD.size:
                size, number, kind = _HEAD.unpack_from(buffer, begin)
                if size > SLICE_BYTES_MAX:
                    raise RemoteProtocolError(
                        f"found a slice of {size} bytes, expected at most {SLICE_BYTES_MAX}"
                    )
                end = begin + _HEAD.size + size
                if len(buffer) < end:
                    return
                whole = bytes(buffer[begin + _HEAD.size : end])
                begin = end
                try:
                    what = Kind(kind & (1 << _URGENCY) - 1)
                except ValueError:
                    raise RemoteProtocolError(f"found a message of kind {kind}, expected 0 to 6") from None
                yield Slice(what, kind >> _URGENCY & 0b111, number, whole, is_last=bool(kind & _LAST))
        finally:
            del buffer[:begin]


class Joiner:
    """Slices in, whole messages out. Raises `RemoteProtocolError`."""

    def __init__(self) -> None:
        self._open: dict[tuple[Kind, int], bytearray] = {}

    def take(self, one: Slice) -> bytes | None:
        """The whole message with its last slice."""
        key = (one.kind, one.number)
        if one.is_last and key not in self._open:
            return one.data
        whole = self._open.setdefault(key, bytearray())
        whole += one.data
        if len(whole) > MESSAGE_BYTES_MAX:
            raise RemoteProtocolError(f"found a message above {MESSAGE_BYTES_MAX} bytes, expected no more")
        if len(self._open) > OPEN_MAX:
            raise RemoteProtocolError(f"found more than {OPEN_MAX} messages at once, expected no more")
        return bytes(self._open.pop(key)) if one.is_last else None

    def forget(self, kind: Kind, number: int) -> None:
        """Its end will not come."""
        self._open.pop((kind, number), None)
