"""What people ask of the documents: to list them, and to have something done."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.document import DOCUMENT_BYTES_MAX, Document, DocumentKind, HeadedKind
from gateway.core.document_places import compile_place
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.record import Position
from gateway.features.documents.api import (
    ContentForbidden,
    ContentRequest,
    DocumentContent,
    DocumentList,
    DocumentPage,
    DocumentRefusal,
    DocumentRequest,
    DocumentsDone,
    DocumentsView,
)
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.operations import DocumentOperations, Load
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.readable import Readable, readable
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.router import DocumentService
from gateway.features.documents.search import DocumentQuery
from gateway.features.documents.translation import Translation
from gateway.features.documents.views import document_view, list_view

LOADING_MAX: Final = 1000  # originals that people load now
READERS_MAX: Final = 16  # for places that people searched last
NO_RIGHT: Final = (
    "to look into documents is a right of its own, which no role includes: an administrator gives it to a"
    " user on the page Users, or with `gateway user allow NAME documents`"
)


class DocumentRequests:
    """Implements `DocumentsSource`."""

    def __init__(
        self,
        service: DocumentService,
        *,
        audit: DocumentAudit,
        types: Mapping[str, DocumentKind],
        in_use: Callable[[], Iterable[str]],
        translations: DocumentTranslations,
        places: Callable[[str, str], frozenset[str]],
        view: Callable[[], DocumentsView],
        readers: Callable[[], Collection[str]],
        refusals: Callable[[str], Iterable[DocumentRefusal]],
    ) -> None:
        """`types`: who can look into documents; `in_use`: types that sources have now.

        `places(source, type)`: where today's routes look into such documents. `readers`: users who may look
        at their content. `refusals(id)`: what destinations said of a document; it blocks.
        """
        self._refusals: Final = refusals
        self._readers_now: Final = readers
        self._translations: Final = translations
        self._places: Final = places
        self.view: Final = view
        self._service: Final = service
        self._operations: Final = DocumentOperations(service, look=self._look, translate=self._translate)
        self._audit: Final = audit
        self._types: Final = types
        self._in_use: Final = in_use
        self._loading: Final[dict[tuple[Position, str, str], int]] = {}  # where the next part begins
        self._reader_of: Final = functools.lru_cache(READERS_MAX)(self._make_reader)

    async def list(self, query: DocumentQuery, limit: int, *, by: str) -> DocumentList:
        """As `DocumentsSource.list`."""
        self._check_places(query)
        if query.where:
            await self._audit.write_search(query, by=by)
        return list_view(*await self._operations.find(query, limit=limit))

    async def page(
        self, query: DocumentQuery, limit: int, *, by: str, peer: str, may_look: bool
    ) -> DocumentPage:
        """As `PassingDocuments.page`."""
        self._check_places(query)
        if query.where:
            await self._audit.write_search(query, by=by, peer=peer, outcome="asked" if may_look else "failed")
            if not may_look:
                raise ContentForbidden(NO_RIGHT)
        found, has_more = await self._operations.page(query, limit=limit)
        return DocumentPage(
            documents=tuple(map(document_view, found)), next=id_text(found[-1].id) if has_more else None
        )

    async def readable(self, request: ContentRequest, *, may_look: bool) -> DocumentContent:
        """As `PassingDocuments.readable`."""
        await self._judge(request, may_look=may_look)
        found = await self._operations.one(request.id)

        def show(document: Document, load: Load) -> Readable:
            kind = self._types.get(document.type)
            head: object = kind
            most = head.head_bytes if isinstance(head, HeadedKind) else DOCUMENT_BYTES_MAX
            return readable(kind, load(most), is_whole=document.size_bytes <= most)

        def said(_document: Document, _load: Load) -> tuple[DocumentRefusal, ...]:
            return tuple(self._refusals(id_text(found.id)))

        shown = await self._operations.look_into(found, show)
        refusals = await self._operations.look_into(found, said)
        await self._audit.write_look(request, "done")
        return DocumentContent(
            document=document_view(found), refusals=refusals, **msgspec.structs.asdict(shown)
        )

    async def original(self, request: ContentRequest, *, may_look: bool, begin: int = 0) -> tuple[bytes, int]:
        """As `PassingDocuments.original`. Parts that follow each other are one look."""
        await self._judge(request, may_look=may_look)
        data, size = await self._operations.part(request.id, begin)
        loading = request.id, request.by, request.peer
        if self._loading.pop(loading, 0) != begin or begin == 0:
            await self._audit.write_look(request, "done")
        if begin + len(data) < size:
            self._loading[loading] = begin + len(data)
            if len(self._loading) > LOADING_MAX:  # the next part of the oldest one is a look of its own
                del self._loading[next(iter(self._loading))]
        return data, size

    async def _judge(self, request: ContentRequest, *, may_look: bool) -> None:
        if not may_look:
            await self._audit.write_look(request, "failed", reason="has no right to look at documents")
            raise ContentForbidden(NO_RIGHT)

    async def _written_down(self, request: ContentRequest) -> bytes:
        """A document leaves once its line is on disk."""
        found = await self._operations.content(request.id)
        await self._audit.write_look(request, "done")
        return found

    async def content(self, request: ContentRequest) -> bytes:
        """As `DocumentsSource.content`. That somebody asked who may not is written down, too."""
        if request.reader not in self._readers_now():
            where = "`documents: readers` in the configuration"
            reason = f"{request.reader} may not look at documents, expected a user of {where}"
            await self._audit.write_look(request, "failed", reason=reason)
            raise ContentForbidden(reason)
        return await self._written_down(request)

    async def execute(self, request: DocumentRequest) -> DocumentsDone:
        """As `DocumentsSource.execute`."""
        self._check_places(request.query)
        await self._audit.write(request, "asked")
        try:
            result = await _execute(self._operations, request)
        except GatewayError as error:
            await self._audit.write(request, "failed", reason=str(error))
            raise
        await self._audit.write(request, "done", documents=result.documents)
        return result

    # Text in documents

    def _check_places(self, query: DocumentQuery) -> None:
        """A place that no type of documents has would find nothing, without a word."""
        known = [self._types[type_] for type_ in sorted(self._in_use()) if type_ in self._types]
        for place in query.where:
            if not known:
                raise ValueError(f"found {place!r}, but no source says what `type` its documents are")
            if all(_reader(kind, [place]) is None for kind in known):
                compile_place(known[0], place)  # says what it expects

    def _look(self, stored: StoredDocument, places: frozenset[str]) -> Mapping[str, str]:
        """Text at places that somebody searches for. Blocking."""
        if places <= stored.fields.keys():
            return stored.fields
        document = stored.document
        reader = self._reader_of(document.type, places)
        if reader is None:
            return {}
        try:
            return reader.read(document, functools.partial(self._load, stored))[1]
        except (ValueError, StorageError):  # it is not what it is said to be, and has no such text
            return {}

    def _make_reader(self, type_: str, places: frozenset[str]) -> FieldReader | None:
        return _reader(self._types.get(type_), places)

    def _load(self, stored: StoredDocument, most: int = 0) -> bytes:
        store, _ = self._service.opened()
        return store.spool.read(stored.document, most)

    def _translate(self, stored: StoredDocument, destination: str) -> Translation | None:
        """What today's routes send of a document there. Blocking."""
        fields = self._look(stored, self._places(stored.source, stored.document.type))
        unfit = self._translations.unfit(stored.document, functools.partial(self._load, stored))
        return self._service.translation(stored, destination, fields, unfit=unfit)


def _reader(kind: DocumentKind | None, places: Iterable[str]) -> FieldReader | None:
    try:
        return None if kind is None else FieldReader(kind, places)
    except ValueError:  # places of another type
        return None


async def _execute(operations: DocumentOperations, request: DocumentRequest) -> DocumentsDone:
    name, ids = request.destination, request.query.ids
    by = request.by.removeprefix("user:")  # as the audit has users of the gateway
    match request.action:
        case "hold":
            await operations.hold(name, f"{request.why or 'no reason given'} ({by})")
            return DocumentsDone(done=f"{name} is held: nothing is sent there until it is released")
        case "release":
            await operations.release(name)
            return DocumentsDone(done=f"{name} is released")
        case "aside":
            why = f": {request.why}" if request.why else ""
            stored = await operations.set_aside(name, f"put aside by {by}{why}")
            said = f"{id_text(stored.id)} {stored.label}".rstrip()
            return DocumentsDone(done=f"{said} is put aside, {name} goes on", documents=1)
        case "replay":
            count = await operations.replay(name, request.query)
            return DocumentsDone(done=f"{_documents(count)} to {name} again", documents=count)
        case "retry":
            count = await operations.retry(name, ids)
            return DocumentsDone(done=f"{_documents(count)} to {name} again", documents=count)
        case "delete":
            count = await operations.delete(name, ids)
            return DocumentsDone(done=f"given up for {name}: {count} that it had refused", documents=count)
        case "forget":
            count = await operations.forget(name)
            return DocumentsDone(done=f"{name} is forgotten; {count} waited for it", documents=count)


def _documents(count: int) -> str:
    return "1 document goes" if count == 1 else f"{count} documents go"
