"""The store's items and changes, and the request with which a client watches for changes."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.wire.commands import KEY_BYTES_MAX

_LAST: Final = b"\xff" * (KEY_BYTES_MAX + 1)  # sorts after every key


class Item(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The value of a key, with its revisions and its lease."""

    value: bytes
    created: int  # revision at which the key was created
    changed: int  # revision of the last change
    lease: int = 0


class Change(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A change to one key at one revision. An `item` of None means that the key was deleted."""

    revision: int
    key: bytes
    item: Item | None


class Follow(msgspec.Struct, frozen=True, array_like=True, tag=66):
    """A long-polling request for the changes after a revision. The keys are selected as in `RangeRequest`.

    `begun` is the number of changes of the next revision already received, if it was too large for one
    response.
    """

    first: bytes
    end: bytes
    after: int
    begun: int = 0

    def concerns(self, key: bytes) -> bool:
        """Return whether a key is in the requested range."""
        return self.first <= key < self.end if self.end else key == self.first


def prefix_start(prefix: bytes) -> bytes:
    """Return the start of the range of user keys with a prefix.

    Keys that start with a zero byte are internal.
    """
    return prefix or b"\x01"


def end_of(prefix: bytes) -> bytes:
    """Return the exclusive end of the range of keys with a prefix. An empty prefix covers all keys."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes((head[-1] + 1,)) if head else _LAST
