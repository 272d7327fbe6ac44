"""An in-memory store engine that notifies application directories of each change immediately."""

from __future__ import annotations

from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.engine import WriteIdentity
from gateway.cluster.storage.entries import INTERNAL_PREFIX
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Operation, Outcome
from tests.cluster.storage.store_engine import StoreEngine


class NotifyingEngine(StoreEngine):
    """An engine that passes each change to the directories in `feeds`."""

    def __init__(self) -> None:
        super().__init__()
        self.feeds: tuple[Directory, ...] = ()

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        before = self.store.revision
        outcome = await super().change(operation, identity)
        for change in self.store.changes_after(before) or ():
            for feed in self.feeds:
                feed.apply_change(change.key, None if change.item is None else change.item.value)
        return outcome

    def internal_items(self) -> dict[bytes, bytes]:
        return {
            key: item.value
            for key, item in self.store.range(INTERNAL_PREFIX, end_of(INTERNAL_PREFIX), limit=10_000)
        }
