"""A member's store, written to directly without consensus."""

from __future__ import annotations

from itertools import groupby

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Operation, Request, operation_error
from gateway.cluster.wire.watch import Update


class DirectStore(Store):
    def write(self, operation: Operation) -> int:
        assert not operation_error(operation)
        outcome = self.apply(self.applied_index + 1, Request(0, operation))
        assert outcome.is_done
        return outcome.revision

    def updates_after(self, revision: int) -> list[Update]:
        changes = self.changes_after(revision)
        assert changes is not None
        return [Update(at, tuple(same)) for at, same in groupby(changes, key=lambda change: change.revision)]

    def items(self) -> dict[bytes, Item]:
        return dict(self.range(b"", b"", limit=1 << 30))
