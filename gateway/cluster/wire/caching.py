"""The requests with which a cache follows, reads and writes its keys in pieces of a size that it chooses.

A member supports them if its `Welcome` says so. The result is the only value in the reply's `found`.
"""

from __future__ import annotations

import hashlib
from typing import Final, TypeAlias

import msgspec

KEYS_END: Final = b"\xff" * 1025  # sorts after every key
PIECE_BYTES_MAX: Final = 1 << 20
COMPARED_KEYS_MAX: Final = 1000  # per request


class Fingerprint(msgspec.Struct, frozen=True, array_like=True):
    """The digest of a cached value, and a revision at which the key had it."""

    key: bytes
    digest: bytes
    revision: int


class Sync(msgspec.Struct, frozen=True, array_like=True, tag=80):
    """A request for the subscribed keys that differ from the cache. It waits if there is nothing to do."""

    subscription: bytes  # chosen at random by the cache
    position: bytes  # from the last response; empty to start the subscription
    bytes_max: int
    pinned: tuple[bytes, ...] = ()  # the subscribed prefixes; only at the start
    added: tuple[Fingerprint, ...] = ()  # keys to compare and subscribe to
    dropped: tuple[bytes, ...] = ()
    span: tuple[bytes, bytes] | None = None  # a range in which the cache has no keys other than `added`


class CurrentValue(msgspec.Struct, frozen=True, array_like=True):
    """A key's value, or None if the key does not exist."""

    key: bytes
    value: bytes | None
    revision: int


class ProgramsStore(msgspec.Struct, frozen=True, array_like=True):
    """An external engine that programs use instead of the embedded store."""

    engine: str  # as it is written in messages
    has_old_copy: bool = False  # the embedded store still has keys that programs wrote
    has_moved: bool = False  # `gateway cluster move` has locked the embedded store's keys
    is_copying: bool = False  # that move is not complete


class Synced(msgspec.Struct, frozen=True, array_like=True):
    """The response to `Sync`. An empty `position` means that the request's is not on this store's history."""

    position: bytes
    revision: int = 0
    values: tuple[CurrentValue, ...] = ()
    large: tuple[bytes, ...] = ()  # changed keys whose values exceed one piece
    compared_to: bytes = b""  # the request's `span` was compared up to this key (exclusive)
    is_complete: bool = False  # no other subscribed key differs
    waited_ns: int = 0  # the store was read at least this long after the request was sent
    programs: ProgramsStore | None = None
    # `PausedRules.sites`, with the evicted copies under an empty name; None from 0.6.0
    paused: dict[str, tuple[tuple[str, bool], ...]] | None = None


class ReadPiece(msgspec.Struct, frozen=True, array_like=True, tag=81):
    """A request for a piece of the encoded result of a `RangeRequest`. `digest` and `offset` resume one."""

    first: bytes
    end: bytes
    bytes_max: int
    digest: bytes = b""
    offset: int = 0


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """The response to `ReadPiece`. `revision` is set if the store was read for this request."""

    digest: bytes
    size: int
    offset: int
    data: bytes
    revision: int | None


class WritePiece(msgspec.Struct, frozen=True, array_like=True, tag=82):
    """A piece of a value, which is ignored unless `offset` is the number of bytes that the member has.

    The result is that number afterwards.
    """

    digest: bytes
    offset: int
    data: bytes


class PutUploaded(msgspec.Struct, frozen=True, array_like=True, tag=83):
    """A `Put` of the value that was sent with `WritePiece`. It is answered like a `Put`."""

    key: bytes
    digest: bytes


CacheRequest: TypeAlias = Sync | ReadPiece | WritePiece | PutUploaded


def digest_of(value: bytes | None) -> bytes:
    """Return the digest of a value, which is empty for a missing key."""
    return b"" if value is None else hashlib.sha256(value).digest()[:12]
