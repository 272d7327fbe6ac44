"""The replicated key-value store: the same entries give the same state on every member.

It has no I/O and no clock.

Keys are ordered, and each records the store's revision, which every change increases by one. Leases end
through a log entry, never by a clock. Sessions cache their results, so that a retried request is not executed
twice.
"""

from __future__ import annotations

import hashlib
import zlib
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Final

import msgspec

from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END, Guards, locked_message
from gateway.cluster.keyvalue.item_map import InsertionOrderItems, ItemMap
from gateway.cluster.keyvalue.rejections import PRECONDITION_CHANGED, UNKNOWN_LEASE, UNKNOWN_SESSION
from gateway.cluster.wire.changes import Change, Item
from gateway.cluster.wire.commands import (
    Check,
    Close,
    Delete,
    Grant,
    Open,
    Operation,
    Outcome,
    Put,
    Renew,
    Request,
    Revoke,
    Skip,
    Transaction,
)
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.item_maps import read_items

# Limit (Cluster): Client sessions.
# Beyond: The session that has been idle longest ends, and its retries are rejected.
SESSIONS_MAX: Final = 10_000  # beyond this, the session idle longest is evicted and its retries are rejected
CACHED_RESULTS_MAX: Final = 1024  # cached results per session that the client has not acknowledged
# Limit (Cluster): Changes that are kept for watches from a past revision.
# Beyond: A watch from an older revision is rejected.
CHANGES_MAX: Final = 10_000  # changes retained for watches from a past revision
CHANGES_BYTES_MAX: Final = 8 << 20  # size of their values; the newest revision may exceed either limit
RESTORE_SKIP: Final = 10**9  # a restore skips at least this many revisions; `BASE_STEP` allows hundreds
_CRC_MASK: Final = 0xFFFF_FFFF
_NO_ITEMS: Final = msgspec.Raw(b"\x80")
_STATE_HEADER: Final = b"\x95"  # an array with the five fields of `State`


class Lease(msgspec.Struct, array_like=True):
    """A lease: its TTL, its renewal count and the keys that are deleted with it."""

    ttl_ms: int
    renewals: int = 0
    # a dict, because a set has no deterministic order
    keys: dict[bytes, bool] = msgspec.field(default_factory=dict)
    until_ms: int = 0  # expiry in the members' agreed time; used only with PBFT


class Session(msgspec.Struct, array_like=True):
    """A client session, with the cached results of requests that the client may retry."""

    heard: int = 0  # log index of its last request
    settled: int = 0
    answers: dict[int, Outcome] = msgspec.field(default_factory=dict)


class State(msgspec.Struct, array_like=True):
    """The store's complete state, as it is stored in a snapshot."""

    applied: int = 0  # index of the last applied entry; saved with the state, so that none is applied twice
    revision: int = 0
    items: msgspec.Raw = _NO_ITEMS  # a map from keys to `Item`s; `Store` decodes it in batches
    leases: dict[int, Lease] = msgspec.field(default_factory=dict)
    sessions: dict[int, Session] = msgspec.field(default_factory=dict)


class Store:
    """The store's state machine. Apply entries in log order, and read between them."""

    def __init__(self, state: State | None = None, *, keeps_insertion_order: bool = False) -> None:
        """With `keeps_insertion_order`, the store uses `InsertionOrderItems`.

        Raises one of `DECODE_ERRORS`.
        """
        self._state: Final = state or State()
        self._items: Final = InsertionOrderItems() if keeps_insertion_order else ItemMap()
        self._files: Final[dict[bytes, FileReference]] = {}
        self.size_bytes = 0  # total size of all keys and values
        self._checksum = 0  # the sum of `_checksum_of` over all keys
        read_items(memoryview(self._state.items), 0, self._load)
        self._state.items = _NO_ITEMS  # release the buffer, which references the whole snapshot
        self._guards: Final = Guards(key for key, _ in self._items.range(GUARDS, GUARDS_END))
        self._changes: deque[Change] = deque()
        self._changes_bytes = 0
        self._changes_after = self._state.revision  # changes up to this revision are no longer retained
        self._checksums: Final = {self._changes_after: self._checksum}  # and at each retained revision
        self.has_unsaved_skip = False  # set by each `Skip`; the member clears it with its next snapshot

    def _load(self, items: dict[bytes, Item]) -> None:
        self._items.extend(items)
        for key, item in items.items():
            self.size_bytes += len(key) + len(item.value)
            self._checksum += _checksum_of(key, item)
            if (file := FileReference.of(item.value)) is not None:
                self._files[key] = file

    @property
    def applied_index(self) -> int:
        """The index of the last applied entry."""
        return self._state.applied

    @property
    def revision(self) -> int:
        """The store's current revision."""
        return self._state.revision

    @property
    def last_change_revision(self) -> int:
        """The newest revision at which a key changed.

        It can be below `revision`, which also counts leases and sessions.
        """
        return self._changes[-1].revision if self._changes else self._changes_after

    def __len__(self) -> int:
        return len(self._items)

    # Reading

    def get(self, key: bytes) -> Item | None:
        """Return the item of a key, or None."""
        return self._items.get(key)

    def range(self, first: bytes, end: bytes, *, limit: int) -> list[tuple[bytes, Item]]:
        """Return up to `limit` entries from `first` to `end` (exclusive; empty for no end), in order."""
        return list(islice(self._items.range(first, end), limit))

    @property
    def is_guarded(self) -> bool:
        """Whether any key has a guard."""
        return bool(self._guards)

    @property
    def files(self) -> Mapping[bytes, FileReference]:
        """The references of all stored files, by key."""
        return self._files

    @property
    def oldest(self) -> int:
        """The oldest revision from which all changes are still retained."""
        return self._changes_after + 1

    def changes_after(self, revision: int) -> list[Change] | None:
        """Return all changes after a revision, in order, or None if they are no longer retained."""
        if revision < self._changes_after:
            return None
        changes: list[Change] = []
        for change in reversed(self._changes):
            if change.revision <= revision:
                break
            changes.append(change)
        return changes[::-1]

    def last_change(self, upto: int) -> Change | None:
        """Return the last retained change up to a revision, or None."""
        return next((change for change in reversed(self._changes) if change.revision <= upto), None)

    def checksum_at(self, revision: int) -> int:
        """Return a checksum of all keys and values at a revision, which must be `oldest` - 1 or later."""
        change = self.last_change(revision)
        return self._checksums[self._changes_after if change is None else change.revision] & _CRC_MASK

    def leases(self) -> dict[int, Lease]:
        """Return all leases by ID. The leader monitors their expiry."""
        return self._state.leases

    def revoke_error(self, lease: int) -> str:
        """Return the error with which a guard would reject revoking a lease, or an empty string."""
        keys = self._state.leases[lease].keys if self._guards else ()
        violation = self._guards.first_violation([Delete(key) for key in sorted(keys)], ())
        guard = None if violation is None else self._items.get(violation[1])
        return "" if violation is None or guard is None else locked_message(violation[0], guard.value)

    # Changing

    def skip(self, index: int) -> None:
        """Mark an entry as applied without changing the store."""
        self._state.applied = index

    def apply(self, index: int, request: Request) -> Outcome:
        """Apply the next log entry and return its outcome. A rejected request changes nothing."""
        state = self._state
        state.applied = index
        if not request.session:
            return self._execute(request.operation)
        session = state.sessions.get(request.session)
        if session is None:
            return Outcome(state.revision, is_done=False, error=UNKNOWN_SESSION)
        session.heard = index
        self._discard_acknowledged(session, request.settled)
        cached = session.answers.get(request.serial)
        if cached is not None:
            return cached
        if request.serial <= session.settled:
            return Outcome(
                state.revision,
                is_done=False,
                error="duplicate request: its response was already acknowledged",
            )
        if len(session.answers) >= CACHED_RESULTS_MAX:
            return Outcome(
                state.revision,
                is_done=False,
                error=f"too many unacknowledged responses in this session: the limit is {CACHED_RESULTS_MAX}",
            )
        outcome = self._execute(request.operation)
        session.answers[request.serial] = outcome
        return outcome

    def _discard_acknowledged(self, session: Session, upto: int) -> None:
        if upto > session.settled:
            session.settled = upto
            for serial in [serial for serial in session.answers if serial <= upto]:
                del session.answers[serial]

    def _execute(self, operation: Operation | Skip) -> Outcome:
        state = self._state
        if isinstance(operation, Put | Delete):
            return self._change((operation,), is_done=True)
        if isinstance(operation, Transaction):
            is_done = all(map(self._holds, operation.checks))
            needs = operation.then_needs if is_done else operation.otherwise_needs
            if not all(map(self._holds, needs)):
                return Outcome(state.revision, is_done=False, error=PRECONDITION_CHANGED)
            operations, passed_checks = (
                (operation.then, operation.checks + needs) if is_done else (operation.otherwise, needs)
            )
            return self._change(operations, is_done=is_done, checks=passed_checks)
        if isinstance(operation, Grant | Open):
            state.revision += 1
            if isinstance(operation, Grant):
                state.leases[state.revision] = Lease(operation.ttl_ms)
            else:
                state.sessions[state.revision] = Session(state.applied)
                if len(state.sessions) > SESSIONS_MAX:
                    del state.sessions[min(state.sessions, key=lambda session: state.sessions[session].heard)]
            return Outcome(state.revision)
        if isinstance(operation, Close):
            is_there = state.sessions.pop(operation.session, None) is not None
            return Outcome(state.revision, is_done=is_there)
        return self._on_skip(operation) if isinstance(operation, Skip) else self._on_lease(operation)

    def _on_skip(self, skip: Skip) -> Outcome:
        state, self.has_unsaved_skip = self._state, True
        if state.revision < skip.below:
            state.revision += RESTORE_SKIP + skip.extra % RESTORE_SKIP
            self._changes.clear()  # a watch from a skipped revision must fail
            self._changes_bytes, self._changes_after = 0, state.revision
            self._checksums.clear()
            self._checksums[state.revision] = self._checksum
        return Outcome(state.revision)

    def _on_lease(self, operation: Renew | Revoke) -> Outcome:
        state = self._state
        lease = state.leases.get(operation.lease)
        if lease is None:
            return Outcome(state.revision, is_done=False, error=f"{UNKNOWN_LEASE} {operation.lease}")
        if isinstance(operation, Renew):
            lease.renewals += 1
            return Outcome(state.revision)
        if operation.renewals is not None and operation.renewals != lease.renewals:
            return Outcome(state.revision, is_done=False, error="renewed meanwhile")
        outcome = self._change(tuple(Delete(key) for key in sorted(lease.keys)), is_done=True)
        if not outcome.error:  # otherwise the leader retries once no key is locked
            del state.leases[operation.lease]
        return outcome

    def _holds(self, check: Check) -> bool:
        item = self._items.get(check.key)
        if check.revision is not None and check.revision != (0 if item is None else item.changed):
            return False
        return check.value is None or (item is not None and item.value == check.value)

    def _change(
        self, operations: Iterable[Put | Delete], *, is_done: bool, checks: Iterable[Check] = ()
    ) -> Outcome:
        """Apply all operations atomically at one revision. `checks` are the checks that passed."""
        state = self._state
        operations = tuple(operations)
        if self._guards and (violation := self._guards.first_violation(operations, checks)):
            guard = self._items.get(violation[1])
            assert guard is not None
            error = locked_message(violation[0], guard.value)
            return Outcome(state.revision, is_done=False, error=error)
        for operation in operations:
            if isinstance(operation, Put) and operation.lease and operation.lease not in state.leases:
                return Outcome(state.revision, is_done=False, error=f"{UNKNOWN_LEASE} {operation.lease}")
        count = 0
        revision = state.revision + 1
        for operation in operations:
            if isinstance(operation, Put):
                self._put(operation, revision)
                count += 1
            else:
                keys = (
                    [key for key, _ in self._items.range(operation.key, operation.end)]
                    if operation.end
                    else [operation.key]
                )
                count += sum(self._remove(key, revision) for key in keys)
        if count:
            state.revision = revision
        return Outcome(state.revision, is_done=is_done, count=count)

    def _put(self, put: Put, revision: int) -> None:
        key, value = put.key, put.value
        before = self._items.get(key)
        if before is not None:
            self._release(key, before)
        elif key.startswith(GUARDS):
            self._guards.add(key)
        if put.lease:
            self._state.leases[put.lease].keys[key] = True
        if (file := FileReference.of(value)) is not None:
            self._files[key] = file
        self.size_bytes += len(key) + len(value)
        item = Item(value, revision if before is None else before.created, revision, put.lease)
        self._items.put(key, item)
        self._checksum += _checksum_of(key, item)
        self._record_change(Change(revision, key, item))

    def _remove(self, key: bytes, revision: int) -> bool:
        item = self._items.remove(key)
        if item is None:
            return False
        if key.startswith(GUARDS):
            self._guards.remove(key)
        self._release(key, item)
        self._record_change(Change(revision, key, None))
        return True

    def _release(self, key: bytes, item: Item) -> None:
        """Account for an item that is replaced or removed."""
        self.size_bytes -= len(key) + len(item.value)
        self._checksum -= _checksum_of(key, item)
        self._files.pop(key, None)
        if item.lease:
            self._state.leases[item.lease].keys.pop(key, None)

    def _record_change(self, change: Change) -> None:
        changes = self._changes
        changes.append(change)
        self._checksums[change.revision] = self._checksum
        self._changes_bytes += _size_of(change)
        while len(changes) > CHANGES_MAX or self._changes_bytes > CHANGES_BYTES_MAX:
            if changes[0].revision == change.revision:
                break  # a revision is retained completely or not at all
            oldest = changes.popleft()
            self._changes_bytes -= _size_of(oldest)
            if oldest.revision != self._changes_after:
                del self._checksums[self._changes_after]
            self._changes_after = oldest.revision

    # Snapshots

    def encode(self) -> bytes:
        """Encode the whole store. Members that applied the same entries produce the same bytes."""
        return b"".join(self.encode_chunks())

    def encode_chunks(self) -> Iterator[bytes]:
        """Return `encode()` in chunks, without copying the keys. Another thread may consume them later."""
        state = self._state
        head = _STATE_HEADER + _ENCODER.encode(state.applied) + _ENCODER.encode(state.revision)
        tail = _ENCODER.encode(state.leases) + _ENCODER.encode(state.sessions)
        return chain((head,), self._items.encode(), (tail,))

    @classmethod
    def decode(cls, data: bytes | memoryview, *, keeps_insertion_order: bool = False) -> Store:
        """Decode a store, which takes seconds if it is large. Raises one of `DECODE_ERRORS`."""
        return cls(_STATE.decode(data), keeps_insertion_order=keeps_insertion_order)

    def digest(self) -> str:
        """Return the SHA-256 of the store. It is the same on all members with the same `applied`."""
        return hashlib.sha256(self.encode()).hexdigest()


def skip_revisions(encoded: bytes, count: int) -> bytes:
    """Return an encoded store with a higher revision. Raises one of `DECODE_ERRORS`."""
    state = _STATE.decode(encoded)
    state.revision += count
    return _ENCODER.encode(state)


def _checksum_of(key: bytes, item: Item) -> int:
    """Return an item's share of the store's checksum. Members compare it, so it is part of the protocol."""
    return zlib.crc32(item.value, zlib.crc32(key, item.changed & _CRC_MASK))


def _size_of(change: Change) -> int:
    return 0 if change.item is None else len(change.item.value)


_ENCODER: Final = msgspec.msgpack.Encoder()
_STATE: Final = msgspec.msgpack.Decoder(State)
