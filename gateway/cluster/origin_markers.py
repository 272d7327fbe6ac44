"""Markers that give each write to a shared key its origin before the value is stored.

A process stores a marker with a new random name ahead of its first write. A write belongs to the last marker
before its revision. So a backup holds the identity of each of its values, and because a restore restarts the
processes, no later write shares an origin with a lost one.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.storage.sites.changes.records import RECORDS, SHARED, Content, decode_record, digest_of
from gateway.cluster.storage.sites.ports import AGENT, SITES
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Delete, Operation, Put, Transaction, operation_error

MARKERS: Final = SITES + b"origins/1/"  # format version 1; followed by the marker's name
OVERWRITTEN: Final = SITES + b"overwritten/1/"  # format version 1; followed by a key's hash and a revision
# as the value of `SHARED`: no rule is known to have shared the keys that were deleted since
IN_DOUBT: Final = msgspec.msgpack.encode([("", (), "")])
_DETAILS: Final = b"\x00details/"

ReadRange: TypeAlias = Callable[[bytes, bytes], Iterable[tuple[bytes, Item]]]


class Marker(msgspec.Struct, frozen=True, array_like=True):
    """The start of an origin."""

    since_ms: int
    revision: int = 0  # 0 means the revision that created the marker; older agents stored their term


class Overwritten(msgspec.Struct, frozen=True, array_like=True):
    """A write of an earlier origin that was overwritten before an agent had recorded it."""

    key: bytes
    content: Content
    revision: int
    record_revision: int  # it applies only while the key's record has this revision


def marker_operation(name: str, now_ms: int) -> Put:
    """Return the operation that starts an origin. No other marker may have had this name."""
    return Put(MARKERS + name.encode(), msgspec.msgpack.encode(Marker(now_ms)))


def overwritten_prefix(key: bytes) -> bytes:
    """Return the prefix under which the overwritten writes of a key are stored, oldest first."""
    return OVERWRITTEN + hashlib.blake2b(key, digest_size=16).hexdigest().encode()


def _origin_start(read: Callable[[bytes], Item | None], read_range: ReadRange) -> int:
    """Return the revision of the newest marker. That of an agent of 0.6.0 applies from its election."""
    agent = read(AGENT)
    markers = read_range(MARKERS, end_of(MARKERS))
    return max([agent.changed if agent else 0, *[item.created for _, item in markers]])


class WriterOrigin:
    """The origin of one process's writes to one store."""

    def __init__(self, name: str) -> None:
        self._name: Final = name
        self._key: Final = MARKERS + name.encode()
        self._revision = 0  # of the marker, once it is stored

    def prepare(
        self, keys: Iterable[bytes], read: Callable[[bytes], Item | None], read_range: ReadRange, now_ms: int
    ) -> list[Put]:
        """Return the operations that must precede a write to these shared keys. Usually there are none.

        A copy that lacks the marker may also lack older writes, so call this again once it has caught up.
        """
        if not self._revision and (marker := read(self._key)) is not None:
            self._revision = marker.created
        operations = [] if self._revision else [marker_operation(self._name, now_ms)]
        for key in keys:
            item = read(key)
            if item is None or (self._revision and _origin_start(read, read_range) < item.changed):
                continue
            details, record = read(_DETAILS + key), read(RECORDS + key)
            content = Content(
                item.value, details.value if details and details.changed == item.changed else b""
            )
            if record is None or decode_record(record.value).digest != digest_of(content):
                write = Overwritten(key, content, item.changed, record.changed if record else 0)
                put = Put(overwritten_prefix(key) + b"%016x" % item.changed, msgspec.msgpack.encode(write))
                if not operation_error(put):  # without it, a restore may list the two writes as a conflict
                    operations.append(put)
        return operations


def doubt_operations(operation: Operation, read: Callable[[bytes], Item | None]) -> list[Put]:
    """Return what must precede a write through a member without `sites`, which may have left the others."""
    shared = read(SHARED)
    if shared is None or shared.value in {IN_DOUBT, msgspec.msgpack.encode(())} or read(AGENT):
        return []
    steps = (*operation.then, *operation.otherwise) if isinstance(operation, Transaction) else (operation,)
    is_shared = any(
        isinstance(step, Delete) and (step.end > b"\x01" or read(RECORDS + step.key)) for step in steps
    )
    return [Put(SHARED, IN_DOUBT)] * is_shared
