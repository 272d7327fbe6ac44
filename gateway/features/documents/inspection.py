"""Looks at the documents of a journal without taking part, and without their contents."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_directory import DOCUMENTS
from gateway.features.documents.held import read_held
from gateway.features.documents.records import StoredDocument, from_record
from gateway.features.documents.spool import Spool
from gateway.features.documents.store import HELD, SPOOL
from gateway.pipeline.journal.acknowledged import covers
from gateway.pipeline.journal.inspection import LaneView, look


class QueueView(msgspec.Struct):
    """One destination's."""

    name: str
    waiting: int = 0
    waiting_bytes: int = 0
    lost: int = 0  # were on disk, and are gone
    held: str | None = None  # why


class DocumentsView:
    """As they were when it was looked at."""

    def __init__(self, journal: Path, filesystem: FileSystem, lane: LaneView) -> None:
        self.lane = lane
        self._filesystem = filesystem
        self._directory = journal / DOCUMENTS
        notes = () if lane.cursors is None else lane.cursors.cursors
        self._cursors = {note.name: note for note in notes}

    def documents(self, *, after: Position = (0, 0)) -> Iterator[tuple[StoredDocument, tuple[str, ...]]]:
        """Each with the destinations that still wait for it, oldest first. Raises `StorageError`."""
        for record in self.lane.records(self._filesystem, after=after):
            stored = from_record(record)
            yield stored, tuple(name for name in stored.destinations if self._waits(name, stored.position))

    def _waits(self, name: str, position: Position) -> bool:
        note = self._cursors.get(name)
        return note is None or (position > note.low and not covers(note.ranges, position))

    def queues(self) -> list[QueueView]:
        """Every destination, by name. Reads what waits."""
        views = {name: QueueView(name, lost=note.dropped) for name, note in self._cursors.items()}
        low = min([note.low for note in self._cursors.values()], default=(0, 0))
        for stored, waiting in self.documents(after=low):
            for name in waiting:
                view = views.setdefault(name, QueueView(name))
                view.waiting += 1
                view.waiting_bytes += stored.document.size_bytes
        for name, reason in read_held(self._directory / HELD, self._filesystem).items():
            views.setdefault(name, QueueView(name)).held = reason
        return [views[name] for name in sorted(views)]

    def objects(self) -> tuple[int, int]:
        """Files in the spool: how many, and their bytes. Raises `StorageError`."""
        spool = Spool(self._directory / SPOOL, self._filesystem)
        try:
            sizes = [spool.size_bytes(digest) for digest in spool.present()]
        except FileNotFoundError:
            return 0, 0
        except OSError as error:
            raise StorageError(f"{spool.directory}: cannot be read: {error.strerror or error}") from error
        return len(sizes), sum(sizes)


def look_at_documents(journal: Path, filesystem: FileSystem) -> DocumentsView | None:
    """Those of the journal in this directory; None where it never had any. Raises `StorageError`."""
    found = look(journal / DOCUMENTS, filesystem)
    return DocumentsView(journal, filesystem, found[0]) if found else None
