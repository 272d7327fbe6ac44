"""The replicated key-value store: the same entries give the same state on every member. No I/O, no clock.

Keys have an order, and a revision each: the store's, which every change raises by one. Leases end by an
entry of the log, never by a clock; sessions remember their answers, so that what is asked again is not done
again.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Final

import msgspec

from gateway.cluster.guards import GUARDS, GUARDS_END, Guards, refusal
from gateway.cluster.item_map import InsertionOrderItems, ItemMap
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
    Transaction,
)
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.item_maps import read_items

# Limit (Cluster): Client sessions.
# Beyond: The longest idle one ends, and its retries are refused.
SESSIONS_MAX: Final = 10_000  # the one silent longest is forgotten; what it repeats then is refused
ANSWERS_MAX: Final = 1024  # of one session that the client has not settled
# Limit (Cluster): Changes that are kept for watches from a past revision.
# Beyond: A watch from an older revision is refused.
CHANGES_MAX: Final = 10_000  # remembered for those who watch from a revision …
CHANGES_BYTES_MAX: Final = 8 << 20  # … with values of so many bytes: the last revision may go above either
_NO_ITEMS: Final = msgspec.Raw(b"\x80")
_STATE_HEADER: Final = b"\x95"  # an array with the five fields of `State`


class Lease(msgspec.Struct, array_like=True):
    """Keys that go with it, and how often it was renewed."""

    ttl_ms: int
    renewals: int = 0
    keys: dict[bytes, bool] = msgspec.field(default_factory=dict)  # a set would have no order to rely on
    until_ms: int = 0  # where members agree on the time, as those do that do not trust each other


class Session(msgspec.Struct, array_like=True):
    """Answers that a client may ask for again."""

    heard: int = 0  # index of its last request
    settled: int = 0
    answers: dict[int, Outcome] = msgspec.field(default_factory=dict)


class State(msgspec.Struct, array_like=True):
    """All of it, as a snapshot keeps it."""

    applied: int = 0  # index of the last entry: one with the state, so that none is applied twice
    revision: int = 0
    items: msgspec.Raw = _NO_ITEMS  # a map from keys to `Item`s; `Store` decodes it in batches
    leases: dict[int, Lease] = msgspec.field(default_factory=dict)
    sessions: dict[int, Session] = msgspec.field(default_factory=dict)


class Store:
    """Apply entries in the order of the log; read between them."""

    def __init__(self, state: State | None = None, *, keeps_insertion_order: bool = False) -> None:
        """`keeps_insertion_order`: see `InsertionOrderItems`. Raises one of `DECODE_ERRORS`."""
        self._state: Final = state or State()
        self._items: Final = InsertionOrderItems() if keeps_insertion_order else ItemMap()
        self._files: Final[dict[bytes, FileReference]] = {}
        self.size_bytes = 0  # of all keys and values
        read_items(memoryview(self._state.items), 0, self._load)
        self._state.items = _NO_ITEMS  # it refers to the whole snapshot
        self._guards: Final = Guards(key for key, _ in self._items.range(GUARDS, GUARDS_END))
        self._changes: deque[Change] = deque()
        self._changes_bytes = 0
        self._changes_after = self._state.revision  # changes up to there are not remembered

    def _load(self, items: dict[bytes, Item]) -> None:
        self._items.extend(items)
        for key, item in items.items():
            self.size_bytes += len(key) + len(item.value)
            if (file := FileReference.of(item.value)) is not None:
                self._files[key] = file

    @property
    def applied(self) -> int:
        """Index of the last entry."""
        return self._state.applied

    @property
    def revision(self) -> int:
        """Of the last change."""
        return self._state.revision

    @property
    def changed(self) -> int:
        """The newest revision that is told to who watches: leases and sessions have revisions too."""
        return self._changes[-1].revision if self._changes else self._changes_after

    def __len__(self) -> int:
        return len(self._items)

    # Reading

    def get(self, key: bytes) -> Item | None:
        """What a key holds."""
        return self._items.get(key)

    def range(self, first: bytes, end: bytes, *, limit: int) -> list[tuple[bytes, Item]]:
        """Keys from `first` up to and without `end` (empty: to the last), in order, at most `limit`."""
        return list(islice(self._items.range(first, end), limit))

    @property
    def files(self) -> Mapping[bytes, FileReference]:
        """The files that keys stand for, by key."""
        return self._files

    @property
    def oldest(self) -> int:
        """The first revision whose changes are remembered, and those of all that follow."""
        return self._changes_after + 1

    def changes_after(self, revision: int) -> list[Change] | None:
        """Everything that changed since, in order; None where that is not remembered any more."""
        if revision < self._changes_after:
            return None
        found: list[Change] = []
        for change in reversed(self._changes):
            if change.revision <= revision:
                break
            found.append(change)
        return found[::-1]

    def leases(self) -> dict[int, Lease]:
        """All there are: whoever leads looks when they run out."""
        return self._state.leases

    def revoke_refusal(self, lease: int) -> str:
        """Return why a guard would refuse to revoke a lease; empty if none would."""
        keys = self._state.leases[lease].keys if self._guards else ()
        refused = self._guards.refused_by([Delete(key) for key in sorted(keys)], ())
        guard = None if refused is None else self._items.get(refused[1])
        return "" if refused is None or guard is None else refusal(refused[0], guard.value)

    # Changing

    def skip(self, index: int) -> None:
        """An entry that is none of ours."""
        self._state.applied = index

    def apply(self, index: int, request: Request) -> Outcome:
        """The next entry, and its answer. What is refused changes nothing."""
        state = self._state
        state.applied = index
        if not request.session:
            return self._execute(request.operation)
        session = state.sessions.get(request.session)
        if session is None:
            return Outcome(state.revision, is_done=False, error="the session is not known: open a new one")
        session.heard = index
        self._settle(session, request.settled)
        known = session.answers.get(request.serial)
        if known is not None:
            return known
        if request.serial <= session.settled:
            return Outcome(state.revision, is_done=False, error="answered before, and the answer was settled")
        if len(session.answers) >= ANSWERS_MAX:
            return Outcome(state.revision, is_done=False, error=f"{ANSWERS_MAX} answers are not settled")
        outcome = self._execute(request.operation)
        session.answers[request.serial] = outcome
        return outcome

    def _settle(self, session: Session, upto: int) -> None:
        if upto > session.settled:
            session.settled = upto
            for serial in [serial for serial in session.answers if serial <= upto]:
                del session.answers[serial]

    def _execute(self, operation: Operation) -> Outcome:
        state = self._state
        if isinstance(operation, Put | Delete):
            return self._change((operation,), is_done=True)
        if isinstance(operation, Transaction):
            is_done = all(map(self._holds, operation.checks))
            needs = operation.then_needs if is_done else operation.otherwise_needs
            if not all(map(self._holds, needs)):
                return Outcome(state.revision, is_done=False, error="a key that this needs has changed")
            then, held = (
                (operation.then, operation.checks + needs) if is_done else (operation.otherwise, needs)
            )
            return self._change(then, is_done=is_done, checks=held)
        if isinstance(operation, Grant | Open):
            state.revision += 1
            if isinstance(operation, Grant):
                state.leases[state.revision] = Lease(operation.ttl_ms)
            else:
                state.sessions[state.revision] = Session(state.applied)
                if len(state.sessions) > SESSIONS_MAX:
                    del state.sessions[min(state.sessions, key=lambda one: state.sessions[one].heard)]
            return Outcome(state.revision)
        if isinstance(operation, Close):
            is_there = state.sessions.pop(operation.session, None) is not None
            return Outcome(state.revision, is_done=is_there)
        return self._on_lease(operation)

    def _on_lease(self, operation: Renew | Revoke) -> Outcome:
        state = self._state
        lease = state.leases.get(operation.lease)
        if lease is None:
            return Outcome(state.revision, is_done=False, error=f"there is no lease {operation.lease}")
        if isinstance(operation, Renew):
            lease.renewals += 1
            return Outcome(state.revision)
        if operation.renewals is not None and operation.renewals != lease.renewals:
            return Outcome(state.revision, is_done=False, error="renewed meanwhile")
        outcome = self._change(tuple(Delete(key) for key in sorted(lease.keys)), is_done=True)
        if not outcome.error:  # else whoever leads tries again, once nothing is locked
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
        """All at one revision, or none. `checks`: those that held."""
        state = self._state
        operations = tuple(operations)
        if self._guards and (refused := self._guards.refused_by(operations, checks)):
            guard = self._items.get(refused[1])
            assert guard is not None
            error = refusal(refused[0], guard.value)
            return Outcome(state.revision, is_done=False, error=error)
        for one in operations:
            if isinstance(one, Put) and one.lease and one.lease not in state.leases:
                return Outcome(state.revision, is_done=False, error=f"there is no lease {one.lease}")
        count = 0
        revision = state.revision + 1
        for one in operations:
            if isinstance(one, Put):
                self._put(one, revision)
                count += 1
            else:
                keys = [key for key, _ in self._items.range(one.key, one.end)] if one.end else [one.key]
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
        self._remember(Change(revision, key, item))

    def _remove(self, key: bytes, revision: int) -> bool:
        item = self._items.remove(key)
        if item is None:
            return False
        if key.startswith(GUARDS):
            self._guards.remove(key)
        self._release(key, item)
        self._remember(Change(revision, key, None))
        return True

    def _release(self, key: bytes, item: Item) -> None:
        """Account for an item that is replaced or removed."""
        self.size_bytes -= len(key) + len(item.value)
        self._files.pop(key, None)
        if item.lease:
            self._state.leases[item.lease].keys.pop(key, None)

    def _remember(self, change: Change) -> None:
        changes = self._changes
        changes.append(change)
        self._changes_bytes += _size_of(change)
        while len(changes) > CHANGES_MAX or self._changes_bytes > CHANGES_BYTES_MAX:
            if changes[0].revision == change.revision:
                break  # what changed at once is told at once, or not at all
            oldest = changes.popleft()
            self._changes_bytes -= _size_of(oldest)
            self._changes_after = oldest.revision

    # Snapshots

    def encode(self) -> bytes:
        """All of it. Members that applied the same entries give the same bytes."""
        return b"".join(self.encode_pieces())

    def encode_pieces(self) -> Iterator[bytes]:
        """Return `encode()` in pieces, without copying the keys. Another thread may consume them later."""
        state = self._state
        head = _STATE_HEADER + _ENCODER.encode(state.applied) + _ENCODER.encode(state.revision)
        tail = _ENCODER.encode(state.leases) + _ENCODER.encode(state.sessions)
        return chain((head,), self._items.encode(), (tail,))

    @classmethod
    def decode(cls, data: bytes | memoryview, *, keeps_insertion_order: bool = False) -> Store:
        """The other way. It takes seconds for a large store. Raises one of `DECODE_ERRORS`."""
        return cls(_STATE.decode(data), keeps_insertion_order=keeps_insertion_order)

    def digest(self) -> str:
        """Equal at equal `applied`, on every member."""
        return hashlib.sha256(self.encode()).hexdigest()


def _size_of(change: Change) -> int:
    return 0 if change.item is None else len(change.item.value)


_ENCODER: Final = msgspec.msgpack.Encoder()
_STATE: Final = msgspec.msgpack.Decoder(State)
