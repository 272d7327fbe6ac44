"""Marks with which a watch detects that a restored store has reused its revision.

A response marks the revisions at which it begins and ends. Two marks of one revision must agree.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.cluster.wire.frames import KeyValue, Reply
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError


class HistoryMark(msgspec.Struct, frozen=True):
    """The content of the store at `revision`, and the last change to any key up to there."""

    revision: int
    changed: int  # the revision of that change; only an upper bound without `checksum`
    checksum: int | None = None  # null if the member no longer retains the change
    state: int | None = None  # a checksum of all keys and values; null from 0.6.0

    def contradicts(self, other: HistoryMark) -> bool:
        """Return whether two marks cannot come from the same history."""
        if self.revision != other.revision:
            return False
        if None not in {self.state, other.state}:
            return self.state != other.state
        if self.changed != other.changed:
            return (self if self.changed > other.changed else other).checksum is not None
        return None not in {self.checksum, other.checksum} and self.checksum != other.checksum


_decode: Final = msgspec.msgpack.Decoder(tuple[HistoryMark, ...]).decode


def with_marks(reply: Reply, marks: Sequence[HistoryMark]) -> Reply:
    """Add marks to a response to `Follow`. They use `found`, since PBFT authenticates all fields."""
    return msgspec.structs.replace(reply, found=(KeyValue(b"", msgspec.msgpack.encode(marks), 0),))


def marks_of(reply: Reply) -> tuple[HistoryMark, ...]:
    """Return the marks of a response. Raises `RemoteProtocolError`."""
    try:
        return _decode(reply.found[0].value) if reply.found else ()
    except DECODE_ERRORS as error:
        raise RemoteProtocolError(f"cannot decode the history marks: {error}") from error
