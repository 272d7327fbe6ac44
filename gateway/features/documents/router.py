"""The documents of a running gateway: accepted, routed, sent. Nothing exists before `start`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.aio.patient_thread import PatientThread
from gateway.aio.threads import Worker
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.document import Document
from gateway.core.errors import InvariantError, StorageError
from gateway.disk.database import storage_faults
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.record import Position
from gateway.features.documents.catalogue import DocumentCatalogue
from gateway.features.documents.fatal_attempts import FatalAttempts
from gateway.features.documents.levels import levels
from gateway.features.documents.ordering import KeysOf
from gateway.features.documents.records import LANE, StoredDocument, exclusion_note
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.sender import DocumentSender, Left, Send, committed
from gateway.features.documents.store import Destination, DocumentSettings, DocumentStore
from gateway.features.documents.trail import DocumentTrail, NoTrail
from gateway.features.documents.translation import Translation
from gateway.pipeline.journal.journal import system_boot_id

T = TypeVar("T")

_log = logging.getLogger("gateway.documents")

BRIEF_BYTES_MAX: Final = 100_000  # a longer one is worth a thread


class QueueStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One destination now."""

    name: str
    is_configured: bool  # False: documents still wait for it
    waiting: int
    waiting_bytes: int
    oldest_ns: int | None  # when the one came in that waits for the longest
    delivered: int  # since start
    refused: int  # put aside, until somebody sends them again
    lost: int  # were on disk, and are damaged or gone
    held: str | None  # why a person holds it
    trouble: str  # why nothing arrives; empty while it does
    unconfirmed: int = 0  # of those that wait: they were sent, and their confirmation follows
    awaiting_confirmation: int = 0  # as above, but without those that are being sent in parallel


class DocumentService:
    """For the event loop. `run` and each `deliver` are tasks of their owner."""

    def __init__(
        self,
        journal: Path,
        *,
        clock: Clock,
        settings: DocumentSettings | None = None,
        trail: DocumentTrail | None = None,
    ) -> None:
        """`journal`: the directory of the gateway's journal."""
        self.trail: Final = trail or NoTrail()
        self._journal: Final = journal
        self._clock: Final = clock
        self._settings: Final = settings or DocumentSettings()
        self._worker: Worker | None = None  # reads what is sent
        self._fatal: FatalAttempts | None = None
        self._spooler: Final = PatientThread("documents-spool")  # for large documents in memory
        self.finder: Final = Worker("documents-find")  # reads for people, and holds up no delivery
        self._lister: Final = Worker("documents-list")  # as above, and waits for no search in documents
        self._catalogue: DocumentCatalogue | None = None  # since somebody asked for it
        self._is_reading_back = False
        self.senders: Final[dict[str, DocumentSender]] = {}
        self._routes = Routes([], destinations=[])
        self.store: DocumentStore | None = None
        self.unrouted = 0  # since start: documents that no route took

    async def start(self, destinations: Iterable[Destination], routes: Iterable[Route]) -> None:
        """Recover what is on disk. Raises `ConfigError` or `StorageError`."""
        there = tuple(destinations)
        self._routes = Routes(routes, destinations=[one.name for one in there])
        worker = Worker("documents")
        store = DocumentStore(
            self._journal,
            filesystem=RealFileSystem(),
            notify=asyncio.get_running_loop().call_soon_threadsafe,
            clock=self._clock,
            settings=self._settings,
        )
        fatal = FatalAttempts(store.directory, boot_id=system_boot_id(), worker=worker)

        def recover() -> tuple[str, ...]:
            messages = store.open(there)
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
        """Raises `ConfigError`, and nothing has changed. What waits for a removed destination stays."""
        there = tuple(destinations)
        wanted = Routes(routes, destinations=[one.name for one in there])
        self.opened()[0].configure(there)
        self._routes = wanted

    async def run(self) -> None:
        """Care for the store until cancelled, and for the list of documents once somebody asked for it."""
        store, _ = self.opened()
        while True:
            store.maintain()
            catalogue = self._catalogue
            if catalogue is not None and catalogue.has_unread and not self._is_reading_back:
                self._is_reading_back = True
                self._lister.submit(catalogue.read_back, done=self._read_back, failed=self._read_back)
            await asyncio.sleep(1)

    def _read_back(self, error: BaseException | None) -> None:
        self._is_reading_back = False
        if error is not None:  # whoever asks next begins anew, and is told
            self._catalogue = None

    async def stop(self) -> None:
        """Once all tasks have ended. Raises `StorageError` where something accepted is not on disk."""
        store, worker = self.opened()
        self.store = self._worker = None
        self._spooler.close()
        self.finder.close()  # ends soon: see `documents`
        self._lister.close()
        if self._catalogue is not None:
            self._catalogue.close()
            self._catalogue = None
        worker.close()  # it may still read
        if self._fatal is not None:
            self._fatal.close()
        store.close()

    async def receive(
        self, type_: str, chunks: Iterable[bytes] | bytes, *, thread: PatientThread
    ) -> Document:
        """A document to `accept`: in memory, or in the spool where it is large.

        `chunks` are read on the thread and may block for as long as they like. Raises what they raise, and
        `StorageError`.
        """
        store, _ = self.opened()
        if isinstance(chunks, bytes):
            if len(chunks) <= BRIEF_BYTES_MAX:
                return self.in_memory(type_, chunks)
            chunks = [chunks]

        def read() -> Document:
            start: list[bytes] = []
            size, pieces = 0, iter(chunks)
            for chunk in pieces:
                start.append(chunk)
                size += len(chunk)
                if size > store.settings.inline_bytes_max:
                    break
            else:
                return Document.of(type_, b"".join(start))  # of a single chunk that is no copy
            with store.spool.begin(type_) as incoming:
                while start:
                    incoming.write(start.pop(0))
                for chunk in pieces:
                    incoming.write(chunk)
                return incoming.finish()

        return await thread.run(read)

    def in_memory(self, type_: str, data: bytes) -> Document:
        """A short document that came in now."""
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
        unfit: Collection[str] = (),
        not_to: Collection[str] = (),
    ) -> tuple[str, ...]:
        """Store a document for everybody whose route it takes: who they are, once it is on disk.

        `sender`: who brought it, for the audit. `unfit`: maps that are for other documents. `not_to`:
        destinations to leave out. Raises as `DocumentStore.put`; nothing was accepted then.
        """
        store, _ = self.opened()
        if document.data is not None and len(document.data) > store.settings.inline_bytes_max:
            document = await self.receive(document.type, [document.data], thread=self._spooler)
        if store.journal.is_blocked():
            await self.have_room()
        done: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
        names = self.put(
            document,
            fields=fields,
            label=label,
            source=source,
            sender=sender,
            file_name=file_name,
            repeated_within_ns=repeated_within_ns,
            unfit=unfit,
            not_to=not_to,
            then=lambda error: None if done.done() else done.set_result(error),
        )
        if error := await done:
            raise error
        return names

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
        unfit: Collection[str] = (),
        not_to: Collection[str] = (),
    ) -> tuple[str, ...]:
        """As `accept`, without waiting: `then` is called once it is on disk, or with why it will not be."""
        store, _ = self.opened()
        translations = self._routes.destinations(document.type, fields, source=source, unfit=unfit)
        if not_to:
            translations = {name: one for name, one in translations.items() if name not in not_to}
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
        )
        position = store.journal.end(LANE)
        self.unrouted += not names and not not_to

        def settle(error: StorageError | None) -> None:
            if error is None and position != before:  # else it is a repetition, and was stored before
                self.trail.received(position, document, source=source, sender=sender, label=label)
            then(error)

        store.tell(receipt, settle)
        return names

    @property
    def has_room(self) -> bool:
        """Whether the disk keeps up."""
        return not self.opened()[0].journal.is_blocked()

    async def have_room(self) -> None:
        """Return once more can be stored: in a burst the disk is behind. Raises `StorageError`."""
        store, _ = self.opened()
        while store.journal.is_blocked() and not store.journal.is_full:
            await committed(store.journal.save_cursors(LANE), store)

    async def deliver(
        self,
        name: str,
        send: Send,
        *,
        left: Left = lambda _stored: (),
        at_once: int = 1,
        keys_of: KeysOf | None = None,
        is_held_when_refused: bool = False,
    ) -> None:
        """Send what waits for a destination, until cancelled. Nothing is sent once the disk has failed.

        `at_once`, `keys_of` and `is_held_when_refused`: as of `DocumentSender`.
        """
        store, worker = self.opened()
        queue = store.queues[name]
        sender = self.senders[name] = DocumentSender(
            store,
            queue,
            send,
            worker=worker,
            left=left,
            at_once=at_once,
            keys_of=keys_of,
            is_held_when_refused=is_held_when_refused,
            trail=self.trail,
            fatal=self._fatal,
        )
        try:
            await sender.run()
        except StorageError as error:
            sender.trouble = str(error)
            _log.error(
                "documents are not delivered any more", extra={"destination": name, "reason": str(error)}
            )
            await asyncio.Event().wait()
        finally:
            if self.senders.get(name) is sender:
                del self.senders[name]

    def routed(
        self, type_: str, fields: Mapping[str, str], *, source: str, unfit: Collection[str]
    ) -> Mapping[str, Translation]:
        """Return what the current routes would send to each destination. Safe on any thread."""
        return self._routes.destinations(type_, fields, source=source, unfit=unfit)

    def translation(
        self, stored: StoredDocument, name: str, fields: Mapping[str, str], *, unfit: Collection[str]
    ) -> Translation | None:
        """What today's routes send of a document to a destination; None: the document itself.

        Where no route takes it there, a destination that gets whole documents gets it all the same.
        """
        type_, source = stored.document.type, stored.source
        found = self._routes.destinations(type_, fields, source=source, unfit=unfit).get(name)
        return found or (None if self._routes.takes_whole(name) else Translation(maps=()))

    def documents(self, *, after: Position = (0, 0), since_ns: int = 0) -> Iterator[StoredDocument]:
        """As `DocumentStore.documents`, for a thread. Raises `StorageError` also where the service stops."""
        store, _ = self.opened()
        for stored in store.documents(after=after, since_ns=since_ns):
            if self.store is not store:
                raise StorageError("documents are not served any more")
            yield stored

    async def look_up(self, work: Callable[[DocumentCatalogue], T]) -> T:
        """`work(catalogue)` on a thread, with all that is on disk now."""
        store, _ = self.opened()
        await committed(store.journal.save_cursors(LANE), store)  # only what is on disk can be read
        acknowledged = {name: queue.acknowledged() for name, queue in store.queues.items()}

        def look() -> T:
            catalogue = self._catalogue or DocumentCatalogue(lambda after: store.journal.reader(LANE, after))
            self._catalogue = catalogue
            try:
                with storage_faults("the list of documents, in the folder for temporary files"):
                    catalogue.read_on(
                        store.journal.segments(LANE), acknowledged, is_wanted=lambda: self.store is store
                    )
                    return work(catalogue)
            except StorageError:  # it may have half of a file: whoever asks next begins anew
                self._catalogue = None
                catalogue.close()
                raise

        return await self._lister.run(look)

    def status(self) -> tuple[QueueStatus, ...]:
        """Every configured destination, and others that documents wait for."""
        if self.store is None:
            return ()
        return tuple(self._status(self.store))

    def _status(self, store: DocumentStore) -> Iterator[QueueStatus]:
        for name, queue in store.queues.items():
            aside, sender = store.refused(name), self.senders.get(name)
            refused = 0 if aside is None else aside.waiting
            if not queue.is_aside and (queue.is_configured or queue.waiting or refused):
                yield QueueStatus(
                    name=name,
                    is_configured=queue.is_configured,
                    waiting=queue.waiting,
                    waiting_bytes=queue.waiting_bytes,
                    oldest_ns=queue.oldest_ns,
                    delivered=queue.delivered,
                    refused=refused,
                    lost=queue.lost,
                    held=queue.held,
                    trouble="" if sender is None else sender.trouble or sender.unconfirmed_reason,
                    unconfirmed=queue.unconfirmed,
                    awaiting_confirmation=0 if sender is None else sender.awaiting_confirmation,
                )

    def levels(self) -> tuple[Level, ...]:
        """For the metrics."""
        return () if self.store is None else tuple(levels(self.store))

    def opened(self) -> tuple[DocumentStore, Worker]:
        """The store, and the thread that reads from it. Raises `InvariantError` where it does not run."""
        if self.store is None or self._worker is None:
            raise InvariantError("documents: used before `start` or after `stop`")
        return self.store, self._worker
