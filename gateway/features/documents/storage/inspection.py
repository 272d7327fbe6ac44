"""Read-only inspection of the documents in a journal, without reading their content."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_directory import DOCUMENTS
from gateway.features.documents.records import StoredDocument, from_record
from gateway.features.documents.storage.hold_reasons import hold_reasons_file
from gateway.features.documents.storage.queue_set import HELD
from gateway.features.documents.storage.spool import Spool
from gateway.features.documents.storage.store import SPOOL
from gateway.pipeline.journal.acknowledged import covers
from gateway.pipeline.journal.inspection import LaneView, inspect_journal


class QueueView(msgspec.Struct):
    """The state of one destination's queue."""

    name: str
    waiting: int = 0
    waiting_bytes: int = 0
    lost: int = 0  # stored documents that are now missing
    held: str | None = None  # the hold reason, or None if the queue is not held


class DocumentsView:
    """A snapshot of a journal's documents at the time of the inspection."""

    def __init__(self, journal: Path, filesystem: FileSystem, lane: LaneView) -> None:
        self.lane = lane
        self._filesystem = filesystem
        self._directory = journal / DOCUMENTS
        cursors = () if lane.cursors is None else lane.cursors.cursors
        self._cursors = {cursor.name: cursor for cursor in cursors}

    def documents(self, *, after: Position = (0, 0)) -> Iterator[tuple[StoredDocument, tuple[str, ...]]]:
        """Yield each document with the destinations that it is still queued for, oldest first.

        Raises `StorageError`.
        """
        for record in self.lane.records(self._filesystem, after=after):
            stored = from_record(record)
            yield stored, tuple(name for name in stored.destinations if self._waits(name, stored.position))

    def _waits(self, name: str, position: Position) -> bool:
        cursor = self._cursors.get(name)
        return cursor is None or (position > cursor.low and not covers(cursor.ranges, position))

    def queues(self) -> list[QueueView]:
        """Return the queue of every destination, sorted by name. Reads all waiting documents."""
        views = {name: QueueView(name, lost=cursor.dropped) for name, cursor in self._cursors.items()}
        low = min([cursor.low for cursor in self._cursors.values()], default=(0, 0))
        for stored, waiting in self.documents(after=low):
            for name in waiting:
                view = views.setdefault(name, QueueView(name))
                view.waiting += 1
                view.waiting_bytes += stored.document.size_bytes
        for name, reason in (
            hold_reasons_file(self._directory / HELD, self._filesystem).load() or {}
        ).items():
            views.setdefault(name, QueueView(name)).held = reason
        return [views[name] for name in sorted(views)]

    def objects(self) -> tuple[int, int]:
        """Return the number of files in the spool and their total size in bytes. Raises `StorageError`."""
        spool = Spool(self._directory / SPOOL, self._filesystem)
        try:
            sizes = [spool.size_bytes(digest) for digest in spool.present()]
        except FileNotFoundError:
            return 0, 0
        except OSError as error:
            raise StorageError(f"{spool.directory}: cannot be read: {error.strerror or error}") from error
        return len(sizes), sum(sizes)


def inspect_documents(journal: Path, filesystem: FileSystem) -> DocumentsView | None:
    """Return a view of the documents in a journal directory, or None if it never had any.

    Raises `StorageError`.
    """
    lanes = inspect_journal(journal / DOCUMENTS, filesystem)
    return DocumentsView(journal, filesystem, lanes[0]) if lanes else None
