"""Operator actions on documents: find, read, hold, release, dead-letter, resend and discard."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Final, TypeAlias, TypeVar

import msgspec

from gateway.core.documents.document import DOCUMENT_BYTES_MAX, Document
from gateway.core.errors import GatewayError, StorageFull
from gateway.disk.record import Position
from gateway.features.documents.delivery.commit_wait import wait_for_retention, wait_readable
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE, StoredDocument, id_text
from gateway.features.documents.resending.gate import BATCH_MAX, Gate, UnknownEditError
from gateway.features.documents.resending.reading import (
    entry_of,
    position_before,
)
from gateway.features.documents.resending.routing import ResendRules
from gateway.features.documents.storage.catalogue import DocumentCatalogue
from gateway.features.documents.storage.dead_letters import DeadLetters
from gateway.features.documents.storage.decisions import NO_OVERRIDES, Overrides, Resent
from gateway.features.documents.storage.queue import DocumentQueue
from gateway.features.documents.storage.search import DocumentMatch, DocumentQuery, ReadFields, matching
from gateway.features.documents.storage.spool import Spool

T = TypeVar("T")

FOUND_MAX: Final = 10_000
NO_DOCUMENT: Final = ((0, 0),)  # an ID that matches no document
PART_BYTES: Final = 4 << 20  # chunk size when a document is downloaded in parts

Load: TypeAlias = Callable[[int], bytes]
OnDiscarded: TypeAlias = Callable[[Iterable[Position]], None]  # called even if a later step fails


class DocumentOperationError(GatewayError):
    """A document operation was rejected. The message gives the reason."""


class DocumentNotFoundError(DocumentOperationError):
    """The document does not exist."""


class DocumentOperations:
    """Operator actions, for use on the event loop.

    Methods raise `DocumentOperationError`, or `StorageError` if the disk fails.
    """

    def __init__(
        self,
        service: DocumentService,
        *,
        read_fields: ReadFields,
        rules: Callable[[], ResendRules],
    ) -> None:
        """`read_fields` reads a document's fields, and may block.

        `rules` returns the current configuration.
        """
        self._rules: Final = rules
        self._lock: Final = service.resending  # otherwise two users could resend the same dead letter
        self._service: Final = service
        self._read_fields: Final = read_fields

    async def find(self, query: DocumentQuery, *, limit: int = FOUND_MAX) -> tuple[list[DocumentMatch], int]:
        """Return the newest matching documents, oldest first, and the number of older matches that were
        omitted.
        """
        query = await self._resolve_where(query)

        def search(catalogue: DocumentCatalogue) -> tuple[list[DocumentMatch], int]:
            matches = catalogue.find(query, limit)
            more = len(catalogue.ids(query)) - limit if len(matches) == limit else 0
            return matches[::-1], more

        return await self._service.query_catalogue(search)

    async def page(self, query: DocumentQuery, *, limit: int) -> tuple[list[DocumentMatch], bool]:
        """Return the newest matching documents, newest first, and whether there are more."""
        query = await self._resolve_where(query)
        matches = await self._service.query_catalogue(lambda catalogue: catalogue.find(query, limit + 1))
        return matches[:limit], len(matches) > limit

    async def _resolve_where(self, query: DocumentQuery) -> DocumentQuery:
        """Return the query with its `where` filter replaced by the IDs of the documents that match it.

        This is the only step of a search that reads document content.
        """
        if not query.where:
            return query
        rest = msgspec.structs.replace(query, where={})
        candidates = await self._service.query_catalogue(lambda catalogue: catalogue.ids(rest))
        documents = self._service.documents(since_ns=query.since_ns)
        matching_ids = await self._service.finder.run(
            lambda: matching(documents, candidates, query.where, self._read_fields)
        )
        return msgspec.structs.replace(rest, ids=tuple(matching_ids) or NO_DOCUMENT)

    async def get(self, id_: Position) -> DocumentMatch:
        """Return one document's metadata. Raises `DocumentNotFoundError` if it does not exist."""
        matches, _ = await self.find(DocumentQuery(ids=(id_,)))
        if not matches:
            raise DocumentNotFoundError(f"document {id_text(id_)} not found; it may have been deleted")
        return matches[0]

    async def content(self, id_: Position) -> bytes:
        """Return a document's content."""

        def read(document: Document, load: Load) -> bytes:
            if document.size_bytes > DOCUMENT_BYTES_MAX:
                expected = f"at most {DOCUMENT_BYTES_MAX}: send it to a directory with `replay`"
                raise DocumentOperationError(
                    f"document {id_text(id_)} has {document.size_bytes} bytes, expected {expected}"
                )
            return load(0)

        return await self.with_content(await self.get(id_), read)

    async def part(self, id_: Position, offset: int) -> tuple[bytes, int]:
        """Return a chunk of a document from `offset`, and the document's total size.

        Before the first chunk is returned, the integrity of the whole document is verified.
        """

        def read(stored: StoredDocument, spool: Spool) -> tuple[bytes, int]:
            document = stored.document
            if not 0 <= offset <= document.size_bytes:
                raise ValueError(f"from: found {offset}, expected at most {document.size_bytes}")
            if offset == 0:
                for _ in spool.chunks(document):
                    pass
            return spool.part(document, offset, PART_BYTES), document.size_bytes

        return await self.with_stored(id_, read)

    async def with_content(self, entry: DocumentMatch, work: Callable[[Document, Load], T]) -> T:
        """Run `work(document, load)` in a worker thread.

        `load(n)` returns about n bytes, or all of them if n is 0.
        """
        return await self._read(
            entry, lambda stored, spool: work(stored.document, lambda most: spool.read(stored.document, most))
        )

    async def with_stored(self, id_: Position, work: Callable[[StoredDocument, Spool], T]) -> T:
        """Run `work` with a document's record and the spool, in a worker thread."""
        return await self._read(await self.get(id_), work)

    async def _read(self, entry: DocumentMatch, work: Callable[[StoredDocument, Spool], T]) -> T:
        store, _ = self._service.require_open()
        unwritten = next((stored for stored in store.unwritten if stored.position == entry.position), None)

        def read() -> T:
            stored = unwritten or next(self._service.documents(after=position_before(entry.position)), None)
            if stored is None or stored.position != entry.position:
                raise DocumentNotFoundError(f"document {id_text(entry.id)} no longer exists")
            return work(stored, store.spool)

        return await self._service.finder.run(read)

    async def hold(self, name: str, reason: str) -> None:
        """Stop delivery to a destination until it is released. The hold is on disk when this returns."""
        self.require_queue(name)
        store, _ = self._service.require_open()
        store.hold(name, reason)
        await wait_committed(store.journal.save_cursors(LANE), store)

    async def release(self, name: str) -> None:
        """Resume delivery to a destination immediately, skipping any retry delay."""
        self.require_queue(name)
        store, _ = self._service.require_open()
        store.release(name)
        await wait_committed(store.journal.save_cursors(LANE), store)
        if (sender := self._service.senders.get(name)) is not None:
            sender.try_now()

    async def dead_letter(self, name: str, reason: str) -> StoredDocument:
        """Dead-letter the next document of a queue, so that the others can be delivered."""
        queue, sender = self.require_queue(name), self._service.senders.get(name)
        if sender is None:
            raise DocumentOperationError(f"{name} is no longer configured: nothing is sent to it")
        stored = await sender.dead_letter(reason) if queue.waiting else None
        if stored is None:
            raise DocumentOperationError(f"no document is waiting for {name}")
        return stored

    async def replay(
        self,
        name: str,
        query: DocumentQuery,
        overrides: Overrides = NO_OVERRIDES,
        *,
        is_preview: bool = False,
    ) -> Resent:
        """Pass the matching documents to the gate, whether or not they were delivered."""
        self.require_queue(name)
        query = await self._resolve_where(query)
        ids = await self._service.query_catalogue(lambda catalogue: catalogue.ids(query))
        return await self.resend(name, ids, overrides, is_preview=is_preview)

    async def resend(
        self,
        name: str,
        ids: Collection[Position],
        overrides: Overrides = NO_OVERRIDES,
        *,
        is_preview: bool = False,
        on_settled: Callable[[Position], None] = lambda _id: None,
    ) -> Resent:
        """Pass stored documents to the gate. See `Gate`."""
        if len(ids) > BATCH_MAX:
            raise DocumentOperationError(
                f"found {len(ids)} documents, expected at most {BATCH_MAX} per replay"
            )
        await wait_readable(self._service.require_open()[0])
        async with self._lock:
            self.require_queue(name)
            gate = Gate(
                self._service, name, self._rules(), overrides, is_preview=is_preview, on_settled=on_settled
            )
            return await _pass(gate, gate.send_ids(ids), len(ids))

    async def retry(
        self,
        name: str,
        ids: tuple[Position, ...] = (),
        overrides: Overrides = NO_OVERRIDES,
        *,
        is_preview: bool = False,
        as_of: Position | None = None,
    ) -> Resent:
        """Pass the dead-lettered documents in `ids` to the gate, or if it is empty, all up to `as_of`."""
        store, selected = self._service.require_open()[0], set(ids)
        await wait_readable(store)  # on a full disk, the lock may not be released
        async with self._lock:
            records = self._dead_letters(name).records(None if ids else as_of)
            await wait_readable(store)
            entries = await self._service.finder.run(
                lambda: [
                    entry_of(stored, is_retry=True) for stored in records if not ids or stored.id in selected
                ]
            )
            gate = Gate(self._service, name, self._rules(), overrides, is_preview=is_preview)
            resent = await _pass(gate, gate.send(entries), len(entries))
        _require_all(name, ids, [entry.age.id for entry in entries])
        if not is_preview:
            require_any(len(entries), as_of)
        return resent

    async def delete(
        self,
        name: str,
        ids: tuple[Position, ...] = (),
        *,
        as_of: Position | None = None,
        on_discarded: OnDiscarded = lambda _ids: None,
    ) -> int:
        """Discard the dead-lettered documents in `ids`, or if it is empty, all up to `as_of`.

        Return the count. On a full disk, this takes effect at once, and is saved when there is space: see
        `is_disk_full`.
        """
        letters, (store, _) = self._dead_letters(name), self._service.require_open()
        if store.journal.failure is not None:
            raise store.journal.failure
        selected = ids or [*(letters if as_of is None else letters.ids_upto(as_of))]
        deleted = [id_ for id_ in selected if letters.remove(id_)]
        on_discarded(deleted)
        await wait_for_retention(store)
        _require_all(name, ids, deleted)
        require_any(len(deleted), as_of)
        return len(deleted)

    @property
    def is_disk_full(self) -> bool:
        """Whether changes are waiting for disk space."""
        return self._service.require_open()[0].journal.is_full

    async def discard_queue(self, name: str, *, on_discarded: OnDiscarded = lambda _ids: None) -> int:
        """Discard the queue of a destination that is no longer configured.

        Return the number of waiting documents.
        """
        self.require_queue(name)
        query = DocumentQuery(destination=name, state="waiting")
        waiting = await self._service.query_catalogue(lambda catalogue: catalogue.ids(query))
        queue = self.require_queue(name)
        if queue.is_configured:
            raise DocumentOperationError(
                f"{name} is still configured and receives its queued documents: remove it from the "
                "configuration first"
            )
        if name in self._service.senders:
            raise DocumentOperationError(
                f"{name} was just removed and its sender has not stopped yet: try again"
            )
        store, _ = self._service.require_open()
        count = queue.waiting
        ids = sorted({*waiting, *store.dead_letters.get(name, ()), *store.missed.ids(name)})
        store.discard_queue(name)
        on_discarded(ids)
        return count

    def _dead_letters(self, name: str) -> DeadLetters:
        self.require_queue(name)
        letters = self._service.require_open()[0].dead_letters.get(name)
        if not letters:
            raise DocumentOperationError(f"{name} has no dead-lettered documents")
        return letters

    def require_queue(self, name: str) -> DocumentQueue:
        """Return the queue of a destination that a user has named."""
        store, _ = self._service.require_open()
        queue = store.queues.get(name)
        if queue is None:
            names = ", ".join(sorted(store.queues))
            raise DocumentOperationError(
                f"found no destination {name!r}, expected one of: {names or 'none is configured'}"
            )
        return queue


async def _pass(gate: Gate, sending: Awaitable[Resent], count: int) -> Resent:
    try:
        return await sending
    except UnknownEditError as error:
        raise DocumentOperationError(str(error)) from None
    except StorageFull as error:
        raise DocumentOperationError(
            f"{len(gate.result.queued)} of {count} documents were requeued before an error: {error}"
        ) from error


def require_any(count: int, as_of: Position | None) -> None:
    """Raise `DocumentOperationError` if none of the documents that a user has confirmed was left."""
    if as_of is not None and not count:
        raise DocumentOperationError(
            "nothing was done, because these documents have been resent or discarded meanwhile"
        )


def _require_all(name: str, requested: Iterable[Position], processed: Collection[Position]) -> None:
    if missing := set(requested).difference(processed):
        raise DocumentOperationError(
            f"{id_text(min(missing))} is not dead-lettered for {name}; {len(processed)} other documents were "
            "processed"
        )
