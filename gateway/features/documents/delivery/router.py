"""Accepts, routes and delivers the documents of a running gateway. The store is opened by `start`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tasks.threads import Worker
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import SizedChunks
from gateway.core.documents.document import Document
from gateway.core.documents.document_envelope import NO_ENVELOPE, sender_envelope
from gateway.core.errors import InvariantError, StorageError, StorageFull
from gateway.core.health.accounting import OnLoss, ignore_loss
from gateway.disk.database import storage_errors
from gateway.disk.record import Position
from gateway.disk.state_directory import DOCUMENTS
from gateway.features.documents.delivery.commit_wait import wait_unless_full
from gateway.features.documents.delivery.fatal_attempts import FatalAttempts
from gateway.features.documents.delivery.ordering import KeysOf
from gateway.features.documents.delivery.sender import DocumentSender, PartsOf, Send, wait_committed
from gateway.features.documents.records import LANE, StoredDocument, exclusion_note
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.storage.capacity import has_capacity
from gateway.features.documents.storage.catalogue import CACHE_KB, FULL_DISK_CACHE_KB, DocumentCatalogue
from gateway.features.documents.storage.levels import levels
from gateway.features.documents.storage.parts import NO_PARTS
from gateway.features.documents.storage.rejected import RejectedStore
from gateway.features.documents.storage.responses import ResponseStore
from gateway.features.documents.storage.store import Destination, DocumentSettings, DocumentStore
from gateway.features.documents.storage.version_index import VersionIndex
from gateway.features.documents.trail import DocumentTrail
from gateway.features.documents.translation import Translation

T = TypeVar("T")

_log = logging.getLogger("gateway.documents")

INLINE_BYTES_MAX: Final = 100_000  # a larger document is handled in a worker thread


class QueueStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The current status of one destination's queue."""

    name: str
    is_configured: bool  # False if it was removed but still has documents
    waiting: int
    waiting_bytes: int
    oldest_ns: int | None  # arrival time of the oldest waiting document
    delivered: int  # documents delivered since the start
    refused: int  # dead-lettered documents, kept until an operator resends them
    lost: int  # stored documents that are damaged or missing
    held: str | None  # the operator's hold reason, or None
    last_error: str  # the delivery error; empty while delivery works
    unconfirmed: int = 0  # waiting documents that were sent and await confirmation
    awaiting_confirmation: int = 0  # like `unconfirmed`, but excluding parallel sends in progress
    held_back: int = 0  # counted in both, but not sent yet: an earlier version of the object goes first
    is_optional: bool = False
    missed: int = 0  # stored documents that did not fit into the queue
    missed_expired: int = 0  # missed documents that are no longer stored


class DocumentService:
    """Stores, routes and delivers documents. For use on the event loop.

    The owner runs `run` and each `deliver` as tasks.
    """

    def __init__(
        self,
        journal: Path,
        *,
        clock: Clock,
        settings: DocumentSettings | None = None,
        trail: DocumentTrail | None = None,
    ) -> None:
        """`journal` is the directory of the gateway's journal."""
        self.trail: Final = trail or DocumentTrail()
        self.on_loss: OnLoss = ignore_loss  # for a document that a destination lacks, without a dead letter
        self.responses: Final = ResponseStore(journal / DOCUMENTS)
        self.rejected: Final = RejectedStore(journal / DOCUMENTS)
        self.versions: Final = VersionIndex(journal / DOCUMENTS)
        self._journal: Final = journal
        self._clock: Final = clock
        self._settings: Final = settings or DocumentSettings()
        self._worker: Worker | None = None  # reads documents for delivery
        self._fatal: FatalAttempts | None = None
        self._spooler: Final = DetachedWorker("documents-spool")  # spools large in-memory documents
        self.finder: Final = Worker("documents-find")  # reads for users without delaying deliveries
        self._lister: Final = Worker("documents-list")  # serves lists without waiting for content searches
        self._catalogue: DocumentCatalogue | None = None  # created by the first query
        self._is_indexing = False
        self.senders: Final[dict[str, DocumentSender]] = {}
        self._routes = Routes([], destinations=[])
        self.store: DocumentStore | None = None
        self.resending: Final = asyncio.Lock()  # held while dead letters or stored documents are requeued
        self.relocating: Final = asyncio.Lock()  # held while a queue moves; see `missed.relocation`
        self.unrouted = 0  # documents that matched no route since the start

    async def start(
        self,
        destinations: Iterable[Destination],
        routes: Iterable[Route],
        *,
        allows_failed_disk: bool = False,
    ) -> None:
        """Recover the documents on disk with `DocumentStore.open`. Raises `ConfigError` or `StorageError`."""
        configured = tuple(destinations)
        self._routes = Routes(routes, destinations=[destination.name for destination in configured])
        worker = Worker("documents")
        store = DocumentStore(
            self._journal,
            filesystem=current_environment().filesystem,
            notify=asyncio.get_running_loop().call_soon_threadsafe,
            clock=self._clock,
            settings=self._settings,
        )
        store.observers.append(self.responses.add_record)
        fatal = FatalAttempts(store.directory, boot_id=current_environment().boot_id(), worker=worker)

        def recover() -> tuple[str, ...]:
            messages = store.open(configured, allows_failed_disk=allows_failed_disk)
            fatal.open(store.journal.epoch)
            return messages

        try:
            messages = await worker.run(recover)
        except BaseException:
            worker.close()
            raise
        for message in messages:
            _log.warning("recovered", extra={"found": message})
        self.store, self._worker, self._fatal = store, worker, fatal

    def reload(self, destinations: Iterable[Destination], routes: Iterable[Route]) -> None:
        """Apply new destinations and routes. Documents waiting for a removed destination are kept.

        Raises `ConfigError` without changing anything.
        """
        configured = tuple(destinations)
        new_routes = Routes(routes, destinations=[destination.name for destination in configured])
        self.require_open()[0].configure(configured)
        self._routes = new_routes

    async def run(self) -> None:
        """Maintain the store until cancelled, and build the catalogue in the background after the first
        query.
        """
        store, _ = self.require_open()
        while True:
            store.maintain()
            catalogue = self._catalogue
            if catalogue is not None and catalogue.has_unread and not self._is_indexing:
                self._is_indexing = True
                self._lister.submit(self._index_older, done=self._on_indexed, failed=self._on_indexed)
            await asyncio.sleep(1)

    def _index_older(self) -> None:
        try:
            if self._catalogue is not None:
                self._catalogue.index_older()
        except Exception:  # the next query rebuilds the catalogue and gets the error
            self._discard_catalogue()
            raise

    def _on_indexed(self, _error: BaseException | None) -> None:
        self._is_indexing = False

    def _discard_catalogue(self) -> None:
        catalogue, self._catalogue = self._catalogue, None
        if catalogue is not None:
            catalogue.close()

    async def stop(self) -> None:
        """Close the store after all tasks have ended.

        Raises `StorageError` if an accepted document is not on disk.
        """
        store, worker = self.require_open()
        self.store = self._worker = None
        self._spooler.close()
        self.finder.close()  # returns promptly: see `documents`
        self._lister.close()
        self._discard_catalogue()
        self.responses.close()
        try:
            self.rejected.close()
        except StorageError as error:
            _log.warning("cannot store rejected messages", extra={"reason": str(error)})
        self.versions.close()
        worker.close()  # it may still be reading
        if self._fatal is not None:
            self._fatal.close()
        store.close()

    async def receive(
        self, type_: str, chunks: Iterable[bytes] | bytes, *, thread: DetachedWorker
    ) -> Document:
        """Read a document for `accept`, into memory or, if it is large, into the spool.

        `chunks` is iterated on `thread` and may block indefinitely. Raises `StorageError` or whatever
        `chunks` raises.
        """
        store, _ = self.require_open()
        if isinstance(chunks, bytes):
            if len(chunks) <= INLINE_BYTES_MAX:
                return self.in_memory(type_, chunks)
            chunks = [chunks]

        def read() -> Document:
            start: list[bytes] = []
            size, remaining = 0, iter(chunks)
            expected = chunks.size_bytes() if isinstance(chunks, SizedChunks) else 0
            for chunk in remaining:
                start.append(chunk)
                size += len(chunk)
                if max(size, expected) > store.settings.inline_bytes_max:
                    break
            else:
                return Document.of(type_, b"".join(start))  # joining a single chunk does not copy it
            with store.spool.start_object(type_) as incoming:
                while start:
                    incoming.write(start.pop(0))
                for chunk in remaining:
                    incoming.write(chunk)
                return incoming.finish()

        return await thread.run(read)

    def now_ns(self) -> int:
        """Return the time of the gateway's wall clock."""
        return self._clock.wall_ns()

    def in_memory(self, type_: str, data: bytes) -> Document:
        """Create a small in-memory document, timestamped now."""
        return Document.of(type_, data, received_ns=self._clock.wall_ns())

    async def accept(
        self,
        document: Document,
        *,
        fields: Mapping[str, str],
        label: str = "",
        source: str = "",
        sender: str = "",
        file_name: str = "",
        repeated_within_ns: int = 0,
        repeat_to: Collection[str] = (),
        unfit: Collection[str] = (),
        not_to: Collection[str] = (),
        envelope: Mapping[str, str] = NO_ENVELOPE,
        on_new: Callable[[Position], None] | None = None,
    ) -> tuple[str, ...]:
        """Store a document for all destinations whose routes match, and return their names once it is on
        disk.

        `sender` and `envelope` are as in `DocumentIntake.accept`, and are stored with `fields`.
        `unfit` lists maps that do not apply to the document.
        `not_to` lists destinations to exclude. `on_new` gets the document's ID once it is on disk, unless it
        is a duplicate. Raises the same errors as `DocumentStore.put`, in which case nothing was accepted.
        """
        store, _ = self.require_open()
        if document.data is not None and len(document.data) > store.settings.inline_bytes_max:
            document = await self.receive(document.type, [document.data], thread=self._spooler)
        if self.relocating.locked():
            all_fields = {**fields, **sender_envelope(sender), **envelope}
            routed = self.preview_routing(document.type, all_fields, source=source, unfit=unfit)
            await self._wait_for_relocation(routed, document.size_bytes)
        if store.journal.is_blocked():
            await self.wait_for_capacity()
        done: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
        names = self.put(
            document,
            fields=fields,
            label=label,
            source=source,
            sender=sender,
            file_name=file_name,
            repeated_within_ns=repeated_within_ns,
            repeat_to=repeat_to,
            unfit=unfit,
            not_to=not_to,
            envelope=envelope,
            on_new=on_new,
            then=lambda error: None if done.done() else done.set_result(error),
        )
        if error := await done:
            raise error
        return names

    async def _wait_for_relocation(self, names: Iterable[str], size_bytes: int) -> None:
        """Wait if a destination would miss a document only because its queue is moving."""
        store, _ = self.require_open()
        moving = [store.queues[name] for name in names if store.queues[name].relocating_upto]
        if any(has_capacity(queue, size_bytes) for queue in moving) and not store.journal.is_full:
            await self.relocating.acquire()
            self.relocating.release()

    def put(
        self,
        document: Document,
        *,
        fields: Mapping[str, str],
        label: str,
        source: str,
        sender: str,
        then: Callable[[StorageError | None], None],
        file_name: str = "",
        repeated_within_ns: int = 0,
        repeat_to: Collection[str] = (),
        unfit: Collection[str] = (),
        not_to: Collection[str] = (),
        envelope: Mapping[str, str] = NO_ENVELOPE,
        on_new: Callable[[Position], None] | None = None,
    ) -> tuple[str, ...]:
        """Store a document like `accept`, without waiting.

        `then` is called with None once it is on disk, or with the error.
        """
        store, _ = self.require_open()
        fields = {**fields, **sender_envelope(sender), **envelope}
        translations = self._routes.destinations(document.type, fields, source=source, unfit=unfit)
        if not_to:
            translations = {
                name: translation for name, translation in translations.items() if name not in not_to
            }
        names = tuple(translations)
        before = store.journal.end(LANE)
        receipt = store.put(
            document,
            destinations=names,
            label=label,
            source=source,
            file_name=file_name,
            fields=fields,
            note=exclusion_note(not_to),
            translations=translations,
            repeated_within_ns=repeated_within_ns,
            repeat_to=repeat_to,
        )
        position = store.journal.end(LANE)
        self.unrouted += not names and not not_to

        def on_committed(error: StorageError | None) -> None:
            if error is None and position != before:  # otherwise it is a duplicate that was stored earlier
                self.trail.record_receipt(position, document, source=source, sender=sender, label=label)
                if on_new is not None:
                    on_new(position)
                for name in names if store.missed.is_used else ():
                    if store.missed.has(name, position):
                        self.trail.record_miss(position, name)
            then(error)

        store.when_committed(receipt, on_committed)
        return names

    @property
    def has_capacity(self) -> bool:
        """Whether `put` can be used: the disk is keeping up with writes, and no queue is moving."""
        return not (self.require_open()[0].journal.is_blocked() or self.relocating.locked())

    async def wait_for_capacity(self) -> None:
        """Wait until the journal accepts more writes, as the disk can lag during a burst.

        Raises `StorageError`.
        """
        store, _ = self.require_open()
        while store.journal.is_blocked() and not store.journal.is_full:
            await wait_committed(store.journal.save_cursors(LANE), store)

    async def deliver(
        self,
        name: str,
        send: Send,
        *,
        parts_of: PartsOf = lambda _stored: NO_PARTS,
        at_once: int = 1,
        keys_of: KeysOf | None = None,
        is_held_when_refused: bool = False,
    ) -> None:
        """Deliver a destination's queue until cancelled. Nothing is sent after the disk has failed.

        See `DocumentSender` for `at_once`, `keys_of` and `is_held_when_refused`.
        """
        store, worker = self.require_open()
        queue = store.queues[name]
        sender = self.senders[name] = DocumentSender(
            store,
            queue,
            send,
            worker=worker,
            parts_of=parts_of,
            at_once=at_once,
            keys_of=keys_of,
            is_held_when_refused=is_held_when_refused,
            trail=self.trail,
            fatal=self._fatal,
            responses=self.responses,
        )
        try:
            if store.journal.failure is not None:  # every start would send the first document again
                raise store.journal.failure
            await sender.run()
        except StorageError as error:
            sender.last_error = str(error)
            _log.error("document delivery has stopped", extra={"destination": name, "reason": str(error)})
            await asyncio.Event().wait()
        finally:
            if self.senders.get(name) is sender:
                del self.senders[name]

    def preview_routing(
        self, type_: str, fields: Mapping[str, str], *, source: str, unfit: Collection[str]
    ) -> Mapping[str, Translation]:
        """Return what the current routes would send to each destination. Safe on any thread."""
        return self._routes.destinations(type_, fields, source=source, unfit=unfit)

    def accepts_unmapped(self, name: str) -> bool:
        """Return whether the current routes send a destination more than the output of maps."""
        return self._routes.accepts_unmapped(name)

    def documents(self, *, after: Position = (0, 0), since_ns: int = 0) -> Iterator[StoredDocument]:
        """Yield stored documents like `DocumentStore.documents`, for use in a worker thread.

        Also raises `StorageError` if the service stops in the meantime.
        """
        store, _ = self.require_open()
        for stored in store.documents(after=after, since_ns=since_ns):
            if self.store is not store:
                raise StorageError("the documents service has stopped")
            yield stored

    async def query_catalogue(self, work: Callable[[DocumentCatalogue], T]) -> T:
        """Update the catalogue even on a full disk, then run `work(catalogue)` in a worker thread."""
        store, _ = self.require_open()
        await wait_unless_full(store)
        acknowledged, unwritten = store.completed(), tuple(store.unwritten)

        def query(cache_kb: int) -> T:
            catalogue = self._catalogue or DocumentCatalogue(
                lambda after: store.journal.reader(LANE, after), store.missed.has, cache_kb=cache_kb
            )
            self._catalogue = catalogue
            try:
                with storage_errors("the document list in the temporary directory"):
                    catalogue.index_new(
                        store.journal.segments(LANE),
                        acknowledged,
                        is_wanted=lambda: self.store is store,
                        unwritten=unwritten,
                    )
                    catalogue.index_no_effects(self.responses.no_effects)
                    return work(catalogue)
            except StorageError:  # a segment may be partly indexed, so the next query starts again
                self._discard_catalogue()
                raise

        try:
            return await self._lister.run(partial(query, CACHE_KB))
        except StorageFull:
            return await self._lister.run(partial(query, FULL_DISK_CACHE_KB))

    def status(self) -> tuple[QueueStatus, ...]:
        """Return the status of every configured destination, and of removed ones that still
        have documents.
        """
        if self.store is None:
            return ()
        return tuple(self._status(self.store))

    def _status(self, store: DocumentStore) -> Iterator[QueueStatus]:
        for name, queue in store.queues.items():
            dead_letter_count, sender = len(store.dead_letters.get(name, ())), self.senders.get(name)
            missed, expired = store.missed.count(name), store.missed.expired[name]
            undelivered = queue.waiting + dead_letter_count + missed + expired
            if queue.is_configured or undelivered:
                yield QueueStatus(
                    name=name,
                    is_configured=queue.is_configured,
                    waiting=queue.waiting,
                    waiting_bytes=queue.waiting_bytes,
                    oldest_ns=queue.oldest_ns,
                    delivered=queue.delivered,
                    refused=dead_letter_count,
                    lost=queue.lost,
                    held=queue.held,
                    last_error="" if sender is None else sender.last_error or sender.unconfirmed_reason,
                    unconfirmed=queue.unconfirmed,
                    awaiting_confirmation=0 if sender is None else sender.awaiting_confirmation,
                    held_back=0 if sender is None else sender.held_back,
                    is_optional=queue.is_optional,
                    missed=missed,
                    missed_expired=expired,
                )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the storage usage, for the metrics."""
        return () if self.store is None else tuple(levels(self.store))

    def require_open(self) -> tuple[DocumentStore, Worker]:
        """Return the store and its reader thread. Raises `InvariantError` if the service is not running."""
        if self.store is None or self._worker is None:
            raise InvariantError("documents: used before `start` or after `stop`")
        return self.store, self._worker
