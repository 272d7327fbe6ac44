"""Executes clients' read and watch queries against the store."""

from __future__ import annotations

import zlib
from typing import Final

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.changes import Change, Follow, Item
from gateway.cluster.wire.commands import Outcome
from gateway.cluster.wire.frames import KeyValue, RangeRequest
from gateway.cluster.wire.history import HistoryMark

RESULT_KEYS_MAX: Final = 1000  # keys per response
RESULT_BYTES_MAX: Final = 4 << 20  # approximate bytes per response; the last entry may exceed it
_MARKED_BYTES: Final = 4096  # from each end of a value; part of the protocol
_CHANGE_BYTES: Final = 32  # approximate overhead per change, in addition to key and value


def look_up(
    store: Store, query: RangeRequest, *, is_brief: bool = False
) -> tuple[tuple[KeyValue, ...], bool]:
    """Return the matching entries, and whether the result is complete.

    `is_brief` omits the fields that older releases lack, for responses that must be identical on all members.
    """
    make_entry = _brief_entry if is_brief else _full_entry
    if not query.end:
        item = store.get(query.first)
        return (() if item is None else (make_entry(query.first, item),)), True
    limit = max(0, min(query.limit, RESULT_KEYS_MAX))
    items = store.range(query.first, query.end, limit=limit + 1)
    entries: list[KeyValue] = []
    size = 0
    for key, item in items[:limit]:
        if size > RESULT_BYTES_MAX:
            break
        entries.append(make_entry(key, item))
        size += len(key) + len(item.value)
    return tuple(entries), len(entries) == len(items)


def _full_entry(key: bytes, item: Item) -> KeyValue:
    return KeyValue(key, item.value, item.changed, item.created, item.lease)


def _brief_entry(key: bytes, item: Item) -> KeyValue:
    return KeyValue(key, item.value, item.changed)


def read_changes(store: Store, follow: Follow) -> tuple[Outcome, tuple[Change, ...]]:
    """Return the changes that a watch has missed, with an outcome that has the revision up to which they are
    complete.

    If the requested revision is compacted, the outcome has an error and the oldest available revision.
    """
    changes = store.changes_after(follow.after)
    if changes is None:
        error = f"revision {follow.after + 1} is no longer available: the oldest revision is {store.oldest}"
        return Outcome(store.oldest, is_done=False, error=error), ()
    changes = [change for change in changes if follow.concerns(change.key)][max(0, follow.begun) :]
    size = 0
    for count, change in enumerate(changes):
        if size > RESULT_BYTES_MAX:
            upto = max(follow.after, change.revision - 1)  # the response may include part of that revision
            return Outcome(upto, is_done=False, count=count), tuple(changes[:count])
        size += _CHANGE_BYTES + len(change.key) + (0 if change.item is None else len(change.item.value))
    return Outcome(store.revision, count=len(changes)), tuple(changes)


def history_marks(store: Store, after: int, upto: int) -> tuple[HistoryMark, ...]:
    """Return the marks for a watch that advances from `after` to `upto`, if the store covers `after`."""
    if not store.oldest - 1 <= after <= upto <= store.revision:
        return ()
    return tuple(_mark(store, revision) for revision in sorted({after, upto}))


def _mark(store: Store, revision: int) -> HistoryMark:
    change, state = store.last_change(revision), store.checksum_at(revision)
    if change is None:
        return HistoryMark(revision, store.oldest - 1, state=state)
    checksum = zlib.crc32(change.key)
    if change.item is not None:
        value = change.item.value
        sample = b"%d %b%b" % (len(value), value[:_MARKED_BYTES], value[-_MARKED_BYTES:])
        checksum = zlib.crc32(sample, checksum)
    return HistoryMark(revision, change.revision, checksum, state)
