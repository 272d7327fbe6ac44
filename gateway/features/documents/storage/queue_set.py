"""Creates, configures and recovers the queues of the document store."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import InvariantError, StorageError
from gateway.disk.filesystem import FileSystem
from gateway.features.documents.records import (
    LANE,
    REFUSED,
    StoredDocument,
    check_name,
    stream_name,
)
from gateway.features.documents.storage.hold_reasons import hold_reasons_file
from gateway.features.documents.storage.queue import DocumentQueue
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.journal.journal import Journal

HELD: Final = "held"
UNLIMITED: Final = 1 << 62  # no journal limit: a queue limits the size of its documents itself


class Destination(msgspec.Struct, frozen=True, kw_only=True):
    """The name and queue limit of a destination."""

    name: str
    max_bytes: int = 1 << 30  # limit on waiting documents; above it, new ones are rejected
    is_optional: bool = False  # above the limit, it misses the documents that another destination can queue
    is_internal: bool = False  # it keeps no documents, so it does not count as that other destination


class QueueSet(dict[str, DocumentQueue]):
    """The queues of one journal by name, including those of removed destinations."""

    def __init__(self, journal: Journal, directory: Path, filesystem: FileSystem) -> None:
        super().__init__()
        self._journal: Final = journal
        self._hold_file: Final = hold_reasons_file(directory / HELD, filesystem)

    def recover(self) -> Iterator[str]:
        """Create the queues of the previous run, and yield messages for the operator. Blocks."""
        for _, name in self._journal.orphans():
            self.ensure(name.removesuffix(REFUSED))
        try:
            hold_reasons = self._hold_file.load() or {}
        except StorageError as error:
            hold_reasons = {}
            yield f"documents: {error}: all held queues are released"
        for name, reason in hold_reasons.items():
            self.ensure(name).held = reason

    def hold_restored(self) -> None:
        """Hold the queues in which documents from a backup are waiting."""
        for queue in self.values():
            if queue.waiting and queue.held is None and not queue.is_internal:
                queue.held = "restored from a backup: the receiver may have later versions of these documents"
        self.save_hold_reasons()

    def recount(self, stored: StoredDocument) -> None:
        """Count a recovered record in the queues that have yet to deliver it."""
        for name in stored.destinations:
            queue = self.get(name)
            if queue is not None and queue.is_waiting(stored.position):
                queue.expect(stream_name(stored.destinations))
                if stored.relocation is None:
                    queue.add(stored)
                else:
                    queue.replace_oldest(stored, stored.relocation)

    def configure(self, destinations: Iterable[Destination]) -> None:
        """See `DocumentStore.configure`."""
        configured = {check_name(destination.name): destination for destination in destinations}
        for name in configured:
            self.ensure(name)
        for name, queue in self.items():
            queue.is_configured = name in configured
            if (destination := configured.get(name)) is not None:
                queue.max_bytes = destination.max_bytes
                queue.is_optional, queue.is_internal = destination.is_optional, destination.is_internal

    def ensure(self, name: str) -> DocumentQueue:
        """Return a queue, creating it if necessary."""
        queue = self.get(name)
        if queue is None:
            # When requested again with more streams, the cursor is saved with them before the next record.
            cursor = partial(
                self._journal.cursor,
                name,
                lane=LANE,
                keep_ns=UNLIMITED,
                max_bytes=UNLIMITED,
                full=OverflowPolicy.BLOCK,
            )
            queue = self[name] = DocumentQueue(
                name,
                journal=self._journal,
                cursor=cursor(streams=frozenset([stream_name([name])])),
                enlarge=lambda streams: cursor(streams=streams),
            )
        return queue

    def require(self, name: str) -> DocumentQueue:
        """Return a queue that must exist."""
        queue = self.get(name)
        if queue is None:
            raise InvariantError(f"destination {name!r} is not configured")
        return queue

    def save_hold_reasons(self) -> None:
        """Schedule writing the reasons of the held queues."""
        hold_reasons = {queue.name: queue.held for queue in self.values() if queue.held is not None}
        self._journal.run_soon(LANE, partial(self._save, hold_reasons))

    def _save(self, hold_reasons: dict[str, str]) -> None:
        self._hold_file.save(hold_reasons)
