"""What people do with documents that pass through: look, hold, release, put aside, send again, give up."""

from __future__ import annotations

from collections.abc import Callable, Iterator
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
from gateway.features.documents.router import DocumentService
from gateway.features.documents.search import DocumentQuery, FoundDocument, Look, matching
from gateway.features.documents.sender import committed
from gateway.features.documents.spool import Spool
from gateway.features.documents.store import DocumentStore
from gateway.features.documents.translation import Translation

T = TypeVar("T")

REPLAY_MAX: Final = 10_000  # documents at once
FOUND_MAX: Final = 10_000
NO_DOCUMENT: Final = ((0, 0),)  # an id that none has
PART_BYTES: Final = 4 << 20  # of a document that is loaded part by part
_CHUNK: Final = 64  # documents that are read before they are stored


Translate: TypeAlias = Callable[[StoredDocument, str], Translation | None]
"""(document, destination) → what is sent there instead; None: the document itself."""


Load: TypeAlias = Callable[[int], bytes]


def _as_it_is(_stored: StoredDocument, _destination: str) -> None:
    return None


class Refused(GatewayError):
    """It cannot be done, and why."""


class Missing(Refused):
    """There is no such document."""


class DocumentOperations:
    """For the event loop. Everything raises `Refused`, and `StorageError` where the disk fails."""

    def __init__(self, service: DocumentService, *, look: Look, translate: Translate = _as_it_is) -> None:
        """`look` finds text in documents; `translate`: what today's routes send. Both may block."""
        self._translate: Final = translate
        self._service: Final = service
        self._look: Final = look

    async def find(self, query: DocumentQuery, *, limit: int = FOUND_MAX) -> tuple[list[FoundDocument], int]:
        """The newest that match, oldest first, and how many more there are before them."""
        query = await self._without_texts(query)

        def look(catalogue: DocumentCatalogue) -> tuple[list[FoundDocument], int]:
            found = catalogue.find(query, limit)
            more = len(catalogue.ids(query)) - limit if len(found) == limit else 0
            return found[::-1], more

        return await self._service.look_up(look)

    async def page(self, query: DocumentQuery, *, limit: int) -> tuple[list[FoundDocument], bool]:
        """The newest that match, newest first, and whether there are more."""
        query = await self._without_texts(query)
        found = await self._service.look_up(lambda catalogue: catalogue.find(query, limit + 1))
        return found[:limit], len(found) > limit

    async def _without_texts(self, query: DocumentQuery) -> DocumentQuery:
        """The same with the ids of documents that have the texts: only this looks into documents."""
        if not query.where:
            return query
        rest = msgspec.structs.replace(query, where={})
        candidates = await self._service.look_up(lambda catalogue: catalogue.ids(rest))
        documents = self._service.documents(since_ns=query.since_ns)
        found = await self._service.finder.run(
            lambda: matching(documents, candidates, query.where, self._look)
        )
        return msgspec.structs.replace(rest, ids=tuple(found) or NO_DOCUMENT)

    async def one(self, id_: Position) -> FoundDocument:
        """This one, without its content."""
        found, _ = await self.find(DocumentQuery(ids=(id_,)))
        if not found:
            raise Missing(f"document {id_text(id_)} is not there, or not any more")
        return found[0]

    async def content(self, id_: Position) -> bytes:
        """What is in a document."""

        def read(document: Document, load: Load) -> bytes:
            if document.size_bytes > DOCUMENT_BYTES_MAX:
                expected = f"{DOCUMENT_BYTES_MAX} at most: send it to a folder with `replay`"
                raise Refused(f"document {id_text(id_)} has {document.size_bytes} bytes, expected {expected}")
            return load(0)

        return await self.look_into(await self.one(id_), read)

    async def part(self, id_: Position, begin: int) -> tuple[bytes, int]:
        """Some bytes of a document from there on, and how many it has. The first come once all are sound."""

        def read(document: Document, spool: Spool) -> tuple[bytes, int]:
            if not 0 <= begin <= document.size_bytes:
                raise ValueError(f"from: found {begin}, expected {document.size_bytes} at most")
            if begin == 0:
                for _ in spool.chunks(document):
                    pass
            return spool.part(document, begin, PART_BYTES), document.size_bytes

        return await self._read(await self.one(id_), read)

    async def look_into(self, found: FoundDocument, work: Callable[[Document, Load], T]) -> T:
        """`work(document, load)` on a thread. `load(most)`: about so many of its bytes; all for 0."""
        return await self._read(
            found, lambda document, spool: work(document, lambda most: spool.read(document, most))
        )

    async def _read(self, found: FoundDocument, work: Callable[[Document, Spool], T]) -> T:
        store, _ = self._service.opened()

        def read() -> T:
            stored = next(self._service.documents(after=_before(found.position)), None)
            if stored is None or stored.position != found.position:
                raise Missing(f"document {id_text(found.id)} is not there any more")
            return work(stored.document, store.spool)

        return await self._service.finder.run(read)

    async def hold(self, name: str, reason: str) -> None:
        """Send nothing there until it is released. On disk when this returns."""
        self._queue(name)
        store, _ = self._service.opened()
        store.hold(name, reason)
        await committed(store.journal.save_cursors(LANE), store)

    async def release(self, name: str) -> None:
        """Send what waits, now: also where it waits for the next attempt."""
        self._queue(name)
        store, _ = self._service.opened()
        store.release(name)
        await committed(store.journal.save_cursors(LANE), store)
        if (sender := self._service.senders.get(name)) is not None:
            sender.try_now()

    async def set_aside(self, name: str, reason: str) -> StoredDocument:
        """Put the document aside that is next, so that the others go on."""
        queue, sender = self._queue(name), self._service.senders.get(name)
        if sender is None:
            raise Refused(f"{name} is not configured any more: nothing is sent there")
        stored = await sender.set_aside(reason) if queue.waiting else None
        if stored is None:
            raise Refused(f"no document waits for {name} any more")
        return stored

    async def replay(self, name: str, query: DocumentQuery) -> int:
        """Send documents again that were delivered or not, in their order, behind what waits. How many."""
        self._queue(name)
        found, left_out = await self.find(query, limit=REPLAY_MAX)
        if left_out:
            raise Refused(f"found {len(found) + left_out} documents, expected {REPLAY_MAX} at most at once")
        store, _ = self._service.opened()
        positions = {one.position for one in found}
        count = 0
        receipt = None
        records = self._service.documents(after=_before(min(positions))) if positions else iter(())

        def next_chunk() -> list[tuple[StoredDocument, Translation | None]]:
            return [(stored, self._translate(stored, name)) for stored in _next_of(records, positions)]

        while chunk := await self._service.finder.run(next_chunk):
            for stored, translation in chunk:
                await self._service.have_room()
                try:
                    receipt = store.replay(stored, name, translation=translation)
                except StorageFull as error:
                    raise Refused(f"{count} of {len(found)} are on their way again, then: {error}") from error
                count += 1
        if receipt is not None:
            await committed(receipt, store)
        return count

    async def retry(self, name: str, ids: tuple[Position, ...] = ()) -> int:
        """Send again what was refused or put aside: these, or all. How many."""
        return await self._each_aside(name, ids, lambda store, aside, one: store.move(aside, one, name))

    async def delete(self, name: str, ids: tuple[Position, ...] = ()) -> int:
        """Give up what was refused or put aside: these, or all. How many."""
        return await self._each_aside(
            name, ids, lambda _, aside, one: aside.acknowledge(one, has_arrived=False)
        )

    async def forget(self, name: str) -> int:
        """Give up everything that waits for a destination that is not configured any more. How many."""
        queue = self._queue(name)
        if queue.is_configured:
            raise Refused(
                f"{name} is configured, and gets what waits: remove it from the configuration first"
            )
        if name in self._service.senders:
            raise Refused(f"{name} was removed just now, and its sending has not ended yet: try again")
        store, _ = self._service.opened()
        count = queue.waiting
        for one in (name, name + REFUSED):
            if one in store.queues:
                store.forget(one)
        return count

    async def _each_aside(
        self,
        name: str,
        ids: tuple[Position, ...],
        settle: Callable[[DocumentStore, DocumentQueue, Delivery], Receipt],
    ) -> int:
        self._queue(name)
        store, _ = self._service.opened()
        aside = store.refused(name)
        if aside is None or not aside.waiting:
            raise Refused(f"{name} has refused nothing")
        await committed(store.journal.save_cursors(LANE), store)  # only what is on disk can be read
        end = store.journal.end(LANE)  # what is refused again meanwhile is not sent a third time
        there = takewhile(lambda one: one.stored.position <= end, aside.each_waiting())
        chosen = (one for one in there if not ids or one.stored.id in ids)
        missing, count = set(ids), 0
        while chunk := await self._service.finder.run(lambda: list(islice(chosen, _CHUNK))):
            for one in chunk:
                await self._service.have_room()
                await committed(settle(store, aside, one), store)
                missing.discard(one.stored.id)
                count += 1
        if missing:
            raise Refused(f"{name} has not refused {id_text(min(missing))}; it was done to {count} others")
        return count

    def _queue(self, name: str) -> DocumentQueue:
        store, _ = self._service.opened()
        queue = store.queues.get(name)
        if queue is None or queue.is_aside:
            known = ", ".join(sorted(one for one, queue in store.queues.items() if not queue.is_aside))
            raise Refused(f"found no destination {name!r}, expected one of: {known or 'none is configured'}")
        return queue


def _next_of(records: Iterator[StoredDocument], wanted: set[Position]) -> list[StoredDocument]:
    """The next few that are wanted; those found are taken out of `wanted`. Blocking."""
    chunk: list[StoredDocument] = []
    while wanted and len(chunk) < _CHUNK and (stored := next(records, None)) is not None:
        if stored.position in wanted:
            wanted.remove(stored.position)
            chunk.append(stored)
    return chunk


def _before(position: Position) -> Position:
    return position[0], position[1] - 1
