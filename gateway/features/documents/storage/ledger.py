"""Tracks the documents that optional destinations have missed.

A miss is part of the document's journal record, so it is durable before the sender is acknowledged. A later
record that queues the document ends it. A checkpoint file spares reading the whole journal at startup, and
also has what the journal lacks: the effect of `dismiss`, and the number of misses that retention has deleted.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import StorageError
from gateway.core.ports import Receipt
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.features.documents.records import LANE, REFUSED, StoredDocument
from gateway.features.documents.storage.id_set import Block, IdSet
from gateway.features.documents.storage.repetitions import RECENT_MAX
from gateway.pipeline.journal.journal import Journal

_log = logging.getLogger("gateway.documents")

_SAVE_NS: Final = 60 * NS_PER_S  # checkpoint interval while the journal grows and no miss changes


class _Checkpoint(msgspec.Struct, frozen=True, kw_only=True):
    version: Literal[1] = 1
    upto: Position = (0, 0)  # later records are not included
    missed: dict[str, list[Block]] = {}
    expired: dict[str, int] = {}


class MissedLedger:
    """The missed documents of each destination. For the owner's thread, except for `has`."""

    def __init__(self, path: Path, filesystem: FileSystem, journal: Journal, clock: Clock) -> None:
        self.is_used = False  # a site that never had an optional destination needs no checkpoint
        self.expired: Final[Counter[str]] = Counter()  # missed and no longer stored, until dismissed
        self.saved_upto: Position = (0, 0)
        self._file: Final = StateFile(
            AtomicFile(filesystem, path),
            as_json(_Checkpoint),
            consequence="the list of missed documents may be outdated after a restart",
        )
        self._journal: Final = journal
        self._clock: Final = clock
        self._ids: Final[dict[str, IdSet]] = {}
        self._recent: Final[dict[tuple[str, str], Position]] = {}  # (destination, digest) → ID
        self._is_changed = False
        self._saved_ns = 0  # monotonic

    def load(self, end: Position) -> None:
        """Read the checkpoint of a journal that was recovered up to `end`. Blocks. Raises `StorageError`.

        Afterwards, even after an error, call `apply` with each record after `saved_upto`.
        """
        try:
            saved = self._file.load() or _Checkpoint()
        except StorageError:
            self.is_used = self._is_changed = True
            raise
        self.is_used |= saved != _Checkpoint()
        self.expired.update(saved.expired)
        self._ids.update({name: IdSet(blocks) for name, blocks in saved.missed.items()})
        if saved.upto <= end:
            self.saved_upto = saved.upto
            return
        # A backup can have a checkpoint that is newer than its journal.
        for ids in self._ids.values():
            for id_ in ids:
                if id_ > end:
                    ids.discard(id_)
        self._is_changed = True

    def apply(self, stored: StoredDocument) -> None:
        """Account for the next record of the journal."""
        for name in stored.missed:
            self._recent[name, stored.document.digest] = stored.id
            if len(self._recent) > RECENT_MAX:
                del self._recent[next(iter(self._recent))]
        if stored.position <= self.saved_upto:
            return
        for name, id_ in stored.replaces:
            self.remove(name, [id_])
        for name in stored.destinations if stored.origin else ():
            self.remove(name.removesuffix(REFUSED), [stored.id])
        for name in stored.missed:
            self._ids.setdefault(name, IdSet()).add(stored.id)
            self.is_used = self._is_changed = True

    def has(self, name: str, id_: Position) -> bool:
        """Return whether a document is listed as missed by a destination. Safe on any thread."""
        ids = self._ids.get(name)
        return ids is not None and id_ in ids

    def ids(self, name: str) -> Iterator[Position]:
        """Return the stored documents that a destination has missed, oldest first."""
        return iter(self._ids.get(name, ()))

    def count(self, name: str) -> int:
        """Return the number of stored documents that a destination has missed."""
        return len(self._ids.get(name, ()))

    def find_content(self, names: Iterable[str], digest: str) -> tuple[tuple[str, Position], ...]:
        """Return (destination, ID) for those of `names` that recently missed this content and lack it."""
        recent = ((name, self._recent.get((name, digest))) for name in names)
        return tuple((name, id_) for name, id_ in recent if id_ is not None and self.has(name, id_))

    def remove(self, name: str, ids: Iterable[Position]) -> int:
        """Remove documents from a destination's list, and return how many were in it."""
        count = sum(map(self._ids[name].discard, ids)) if name in self._ids else 0
        self._is_changed |= bool(count)
        return count

    def clear(self, name: str) -> int:
        """Remove all misses of a destination, including expired ones, and return their number."""
        count = len(self._ids.pop(name, ())) + self.expired.pop(name, 0)
        self._is_changed |= bool(count)
        return count

    def dismiss_expired(self, name: str, last: Position | None) -> int:
        """Forget the expired misses, unless some may be newer than `last`. Return how many."""
        if (
            last is not None
            and self._journal.segments(LANE)[0].after > last
            and self._journal.end(LANE) > last
        ):
            return 0
        count = self.expired.pop(name, 0)
        self._is_changed |= bool(count)
        return count

    def add_expired(self, name: str, count: int) -> None:
        """Count missed documents that can no longer be sent."""
        if count:
            self.expired[name] += count
            self.is_used = self._is_changed = True
            _log.error(
                "missed documents are no longer stored", extra={"destination": name, "documents": count}
            )

    def maintain(self) -> None:
        """Count the misses that retention has deleted, and schedule a checkpoint if one is due."""
        if not self.is_used:
            return
        deleted_upto = self._journal.segments(LANE)[0].after
        for name, ids in self._ids.items():
            self.add_expired(name, ids.discard_upto(deleted_upto))
        is_stale = self._journal.end(LANE) != self.saved_upto
        if self._is_changed or (is_stale and self._clock.monotonic_ns() - self._saved_ns >= _SAVE_NS):
            self.save()

    def save(self, then: Callable[[StorageError | None], object] = lambda _error: None) -> Receipt:
        """Write a checkpoint once its records are committed. `then` is called on the journal's thread."""
        write = partial(self._write, self._checkpoint(), then)
        receipt = self._journal.save_cursors(LANE)
        receipt.on_commit(partial(self._journal.run_soon, LANE, write))
        return receipt

    def close(self) -> None:
        """Write a last checkpoint. Call this after the journal was closed without an error. Blocks."""
        if self.is_used:
            self._write(self._checkpoint(), lambda _error: None)

    def _checkpoint(self) -> _Checkpoint:
        self._is_changed = False
        self.saved_upto, self._saved_ns = self._journal.end(LANE), self._clock.monotonic_ns()
        missed = {name: ids.blocks() for name, ids in self._ids.items() if ids}
        return _Checkpoint(upto=self.saved_upto, missed=missed, expired={**self.expired})

    def _write(self, checkpoint: _Checkpoint, then: Callable[[StorageError | None], object]) -> None:
        self._file.save(checkpoint)
        error = self._file.error
        then(StorageError(error) if error else None)
