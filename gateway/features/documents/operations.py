"""Operator actions on documents: find, read, hold, release, dead-letter, resend and discard."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice, takewhile
from typing import Final, TypeAlias, TypeVar

import msgspec

from gateway.core.document import DOCUMENT_BYTES_MAX, Document
from gateway.core.errors import GatewayError, StorageFull
from gateway.core.ports import Receipt
from gateway.disk.record import Position
from gateway.features.documents.catalogue import DocumentCatalogue
from gateway.features.documents.queue import Delivery, DocumentQueue
from gateway.features.documents.records import LANE, REFUSED, StoredDocument, id_text
from gateway.features.documents.route_edits import EDIT_REMOVED
from gateway.features.documents.router import DocumentService
from gateway.features.documents.search import DocumentMatch, DocumentQuery, ReadFields, matching
from gateway.features.documents.sender import wait_committed
from gateway.features.documents.spool import Spool
from gateway.features.documents.store import DocumentStore
from gateway.features.documents.superseded import LatestVersions
from gateway.features.documents.translation import NO_MAP, Translation

T = TypeVar("T")

REPLAY_MAX: Final = 10_000  # documents per replay
FOUND_MAX: Final = 10_000
NO_DOCUMENT: Final = ((0, 0),)  # an ID that matches no document
PART_BYTES: Final = 4 << 20  # chunk size when a document is downloaded in parts
_CHUNK: Final = 64  # documents read per batch before they are stored
_WINDOW_BYTES: Final = 4 << 20  # records that a replay holds in memory to put them in order
_RECORD_BYTES: Final = 1 << 10  # approximate memory for a record without its content


Translate: TypeAlias = Callable[[StoredDocument, str], Translation | None]
"""A function that returns what to send for (document, destination), or None to send the
document unchanged.
"""


Load: TypeAlias = Callable[[int], bytes]


def _no_translation(_stored: StoredDocument, _destination: str) -> None:
    return None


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
        look: ReadFields,
        translate: Translate = _no_translation,
        needs_route: Callable[[str, str], bool] = lambda _name, _type: False,
    ) -> None:
        """`look` extracts fields from a document; `translate` returns what the current routes send.

        Both may block. `needs_route` is `RouteEdits.needs_route`.
        """
        self._needs_route: Final = needs_route
        self._translate: Final = translate
        self._service: Final = service
        self._read_fields: Final = look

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
                expected = f"at most {DOCUMENT_BYTES_MAX}: send it to a folder with `replay`"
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

        def read() -> T:
            stored = next(self._service.documents(after=_before(entry.position)), None)
            if stored is None or stored.position != entry.position:
                raise DocumentNotFoundError(f"document {id_text(entry.id)} no longer exists")
            return work(stored, store.spool)

        return await self._service.finder.run(read)

    async def hold(self, name: str, reason: str) -> None:
        """Stop delivery to a destination until it is released. The hold is on disk when this returns."""
        self._queue(name)
        store, _ = self._service.require_open()
        store.hold(name, reason)
        await wait_committed(store.journal.save_cursors(LANE), store)

    async def release(self, name: str) -> None:
        """Resume delivery to a destination immediately, skipping any retry delay."""
        self._queue(name)
        store, _ = self._service.require_open()
        store.release(name)
        await wait_committed(store.journal.save_cursors(LANE), store)
        if (sender := self._service.senders.get(name)) is not None:
            sender.try_now()

    async def dead_letter(self, name: str, reason: str) -> StoredDocument:
        """Dead-letter the next document of a queue, so that the others can be delivered."""
        queue, sender = self._queue(name), self._service.senders.get(name)
        if sender is None:
            raise DocumentOperationError(f"{name} is no longer configured: nothing is sent to it")
        stored = await sender.dead_letter(reason) if queue.waiting else None
        if stored is None:
            raise DocumentOperationError(f"no document is waiting for {name}")
        return stored

    async def replay(self, name: str, query: DocumentQuery) -> int:
        """Queue the matching documents again, in order of arrival, whether or not they were delivered.

        Return the count.
        """
        self._queue(name)
        matches, left_out = await self.find(query, limit=REPLAY_MAX)
        if left_out:
            raise DocumentOperationError(
                f"found {len(matches) + left_out} documents, expected at most {REPLAY_MAX} per replay"
            )
        store, _ = self._service.require_open()
        if self._service.has_edits(name):
            await self._check_routed(name, matches)
        count = 0
        receipt = None
        records = self._records(matches)

        def next_chunk() -> list[tuple[StoredDocument, Translation | None]]:
            return [(stored, self._translate(stored, name)) for stored in islice(records, _CHUNK)]

        while chunk := await self._service.finder.run(next_chunk):
            for stored, translation in chunk:
                await self._service.wait_for_capacity()
                try:
                    receipt = store.replay(stored, name, translation=translation)
                except StorageFull as error:
                    raise DocumentOperationError(
                        f"{count} of {len(matches)} documents were requeued before an error: {error}"
                    ) from error
                count += 1
        if receipt is not None:
            await wait_committed(receipt, store)
        return count

    def _records(self, matches: Iterable[DocumentMatch]) -> Iterator[StoredDocument]:
        """Yield a record of each document that is still stored, in the order of `matches`. Blocks.

        Dead-lettering and resending append copies in another order. Reading the originals takes one pass.
        If retention has deleted them, reading the copies takes at most one pass for each window.
        """
        originals, copies = _RecordFinder(self._service), _RecordFinder(self._service)
        store, _ = self._service.require_open()
        for window in _windows(matches, store.settings.inline_bytes_max):
            records = {match.id: originals.find(match.id) for match in window}
            for match in sorted(window, key=lambda match: match.position):
                records[match.id] = records[match.id] or copies.find(match.position)
            yield from filter(None, records.values())

    async def _check_routed(self, name: str, matches: Iterable[DocumentMatch]) -> None:
        """Refuse a replay of documents that would be dead-lettered because no route selects their edit."""
        records = self._records(matches)

        def check_batch() -> bool:
            batch = list(islice(records, _CHUNK))
            for stored in batch:
                if self._needs_route(name, stored.document.type) and self._translate(stored, name) is None:
                    raise DocumentOperationError(
                        f"no route sends document {id_text(stored.id)} to {name}, so its edit is unknown: "
                        "add a matching route and reload, or select other documents. Nothing was requeued"
                    )
            return bool(batch)

        while await self._service.finder.run(check_batch):
            """Other work may use the thread between batches."""

    async def retry(
        self,
        name: str,
        ids: tuple[Position, ...] = (),
        *,
        on_superseded: Callable[[Position], None] = lambda _id: None,
    ) -> int:
        """Resend the dead-lettered documents in `ids`, or all of them if it is empty. Return the count.

        An object that has a later version is passed to `on_superseded`, and resent only if it is in `ids`.
        """
        store, _ = self._service.require_open()
        versions = LatestVersions(name, store.repetitions, store.journal.end(LANE))
        if (dead_letters := store.dead_letter_queue(name)) is not None:
            await wait_committed(store.journal.save_cursors(LANE), store)
            waiting = (delivery.stored for delivery in dead_letters.each_waiting())
            await self._service.finder.run(lambda: versions.read(waiting, self._service.documents()))

        def is_omitted(stored: StoredDocument) -> bool:
            if not versions.is_superseded(stored):
                return False
            on_superseded(stored.id)
            return not ids

        return await self._for_each_dead_letter(
            name,
            ids,
            lambda store, aside, delivery: store.move(aside, delivery, name),
            prepare=lambda delivery: self._with_current_edit(delivery, name),
            is_omitted=is_omitted,
        )

    def _with_current_edit(self, delivery: Delivery, name: str) -> Delivery:
        """Return a dead letter whose record names the edit of its current route. Blocks.

        The edit is dropped only if the dead letter's reason says that its route lost the edit.
        """
        stored, is_released = delivery.stored, delivery.stored.note.endswith(EDIT_REMOVED)
        if not is_released and not self._service.has_edits(name):
            return delivery
        current = self._translate(stored, name)
        if current is None or not (current.is_edited or (is_released and current.has_original)):
            return delivery
        queued = stored.translations.get(name) or Translation(maps=(NO_MAP,))
        translations = {name: queued.with_edit(current.edit)}
        return msgspec.structs.replace(
            delivery, stored=msgspec.structs.replace(stored, translations=translations)
        )

    async def delete(self, name: str, ids: tuple[Position, ...] = ()) -> int:
        """Discard the dead-lettered documents in `ids`, or all of them if it is empty. Return the count."""
        return await self._for_each_dead_letter(
            name, ids, lambda _, aside, delivery: aside.acknowledge(delivery, has_arrived=False)
        )

    async def discard_queue(self, name: str) -> int:
        """Discard the queue of a destination that is no longer configured.

        Return the number of waiting documents.
        """
        queue = self._queue(name)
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
        for queue_name in (name, name + REFUSED):
            if queue_name in store.queues:
                store.discard_queue(queue_name)
        return count

    async def _for_each_dead_letter(
        self,
        name: str,
        ids: tuple[Position, ...],
        action: Callable[[DocumentStore, DocumentQueue, Delivery], Receipt],
        *,
        prepare: Callable[[Delivery], Delivery] = lambda delivery: delivery,
        is_omitted: Callable[[StoredDocument], bool] = lambda _stored: False,
    ) -> int:
        self._queue(name)
        store, _ = self._service.require_open()
        dead_letters = store.dead_letter_queue(name)
        if dead_letters is None or not dead_letters.waiting:
            raise DocumentOperationError(f"{name} has no dead-lettered documents")
        await wait_committed(store.journal.save_cursors(LANE), store)  # only committed records can be read
        end = store.journal.end(LANE)  # do not resend documents that are rejected again in the meantime
        existing = takewhile(lambda delivery: delivery.stored.position <= end, dead_letters.each_waiting())
        chosen = (prepare(delivery) for delivery in existing if not ids or delivery.stored.id in ids)
        missing, count = set(ids), 0
        while chunk := await self._service.finder.run(lambda: list(islice(chosen, _CHUNK))):
            for delivery in chunk:
                await self._service.wait_for_capacity()
                if is_omitted(delivery.stored):
                    continue
                await wait_committed(action(store, dead_letters, delivery), store)
                missing.discard(delivery.stored.id)
                count += 1
        if missing:
            raise DocumentOperationError(
                f"{id_text(min(missing))} is not dead-lettered for {name}; {count} other documents were "
                "processed"
            )
        return count

    def _queue(self, name: str) -> DocumentQueue:
        store, _ = self._service.require_open()
        queue = store.queues.get(name)
        if queue is None or queue.is_dead_letter:
            names = ", ".join(
                sorted(queue_name for queue_name, queue in store.queues.items() if not queue.is_dead_letter)
            )
            raise DocumentOperationError(
                f"found no destination {name!r}, expected one of: {names or 'none is configured'}"
            )
        return queue


class _RecordFinder:
    """Reads records by position. Ascending positions share one pass over the journal."""

    def __init__(self, service: DocumentService) -> None:
        self._service: Final = service
        self._records: Iterator[StoredDocument] = iter(())
        self._wanted: Position | None = None
        self._current: StoredDocument | None = None

    def find(self, position: Position) -> StoredDocument | None:
        """Return the record at a position, or None if it was deleted. Blocks."""
        if self._wanted is None or position < self._wanted:
            self._records = self._service.documents(after=_before(position))
            self._current = next(self._records, None)
        self._wanted = position
        while self._current is not None and self._current.position < position:
            self._current = next(self._records, None)
        return self._current if self._current is not None and self._current.position == position else None


def _windows(matches: Iterable[DocumentMatch], inline_bytes_max: int) -> Iterator[list[DocumentMatch]]:
    """Split matches into groups whose records need about `_WINDOW_BYTES` of memory."""
    window: list[DocumentMatch] = []
    size_bytes = 0
    for match in matches:
        window.append(match)
        size_bytes += _RECORD_BYTES + (match.size_bytes if match.size_bytes <= inline_bytes_max else 0)
        if size_bytes >= _WINDOW_BYTES:
            yield window
            window, size_bytes = [], 0
    yield window


def _before(position: Position) -> Position:
    return position[0], position[1] - 1
