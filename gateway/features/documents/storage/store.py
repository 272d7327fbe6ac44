"""Durable storage for documents: each is on disk before it is acknowledged, and until every destination has
it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.documents.document import Document
from gateway.core.errors import ConfigError, GatewayError, InvariantError, StorageError, StorageFull
from gateway.core.ports import Receipt
from gateway.disk.failed_disk import disk_errno
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem
from gateway.disk.number import NumberFile
from gateway.disk.record import Position
from gateway.disk.state_directory import DOCUMENTS, RESTORED_EPOCH
from gateway.disk.writer import Notify
from gateway.features.documents.records import (
    LANE,
    REFUSED,
    StoredDocument,
    check_name,
    copy_of,
    excluded_by,
    exclusion_note,
    moved_dead_letter,
    stream_name,
    to_batch,
)
from gateway.features.documents.storage.capacity import admit
from gateway.features.documents.storage.cleaner import SpoolCleaner
from gateway.features.documents.storage.commit_callbacks import CommitCallbacks
from gateway.features.documents.storage.dead_letters import DeadLetterSet
from gateway.features.documents.storage.decisions import HAD_LATER_VERSION
from gateway.features.documents.storage.deferred import DeferredNotify
from gateway.features.documents.storage.discarded import DiscardedQueues
from gateway.features.documents.storage.earlier_dead_letters import EarlierDeadLetters
from gateway.features.documents.storage.ledger import MissedLedger
from gateway.features.documents.storage.parts import (
    NO_PARTS,
    UNMAPPED,
    SentParts,
    continuing,
    remainder_after,
)
from gateway.features.documents.storage.queue import Delivery, DocumentQueue
from gateway.features.documents.storage.queue_set import UNLIMITED, Destination, QueueSet
from gateway.features.documents.storage.references import References
from gateway.features.documents.storage.repetitions import Repetitions
from gateway.features.documents.storage.spool import Spool
from gateway.features.documents.storage.step_results import StepResults
from gateway.features.documents.storage.store_state import StoreState
from gateway.features.documents.storage.unfinished import UnfinishedReplays
from gateway.features.documents.translation import Translation
from gateway.pipeline.journal.acknowledged import Acknowledged
from gateway.pipeline.journal.jobs import WriteMode
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.settings import JournalSettings

__all__ = ["MISSED", "SPOOL", "Destination", "DocumentSettings", "DocumentStore"]

DISCARDED: Final = "discarded"
MISSED: Final = "missed"
REFERENCES: Final = "references"
REPLAYS: Final = "replays"
SPOOL: Final = "spool"
_NO_FIELDS: Final[Mapping[str, str]] = MappingProxyType({})
_NO_TRANSLATIONS: Final[Mapping[str, Translation]] = MappingProxyType({})


class DocumentSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Size and retention limits of the document store."""

    inline_bytes_max: int = 4 << 20  # a larger document must be in the spool
    keep_ns: int = 0  # retention after delivery to all destinations; 0 for none
    max_bytes: int = 1 << 30  # total size; above it, delivered documents are deleted early
    release_after_ns: int = 60_000_000_000  # delay, so that a running backup still finds its objects
    references_save_ns: int = 60_000_000_000
    journal: JournalSettings = JournalSettings(commit_interval_ms=1, waits_for_turn=True)


class DocumentStore:
    """The document journal, its queues and the spool.

    `open` blocks and may run on any thread. Other methods are for the owner's thread and do no I/O unless
    documented. The store has a separate journal and writer thread below the gateway's journal directory, so
    that documents and values never wait for each other. Call `maintain` every second.
    """

    def __init__(
        self,
        journal: Path,
        *,
        filesystem: FileSystem,
        notify: Notify,
        clock: Clock,
        settings: DocumentSettings | None = None,
        boot_id: str | None = None,
        writing: WriteMode = WriteMode.THREAD,
    ) -> None:
        """`journal` is the directory of the gateway's journal. The other arguments are as for `Journal`."""
        self.settings = settings or DocumentSettings()
        self.directory: Final = journal / DOCUMENTS
        self.spool: Final = Spool(self.directory / SPOOL, filesystem)
        self.step_results: Final = StepResults(self.directory)
        self.references: Final = References(self.directory / REFERENCES, filesystem)
        self.unfinished: Final = UnfinishedReplays(self.directory / REPLAYS, filesystem)
        # called with each new record and its queues, before it is committed
        self.observers: Final[list[Callable[[StoredDocument, Collection[str]], None]]] = []
        # whether records must outlast the age and size limits for now; a full disk still deletes them
        self.is_retention_held: Callable[[], bool] = lambda: False
        self._clock = clock
        self._restored_file: Final = NumberFile(self.directory / RESTORED_EPOCH, filesystem=filesystem)
        self.restored_at: Position = (0, 0)  # earlier records are from a backup, which lacks their successors
        self.repetitions: Final = Repetitions()
        self._discarded: Final = DiscardedQueues(self.directory / DISCARDED, filesystem, self.repetitions)
        self._notify: Final = DeferredNotify(notify)
        self._commits: Final = CommitCallbacks(self._notify)
        self.journal: Final = Journal(
            self.directory,
            filesystem=filesystem,
            lanes=[LANE],
            config_version="",
            notify=self._notify,
            clock=clock,
            on_failure=self._commits.fail,
            settings=msgspec.structs.replace(
                self.settings.journal, moves_records=True, cursor_ranges_max=UNLIMITED
            ),
            boot_id=boot_id,
            first_epoch=max(1, clock.wall_ns() // 1_000_000_000),
            writing=writing,
            history_keep_ns=self.settings.keep_ns,
            history_max_bytes=self.settings.max_bytes,
            referenced_files=self.references,
        )
        self.queues: Final = QueueSet(self.journal, self.directory, filesystem)
        self.dead_letters: Final = DeadLetterSet(self.journal, self.queues)
        self.unwritten: Final[deque[StoredDocument]] = deque()  # uncommitted copies, which change outcomes
        self.missed: Final = MissedLedger(self.directory / MISSED, filesystem, self.journal, clock)
        self._state: Final = StoreState(
            journal=self.journal,
            queues=self.queues,
            dead_letters=self.dead_letters,
            spool=self.spool,
            references=self.references,
            repetitions=self.repetitions,
            missed=self.missed,
            discarded=self._discarded,
            unfinished=self.unfinished,
            segment_bytes=self.settings.journal.segment_bytes,
        )
        self._cleaner: Final = SpoolCleaner(
            self.journal,
            self.spool,
            self.references,
            clock=clock,
            max_bytes=self.settings.max_bytes,
            wait_ns=self.settings.release_after_ns,
            save_ns=self.settings.references_save_ns,
        )

    # Lifecycle.

    def open(
        self, destinations: Iterable[Destination], *, allows_failed_disk: bool = False
    ) -> tuple[str, ...]:
        """Recover the store and return messages for the operator.

        With `allows_failed_disk`, a store on a failed disk opens as it is after a write error.
        Blocks. Raises `StorageError` or `ConfigError`.
        """
        configured = tuple(destinations)
        for destination in configured:
            check_name(destination.name)
        try:
            recovery = self.journal.open()
        except StorageError as error:
            if not allows_failed_disk or disk_errno(error) in {None, *DISK_FULL_ERRNOS}:
                raise
            recovery = self.journal.open_failed(error)
            if not self.journal.segments(LANE):  # the store is unreadable, or was never created
                with suppress(StorageError):
                    self.journal.close()
                raise
        earlier = EarlierDeadLetters(self.dead_letters)
        try:
            messages = (
                *(f"documents: {message}" for message in recovery.messages),
                *self._state.recover(configured, recovery.lanes[0].end, earlier),
            )
            self.restored_at = max(self._restored_file.read()), 0
            if recovery.lanes[0].end < self.restored_at:  # nothing has been stored since
                self.queues.hold_restored()
            for stored in earlier.corrected() if self.journal.failure is None else ():
                self.append(moved_dead_letter(stored, self.next_position()))
        except (OSError, GatewayError) as error:
            with suppress(StorageError):
                self.journal.close()
            if not isinstance(error, OSError):
                raise
            path = error.filename or self.directory
            raise StorageError(f"{path}: cannot be used: {error.strerror or error}") from error
        self._notify.release()
        return messages

    def configure(self, destinations: Iterable[Destination]) -> None:
        """Set the destinations that receive new documents. Others keep their queues. Raises `ConfigError`."""
        self._state.configure(destinations)

    def set_limits(self, *, keep_ns: int, max_bytes: int) -> None:
        """Change the retention time and the size limit while the store is open."""
        self.settings = msgspec.structs.replace(self.settings, keep_ns=keep_ns, max_bytes=max_bytes)
        self.journal.set_history_limits(keep_ns=keep_ns, max_bytes=max_bytes)
        self._cleaner.set_limit(max_bytes)

    def add_queue(self, name: str, *, max_bytes: int = UNLIMITED) -> None:
        """Make sure that a queue exists. Its limit applies until the next `configure`."""
        self.queues.ensure(name).max_bytes = max_bytes

    def close(self) -> None:
        """Flush everything to disk and close the store. Blocks. Raises `StorageFull` or `StorageError`."""
        for queue in self.queues.values():
            queue.close()
        self.step_results.close()
        try:
            if self.journal.epoch and self.journal.failure is None:
                self._cleaner.close()
        finally:
            self.journal.close()
        if self.journal.failure is None:
            self.missed.close()

    # Accepting documents.

    def put(
        self,
        document: Document,
        *,
        destinations: Iterable[str] = (),
        label: str = "",
        source: str = "",
        file_name: str = "",
        fields: Mapping[str, str] = _NO_FIELDS,
        note: str = "",
        origin: Position | None = None,
        translations: Mapping[str, Translation] = _NO_TRANSLATIONS,
        repeated_within_ns: int = 0,
        repeat_to: Collection[str] = (),
        may_miss: bool = False,
        ignores_max: bool = False,
    ) -> Receipt:
        """Accept a document. See `StoredDocument` for the metadata arguments.

        Acknowledge it to its sender only once the receipt is committed. A document without destinations is
        only stored.

        The same bytes for the same destinations and called AE title within `repeated_within_ns` are a
        duplicate from a sender that missed the acknowledgement. A duplicate gets a receipt, but is stored
        again only for destinations that rejected, discarded or missed it, and for those in `repeat_to`.
        A duplicate or a resent document takes the place of its dead letter. A duplicate of a deleted object
        is stored again even if no destination needs it.

        An optional destination with a full queue misses the document if another destination gets it, or if
        `may_miss` is true. With `ignores_max`, no queue is full.

        Raises `StorageFull` if there is currently no space, and `StorageError` if the disk has failed. In
        both cases nothing was accepted, the spool object is deleted, and the sender must resend the whole
        document.
        """
        names = tuple(sorted(set(destinations)))
        queues = [self.queues.require(name) for name in names]
        stream, now_ns = stream_name(names), self._clock.wall_ns()
        missing = self.repetitions.missing_at(
            document, stream, fields=fields, within_ns=repeated_within_ns, now_ns=now_ns
        )
        if missing is not None and repeat_to:
            missing = tuple(name for name in names if name in missing or name in repeat_to)
        replaces = self.missed.find_content(missing, document.digest) if missing else ()
        if missing is not None and (missing or self._is_deleted_object(document, stream, fields)):
            may_miss = any(queue.name not in missing and not queue.is_internal for queue in queues)
            note = exclusion_note({*excluded_by(note), *names} - {*missing})  # a rollback must not add them
            names, queues = missing, [self.queues.require(name) for name in missing]
        elif missing is not None:
            self.discard(document)
            return self.journal.save_cursors(LANE)  # committed after the original record
        if self.journal.failure is not None:  # not `StorageFull`, because waiting would not help
            self.discard(document)
            raise self.journal.failure
        try:
            self._check_capacity(document, queues)
            missed = admit(queues, document.size_bytes, is_served=may_miss, ignores_max=ignores_max)
        except StorageFull:
            self.discard(document)
            raise
        if missed:
            names = tuple(name for name in names if name not in missed)
            if not names and len(replaces) == len(missed):  # a duplicate that is already listed as missed
                self.discard(document)
                return self.journal.save_cursors(LANE)
        for name in names if self.dead_letters and (origin or missing) else ():
            id_ = origin or self.repetitions.rejected_id(document, name, fields=fields)
            if id_ and (letter := self.dead_letters.find(name, id_)):
                translation = continuing(translations.get(name, UNMAPPED), letter.remainder)
                translations = {**translations, name: translation}
                if origin is None:  # a duplicate has a new ID
                    replaces += ((name + REFUSED, id_),)
        if not document.received_ns:
            document = msgspec.structs.replace(document, received_ns=now_ns)
        stored = StoredDocument(
            position=self.next_position(),
            destinations=names,
            missed=missed,
            replaces=replaces,
            is_distinct=not (repeated_within_ns or file_name),
            document=document,
            label=label,
            source=source,
            file_name=file_name,
            origin=origin,
            fields=dict(fields),
            note=note,
            translations={
                name: translation for name, translation in translations.items() if translation.is_needed
            },
        )
        return self.append(stored)

    def _is_deleted_object(self, document: Document, stream: str, fields: Mapping[str, str]) -> bool:
        deleted_upto = self.journal.segments(LANE)[0].after
        return self.repetitions.is_deleted_object(document, stream, fields=fields, deleted_upto=deleted_upto)

    def next_position(self) -> Position:
        """Return the position of the next record."""
        epoch, number = self.journal.end(LANE)
        return self.journal.epoch, number + 1 if epoch == self.journal.epoch else 1

    def append(self, stored: StoredDocument) -> Receipt:
        """Write a record at `next_position`, regardless of the queues' limits. Raises `StorageError`."""
        document, position, stream = stored.document, stored.position, stream_name(stored.destinations)
        queues = [self.queues[name] for name in stored.destinations if not name.endswith(REFUSED)]
        for queue in queues:
            queue.expect(stream)
        batch = to_batch(
            stored=stored,
            monotonic_ns=self._clock.monotonic_ns(),
            is_clock_synchronised=self._clock.is_synchronised(),
        )
        receipt = self.journal.append(batch, lane=LANE, stream=stream)
        if document.data is None:
            self.references.add(document, position, self.journal.segments(LANE)[-1])
            self.spool.release(document.digest)
        self._state.remember(stored, receipt)
        if stored.origin is not None:
            self.unwritten.append(stored)
            receipt.on_commit(self._on_copy_written)
        for queue in queues:
            if stored.relocation is None:
                queue.add(stored)
            else:
                receipt.on_commit(partial(queue.replace_oldest, stored, stored.relocation))
        for observer in self.observers:
            observer(stored, stored.destinations)
        receipt.on_commit(partial(_wake, queues))
        return receipt

    def _on_copy_written(self) -> None:
        self.unwritten.popleft()

    def when_committed(self, receipt: Receipt, callback: Callable[[StorageError | None], None]) -> None:
        """Call `callback` with None once the receipt is committed, or with the error that prevents it."""
        self._commits.add(receipt, callback, self.journal.failure)

    def discard(self, document: Document) -> None:
        """Delete the spool object of a document that will not be passed to `put`."""
        if document.data is None:
            self._cleaner.discard(document.digest)

    def _check_capacity(self, document: Document, queues: Iterable[DocumentQueue]) -> None:
        if document.data is not None and len(document.data) > self.settings.inline_bytes_max:
            raise InvariantError(
                f"{document!r}: the journal holds at most {self.settings.inline_bytes_max} bytes inline: "
                "write it to the spool"
            )
        if document.data is None and not (
            self.spool.is_pending(document.digest) or document.digest in self.references
        ):
            raise StorageError(f"{document!r}: its object is no longer in the spool: send it again")
        if self.journal.is_blocked():
            for queue in queues:
                queue.refused += 1
            raise StorageFull(f"{self.directory}: the disk is full or too slow for the incoming documents")

    # Queues.

    def settle(
        self,
        queue: DocumentQueue,
        delivery: Delivery,
        rejection: str | None = None,
        *,
        parts: SentParts = NO_PARTS,
    ) -> Receipt:
        """Record the outcome of a delivery, whichever operation caused it, and remove it from the queue.

        The document is a dead letter afterwards if the receiver lacks any part of it. `rejection` is shown to
        users and must not contain patient data. Raises `StorageFull` or `StorageError`.
        """
        stored, name = delivery.stored, queue.name
        letter = self.dead_letters.find(name, stored.id)  # it was queued twice, and rejected the first time
        if rejection is not None:
            translation = stored.translations.get(name, UNMAPPED)
            remainder = remainder_after(continuing(translation, letter.remainder if letter else None), parts)
            if remainder is not None:
                if letter is None:
                    self.dead_letters.ensure(name).require_capacity(stored.document.size_bytes)
                if self.repetitions.has_other_version(stored.document, stored.fields, after=stored.id):
                    stored = msgspec.structs.replace(
                        stored, fields={**stored.fields, HAD_LATER_VERSION: "true"}
                    )
                self.set_aside(stored, name, rejection, remainder)
                return queue.acknowledge(delivery, has_arrived=False)
        if letter is not None:
            ended = ((name + REFUSED, stored.id),)
            self.append(
                copy_of(stored, self.next_position(), translations=stored.translations, replaces=ended)
            )
        return queue.acknowledge(delivery)

    def set_aside(
        self, stored: StoredDocument, name: str, reason: str, translation: Translation | None
    ) -> Receipt:
        """Make a document a dead letter at a destination, or replace its dead letter, regardless of `max`.

        Raises `StorageFull` or `StorageError`.
        """
        if self.journal.failure is not None:
            raise self.journal.failure
        self._check_capacity(stored.document, ())
        stream = self.dead_letters.ensure(name).stream
        translations = {name: translation} if translation is not None and translation.is_needed else {}
        return self.append(
            copy_of(
                stored, self.next_position(), destinations=(stream,), note=reason, translations=translations
            )
        )

    def replay(
        self,
        stored: StoredDocument,
        destination: str,
        *,
        translation: Translation | None = None,
        may_miss: bool = False,
        ignores_max: bool = False,
    ) -> Receipt:
        """Queue a stored document (see `documents`) again for a destination.

        Raises the same errors as `put`.
        """
        return self.put(
            stored.document,
            destinations=[destination],
            label=stored.label,
            source=stored.source,
            file_name=stored.file_name,
            fields=stored.fields,
            origin=stored.id,
            may_miss=may_miss,
            ignores_max=ignores_max,
            translations={} if translation is None else {destination: translation},
        )

    def hold(self, name: str, reason: str) -> None:
        """Hold a queue until it is released, even across restarts.

        It still accepts documents but delivers none.
        """
        self.queues.require(name).held = reason
        self.queues.save_hold_reasons()

    def release(self, name: str) -> None:
        """Release a held queue, so that delivery resumes."""
        queue = self.queues.require(name)
        queue.held = None
        self.queues.save_hold_reasons()
        queue.on_ready()

    def discard_queue(self, name: str) -> None:
        """Discard the queue and the dead letters of a destination that is no longer configured."""
        queue = self.queues.require(name)
        if queue.is_configured:
            raise ConfigError(
                f"destination {name} is still configured: remove it from the configuration first"
            )
        if queue.waiting:
            write = self._discarded.add(name, after=queue.low, last=self.journal.end(LANE))
            self.journal.run_soon(LANE, write)
        queue.close()
        del self.queues[name]
        self.dead_letters.discard(name)
        self.missed.clear(name)
        self.journal.remove_cursor(name, lane=LANE)
        self.queues.save_hold_reasons()

    def documents(self, *, after: Position = (0, 0), since_ns: int = 0) -> Iterator[StoredDocument]:
        """Yield all stored documents after a position, oldest first. Blocks, and may run on any thread.

        Documents received before `since_ns` may be omitted.
        """
        return self._state.documents(after=after, since_ns=since_ns)

    def completed(self) -> dict[str, Acknowledged]:
        """Return a snapshot of the records that are no longer waiting or dead letters, by stream."""
        queues = {name: queue.acknowledged() for name, queue in self.queues.items()}
        return queues | {letters.stream: letters.ended() for letters in self.dead_letters.values()}

    def size_bytes(self) -> int:
        """Return the total size of the documents on disk."""
        return sum(segment.size for segment in self.journal.segments(LANE)) + self.references.total_bytes()

    # Maintenance.

    def maintain(self) -> None:
        """Do the periodic work: apply age and size limits, save cursors and release unreferenced objects.

        Does no I/O.
        """
        for queue in self.queues.values():
            queue.maintain()
        for letters in self.dead_letters.values():
            letters.maintain()
        if self.journal.failure is None:
            self._cleaner.prepare()
        self.apply_retention()

    def apply_retention(self) -> None:
        """Do the part of `maintain` that deletes records and objects."""
        retention = self.journal.retention
        with retention.suspended() if retention and self.is_retention_held() else nullcontext():
            self.journal.maintain()
        if self.journal.failure is None:
            self.missed.maintain()
            self._cleaner.clean()


def _wake(queues: Iterable[DocumentQueue]) -> None:
    for queue in queues:
        queue.on_ready()
