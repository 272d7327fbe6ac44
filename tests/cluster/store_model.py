"""A model of the replicated store, and helpers that apply and watch changes."""

from __future__ import annotations

from hypothesis import strategies as st

from gateway.cluster.keyvalue.queries import read_changes
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Operation, Put, Request, Transaction
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import Update, WatchCursor

KEYS = st.sampled_from((b"a", b"b", b"c", b"d"))
VALUES = st.sampled_from((b"", b"1", b"2"))
PUTS = st.builds(Put, KEYS, VALUES)
DELETES = st.builds(Delete, KEYS, st.sampled_from((b"", b"c", b"z")))
CHANGES = st.lists(PUTS | DELETES, max_size=4).map(tuple)


class Model:
    """A reference store: a dict of values and revisions, and a list of all changes."""

    def __init__(self) -> None:
        self.revision = 0
        self.items: dict[bytes, tuple[bytes, int]] = {}
        self.changes: list[tuple[int, bytes, bytes | None]] = []

    def apply(self, operation: Operation) -> tuple[bool, int]:
        """Apply an operation. Return whether its checks held and how many keys changed."""
        if not isinstance(operation, Transaction):
            assert isinstance(operation, Put | Delete)
            operation = Transaction((), (operation,))
        holds = all(map(self._holds, operation.checks))
        count, revision = 0, self.revision + 1
        for change in operation.then if holds else operation.otherwise:
            if isinstance(change, Put):
                self.items[change.key] = (change.value, revision)
                self.changes.append((revision, change.key, change.value))
                count += 1
                continue
            for key in sorted(self.items):
                if change.key <= key < change.end if change.end else change.key == key:
                    del self.items[key]
                    self.changes.append((revision, key, None))
                    count += 1
        self.revision += bool(count)
        return holds, count

    def _holds(self, check: Check) -> bool:
        value, revision = self.items.get(check.key, (None, 0))
        return check.revision in {None, revision} and check.value in {None, value}


ALL = (b"", end_of(b""))


def apply(store: Store, *operations: Operation) -> None:
    for operation in operations:
        store.apply(store.applied_index + 1, Request(0, operation))


def poll_updates(store: Store, course: WatchCursor) -> list[Update]:
    """Send one watch request to the store and return the updates."""
    outcome, changes = read_changes(store, course.next_request())
    return course.advance(Reply(0, outcome, changes=changes))
