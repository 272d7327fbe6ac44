"""Rebuilds what the document store knows about its records, from the journal and the files beside it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.ports import Receipt
from gateway.disk.record import Position
from gateway.features.documents.records import (
    LANE,
    LAYOUT,
    REFUSED,
    StoredDocument,
    from_record,
)
from gateway.features.documents.storage.dead_letters import DeadLetterSet
from gateway.features.documents.storage.discarded import DiscardedQueues
from gateway.features.documents.storage.earlier_dead_letters import EarlierDeadLetters
from gateway.features.documents.storage.earlier_duplicates import EarlierDuplicates
from gateway.features.documents.storage.ledger import MissedLedger
from gateway.features.documents.storage.queue_set import Destination, QueueSet
from gateway.features.documents.storage.references import References
from gateway.features.documents.storage.repetitions import Repetitions
from gateway.features.documents.storage.spool import Spool
from gateway.features.documents.storage.unfinished import UnfinishedReplays
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.reader import READ_BYTES

_RECENT_SEGMENTS: Final = 3  # read at each start, or more if they are small; the last one is newly created
_FIRST_READ_BYTES: Final = 8192  # many callers want only one document


class StoreState(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of a `DocumentStore` that must agree with its journal."""

    journal: Journal
    queues: QueueSet
    dead_letters: DeadLetterSet
    spool: Spool
    references: References
    repetitions: Repetitions
    missed: MissedLedger
    discarded: DiscardedQueues
    unfinished: UnfinishedReplays
    segment_bytes: int  # size of a segment that was not sealed early

    def recover(
        self, destinations: Iterable[Destination], end: Position, earlier: EarlierDeadLetters
    ) -> Iterator[str]:
        """Rebuild the state of a journal that ends at `end`, and yield messages for the operator. Blocks."""
        self.journal.register([LAYOUT])
        is_writable = self.journal.failure is None
        if is_writable:
            self.spool.open()
        yield from self.queues.recover()
        self.dead_letters.recover()
        self.configure(destinations)
        try:
            self.missed.load(end)
        except StorageError as error:
            yield f"documents: {error}: the list of missed documents is rebuilt, without the expired ones"
        self._rebuild_state(earlier)
        try:
            self.discarded.load()
        except StorageError as error:
            yield f"documents: {error}: use `replay` to send documents that `forget` discarded"
        try:
            self.unfinished.load()
        except StorageError as error:
            yield f"documents: {error}: repeat any `replay` that was interrupted"
        if not is_writable:
            return
        if lost := self.references.digests() - self.spool.present():
            yield f"documents: {len(lost)} objects are missing in {self.spool.directory}"
        self.spool.remove_all_but(self.references.digests())
        for queue in self.queues.values():
            if queue.waiting and self.missed.is_used:
                queue.discard_stray_copies()
            if queue.waiting and not queue.is_configured:
                yield f"documents: {queue.waiting} waiting for {queue.name}, which is no longer configured"

    def configure(self, destinations: Iterable[Destination]) -> None:
        """See `DocumentStore.configure`."""
        self.queues.configure(destinations)
        self.missed.is_used |= any(queue.is_optional for queue in self.queues.values())

    def _rebuild_state(self, earlier: EarlierDeadLetters) -> None:
        """Read the journal to rebuild the queue counts, the duplicate index and the references since the last
        save.
        """
        segments = self.journal.segments(LANE)
        upto = self.references.read(segments)
        sizes = accumulate(segment.size for segment in reversed(segments))
        count = sum(size <= (_RECENT_SEGMENTS - 1) * self.segment_bytes for size in sizes)
        recent = segments[-max(count, _RECENT_SEGMENTS) :][0].after  # documents that a sender may repeat
        segment_index = 0
        starts = [recent, upto, *(queue.low for queue in self.queues.values())]
        starts += (letters.low for letters in self.dead_letters.values())
        if self.missed.is_used:
            starts.append(self.missed.saved_upto)
        trackers = [EarlierDuplicates(letters) for letters in self.dead_letters.values()]
        for stored in self.documents(after=min(starts)):
            while segments[segment_index].last < stored.position:
                segment_index += 1
            if stored.document.data is None and stored.position > upto:
                self.references.add(stored.document, stored.position, segments[segment_index])
            self.remember(stored)
            self.queues.recount(stored)
            earlier.observe(stored)
            for duplicates in trackers:
                duplicates.observe(stored)
        for duplicates in trackers:
            duplicates.end_replaced()

    def remember(self, stored: StoredDocument, receipt: Receipt | None = None) -> None:
        """Apply a record to the dead letters, the duplicate index and the list of missed documents."""
        if self.dead_letters:
            self.dead_letters.apply(stored, receipt)
        if stored.relocation is not None:
            return
        document, position, fields = stored.document, stored.position, stored.fields
        streams = stored.destinations + stored.missed or stored.delivered_to
        is_dead_letter = bool(streams) and streams[0].endswith(REFUSED)
        self.repetitions.add(document, streams, stored.id if is_dead_letter else position, fields=fields)
        for name in stored.missed:  # as after a rejection, a duplicate is queued for it
            self.repetitions.add(document, (name + REFUSED,), position, fields=fields)
        self.missed.apply(stored)

    def documents(self, *, after: Position, since_ns: int = 0) -> Iterator[StoredDocument]:
        """See `DocumentStore.documents`."""
        recent = [
            segment.after for segment in self.journal.segments(LANE) if segment.last_time_ns >= since_ns
        ]
        after = max(after, recent[0]) if recent else after
        reader, size = self.journal.reader(LANE, after), _FIRST_READ_BYTES
        try:
            while not reader.is_at_end:
                for record in reader.read(size):
                    yield from_record(record)
                    size = READ_BYTES
        finally:
            reader.close()
