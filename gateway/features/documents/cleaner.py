"""Deletes objects of the spool that no record names any more, and saves which ones are named."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.disk.record import Position
from gateway.features.documents.records import LANE
from gateway.features.documents.references import References
from gateway.features.documents.spool import Spool
from gateway.pipeline.journal.journal import Journal

_log = logging.getLogger("gateway.documents")

_SEGMENTS: Final = 16  # into so many parts what is kept is divided, by size: one is deleted at once


class SpoolCleaner:
    """For the owner's thread; the journal's does the file work."""

    def __init__(
        self,
        journal: Journal,
        spool: Spool,
        references: References,
        *,
        clock: Clock,
        max_bytes: int,
        wait_ns: int,
        save_ns: int,
    ) -> None:
        """`wait_ns`: how long an object outlives its last record; `save_ns`: how often the list is saved."""
        self._journal = journal
        self._spool = spool
        self._references = references
        self._clock = clock
        self._part_bytes = max_bytes // _SEGMENTS
        self._wait_ns = wait_ns
        self._save_ns = save_ns
        self._saved_ns = 0  # monotonic
        self._saved_upto: Position = (0, 0)
        self._released: dict[str, tuple[int, int]] = {}  # object → since when no record names it, its size
        self._sealed_bytes = 0  # of the spool, when the last segment began

    def set_limit(self, max_bytes: int) -> None:
        """Change `max_bytes`."""
        self._part_bytes = max_bytes // _SEGMENTS

    def prepare(self) -> None:
        """Before the journal deletes what it has to.

        A segment with small records may stand for large objects: it ends before it stands for too much, and
        where the disk gets full, or nothing of it could be deleted.
        """
        self._references.room_bytes = self._spool.room_bytes
        self._references.leaving_bytes = sum(size for _, size in self._released.values())
        spooled = self._references.total_bytes()
        self._sealed_bytes = min(self._sealed_bytes, spooled)
        retention = self._journal.retention
        is_short = retention is not None and retention.missing_bytes() > 0
        if spooled - self._sealed_bytes > (0 if is_short else self._part_bytes):
            self._sealed_bytes = spooled
            self._journal.seal(LANE)

    def clean(self) -> None:
        """After the journal deleted what it had to."""
        now_ns, end = self._clock.monotonic_ns(), self._journal.end(LANE)
        for one in self._references.release(self._journal.segments(LANE)[0].after):
            self._released[one.digest] = now_ns, one.size_bytes
        due = [
            digest for digest, (since_ns, _) in self._released.items() if now_ns - since_ns >= self._wait_ns
        ]
        if not due and (end == self._saved_upto or now_ns - self._saved_ns < self._save_ns):
            return
        self._saved_ns, self._saved_upto = now_ns, end
        for digest in due:
            del self._released[digest]
        data = self._references.save(end)
        self._journal.save_cursors(LANE).on_commit(partial(self._on_saved, data, due))

    def discard(self, digest: str) -> None:
        """No record will come for this object: it goes, unless another one names it."""
        self._spool.settle(digest)
        self._journal.run_soon(LANE, partial(self._remove, digest))

    def _on_saved(self, data: bytes, due: list[str]) -> None:
        """Only now: a cursor from before a power cut would still want these objects."""
        self._journal.run_soon(LANE, partial(try_to_write, partial(self._references.write, data)))
        for digest in due:
            self._journal.run_soon(LANE, partial(self._remove, digest))

    def _remove(self, digest: str) -> None:
        """On the writer's thread."""
        try:
            self._spool.remove(digest, self._references)
        except OSError as error:
            _log.warning("an object cannot be deleted", extra={"digest": digest, "reason": error.strerror})

    def close(self) -> None:
        """Save the list with the last records. The journal is closed next."""
        write = partial(self._references.write, self._references.save(self._journal.end(LANE)))
        self._journal.save_cursors(LANE).on_commit(partial(try_to_write, write))


def try_to_write(write: Callable[[], None]) -> None:
    """A small file that the log can replace: its loss is logged and stops nothing."""
    try:
        write()
    except StorageError as error:
        _log.warning("a list of documents cannot be written", extra={"reason": str(error)})
