"""Handles user requests for documents: lists, content and queue actions, with permission checks
and auditing.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.config.document_models import DocumentsSpec
from gateway.core.documents.document import DOCUMENT_BYTES_MAX, Document, DocumentKind, HeadedKind
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_envelope import ENVELOPE_PATHS, envelope_of
from gateway.core.documents.document_paths import compile_field_path
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.record import Position
from gateway.features.documents.api import (
    ContentForbiddenError,
    ContentRequest,
    DocumentContent,
    DocumentList,
    DocumentPage,
    DocumentPreview,
    DocumentRefusal,
    DocumentRequest,
    DocumentsDone,
    DocumentsView,
)
from gateway.features.documents.confirmed import queue_versions, require_confirmed, require_unchanged
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.missed.catch_up import MissedDocuments
from gateway.features.documents.operations import (
    DocumentOperationError,
    DocumentOperations,
    Load,
    OnDiscarded,
)
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.readable import Readable, readable
from gateway.features.documents.records import LANE, StoredDocument, id_text
from gateway.features.documents.resending.routing import ResendRules, StoredRouter
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import routes_of
from gateway.features.documents.storage.decisions import BY_ID
from gateway.features.documents.storage.search import DocumentQuery
from gateway.features.documents.storage.spool import Spool
from gateway.features.documents.views import document_view, list_view

DOWNLOADS_MAX: Final = 1000  # concurrent downloads of originals that are tracked
READERS_MAX: Final = 16  # cached field readers for recently searched field paths
_AUDITED_ON_FULL_DISK_MAX: Final = 10_000  # IDs in a record; the disk reserve must also last for deliveries
_UNSAVED: Final = "; the disk is still full, so a restart before there is space may list them again"
NO_PERMISSION: Final = (
    "reading documents requires a separate permission that no role includes: an administrator grants it on "
    "the Users page, or with `gateway user allow NAME documents`"
)


class DocumentRequests:
    """Access to documents for the API. Methods reject a request by raising `GatewayError`.

    For a logged-in user, the caller passes the permission to read content as `may_look`.
    """

    def __init__(
        self,
        service: DocumentService,
        *,
        audit: DocumentAudit,
        types: Mapping[str, DocumentKind],
        in_use: Callable[[], Iterable[str]],
        translations: DocumentTranslations,
        view: Callable[[], DocumentsView],
        readers: Callable[[], Collection[str]],
        refusals: Callable[[str], Iterable[DocumentRefusal]],
        section: Callable[[], DocumentsSpec | None],
    ) -> None:
        """`types` has the parser of each document type; `in_use` returns the types that current sources have.

        `readers` returns the users who may read content.
        `refusals(id)` returns the destinations' rejection responses for a
        document; it blocks. `section` returns the active configuration.
        """
        self._section: Final = section
        self.refusals: Final = refusals
        self._readers_now: Final = readers
        self._translations: Final = translations
        self.view: Final = view
        self._service: Final = service
        self.operations: Final = DocumentOperations(
            service,
            read_fields=self._read_fields,
            rules=self.rules,
        )
        self._missed: Final = MissedDocuments(service, self.operations)
        self._audit: Final = audit
        self._types: Final = types
        self._in_use: Final = in_use
        # offset of the next chunk of each download
        self._downloads: Final[dict[tuple[Position, str, str], int]] = {}
        self._reader_of: Final = functools.lru_cache(READERS_MAX)(self._make_reader)

    async def list(self, query: DocumentQuery, limit: int, *, by: str) -> DocumentList:
        """List the matching documents without their content. A text search is audited first."""
        self.check_field_paths(query)
        if query.where:
            await self._audit.write_search(query, by=by)
        return list_view(*await self.operations.find(query, limit=limit))

    async def page(
        self, query: DocumentQuery, limit: int, *, by: str, peer: str, may_look: bool
    ) -> DocumentPage:
        """Return a page of matching documents without their content. A text search is audited first."""
        self.check_field_paths(query)
        if query.where:
            await self._audit.write_search(query, by=by, peer=peer, outcome="asked" if may_look else "failed")
            if not may_look:
                raise ContentForbiddenError(NO_PERMISSION)
        matches, has_more = await self.operations.page(query, limit=limit)
        return DocumentPage(
            documents=tuple(map(document_view, matches)), next=id_text(matches[-1].id) if has_more else None
        )

    async def readable(self, request: ContentRequest, *, may_look: bool) -> DocumentContent:
        """Return a document in readable form. The access is audited first, even if it is denied."""
        await self._authorise(request, may_look=may_look)
        entry = await self.operations.get(request.id)

        def show(document: Document, load: Load) -> Readable:
            kind = self._types.get(document.type)
            head: object = kind
            most = head.head_bytes if isinstance(head, HeadedKind) else DOCUMENT_BYTES_MAX
            return readable(kind, load(most), is_whole=document.size_bytes <= most)

        def read_rejections(_document: Document, _load: Load) -> tuple[DocumentRefusal, ...]:
            return tuple(self.refusals(id_text(entry.id)))

        formatted = await self.operations.with_content(entry, show)
        rejections = await self.operations.with_content(entry, read_rejections)
        await self._audit.write_access(request, "done")
        return DocumentContent(
            document=document_view(entry), refusals=rejections, **msgspec.structs.asdict(formatted)
        )

    async def original(self, request: ContentRequest, *, may_look: bool, begin: int = 0) -> tuple[bytes, int]:
        """Return a chunk of a document's raw bytes from offset `begin`, and its total size.

        Consecutive chunks are audited as one access.
        """
        await self._authorise(request, may_look=may_look)
        data, size = await self.operations.part(request.id, begin)
        loading = request.id, request.by, request.peer
        if self._downloads.pop(loading, 0) != begin or begin == 0:
            await self._audit.write_access(request, "done")
        if begin + len(data) < size:
            self._downloads[loading] = begin + len(data)
            # the evicted download's next chunk is audited as a new access
            if len(self._downloads) > DOWNLOADS_MAX:
                del self._downloads[next(iter(self._downloads))]
        return data, size

    async def _authorise(self, request: ContentRequest, *, may_look: bool) -> None:
        if not may_look:
            await self._audit.write_access(request, "failed", reason="no permission to read documents")
            raise ContentForbiddenError(NO_PERMISSION)

    async def _audited_content(self, request: ContentRequest) -> bytes:
        """Return a document's content once the audit record of the access is on disk."""
        content = await self.operations.content(request.id)
        await self._audit.write_access(request, "done")
        return content

    async def content(self, request: ContentRequest) -> bytes:
        """Return a document's content, after auditing the request. Raises `ContentForbiddenError`."""
        await self._authorise_reader(request)
        return await self._audited_content(request)

    async def preview_for_reader(self, request: ContentRequest) -> DocumentPreview:
        """Return the fields that edits change in a document. Permission and audit are as for `content`."""
        await self._authorise_reader(request)
        return await self.preview(request, may_look=True)

    async def preview(self, request: ContentRequest, *, may_look: bool) -> DocumentPreview:
        """Return the fields that edits change in a document. Audited like `readable`."""
        await self._authorise(request, may_look=may_look)
        section = self._section()
        if section is None:
            raise StorageError("the documents service is not available")

        def compare(stored: StoredDocument, spool: Spool) -> DocumentPreview:
            from gateway.features.documents.preview.outputs import Previewer  # most gateways never need it

            document, previewer = stored.document, Previewer(section, self._types)
            content = Content(document.size_bytes, functools.partial(spool.chunks, document), document.data)
            try:
                outputs = previewer.outputs(
                    document.type,
                    content,
                    source=stored.source,
                    fields=envelope_of(stored.fields),
                    received_ns=document.received_ns,
                )
            except ValueError as error:
                raise DocumentOperationError(f"document {id_text(stored.id)}: {error}") from None
            finally:
                previewer.close()
            return DocumentPreview(destinations=previewer.describe(document.type, content, outputs))

        preview = await self.operations.with_stored(request.id, compare)
        await self._audit.write_access(request, "done")
        return preview

    async def _authorise_reader(self, request: ContentRequest) -> None:
        if request.reader not in self._readers_now():
            reason = not_a_reader(request.reader)
            await self._audit.write_access(request, "failed", reason=reason)
            raise ContentForbiddenError(reason)

    async def execute(self, request: DocumentRequest) -> DocumentsDone:
        """Audit a queue action, execute it, then audit its outcome."""
        self.check_field_paths(request.query)
        if request.is_preview:
            if request.query.where:
                await self._audit.write_search(request.query, by=request.by, peer=request.peer)
            return await _execute(self.operations, self._missed, request)
        await self._audit.write(request, "asked")
        affected: list[Position] = []
        try:
            if request.warned_of is not None and request.action in {"retry", "replay"}:
                preview = await _execute(self.operations, self._missed, replace(request, is_preview=True))
                require_confirmed(preview.decisions, request.warned_of)
            if request.if_match:
                require_unchanged(request, self.operations.require_queue(request.destination))
            result = await _execute(self.operations, self._missed, request, affected.extend)
        except GatewayError as error:
            await self._audit.write(request, "failed", reason=str(error), affected=affected)
            raise
        if affected and self.operations.is_disk_full:
            del affected[_AUDITED_ON_FULL_DISK_MAX:]
        await self._audit.write(
            request, "done", documents=result.documents, decisions=result.decisions, affected=affected
        )
        return result

    def versioned(self, view: DocumentsView) -> DocumentsView:
        """Add to the current status what limits an action to it."""
        store = self._service.store
        if store is None:
            return view
        queues = [
            replace(queue, versions=queue_versions(store.queues[queue.name]))
            if queue.name in store.queues
            else queue
            for queue in view.destinations
        ]
        return replace(view, destinations=tuple(queues), as_of=id_text(store.journal.end(LANE)))

    # Searching document content

    def check_field_paths(self, query: DocumentQuery) -> None:
        """Raise `ValueError` for a field path that is invalid for every type in use, since it would silently
        match nothing.
        """
        kinds = [self._types[type_] for type_ in sorted(self._in_use()) if type_ in self._types]
        for field_path in query.where:
            if field_path in ENVELOPE_PATHS:
                continue
            if not kinds:
                raise ValueError(f"found {field_path!r}, but no source specifies the `type` of its documents")
            if all(_reader(kind, [field_path]) is None for kind in kinds):
                compile_field_path(kinds[0], field_path)  # raises an error that describes the expected syntax

    def _read_fields(self, stored: StoredDocument, field_paths: frozenset[str]) -> Mapping[str, str]:
        """Return a document's texts at the given field paths, and its envelope. Blocks."""
        field_paths = field_paths.difference(ENVELOPE_PATHS)
        if field_paths <= stored.fields.keys():
            return stored.fields
        document, envelope = stored.document, envelope_of(stored.fields)
        reader = self._reader_of(document.type, field_paths)
        if reader is None:
            return envelope
        try:
            return {**reader.read(document, functools.partial(self._load, stored))[1], **envelope}
        except (ValueError, StorageError):  # an unreadable document has no such fields
            return envelope

    def _make_reader(self, type_: str, field_paths: frozenset[str]) -> FieldReader | None:
        return _reader(self._types.get(type_), field_paths)

    def _load(self, stored: StoredDocument, max_bytes: int = 0) -> bytes:
        store, _ = self._service.require_open()
        return store.spool.read(stored.document, max_bytes)

    def rules(self) -> ResendRules:
        """Return the active configuration for the gate. Raises `StorageError` if there is none."""
        section = self._section()
        if section is None:
            raise StorageError("the documents service is not available")
        return ResendRules(
            route=StoredRouter(section, routes_of(section), self._types).route,
            destinations=section.destinations.keys(),
            types=self._types,
            edits=self._translations.edits,
        )


def not_a_reader(user: str) -> str:
    """Return the message for a local user who may not read documents."""
    setting = "`documents: readers` in the configuration"
    return f"{user} is not allowed to read documents, expected a user listed in {setting}"


def _reader(kind: DocumentKind | None, field_paths: Iterable[str]) -> FieldReader | None:
    try:
        return None if kind is None else FieldReader(kind, field_paths)
    except ValueError:  # the field paths belong to another type
        return None


async def _execute(
    operations: DocumentOperations,
    missed: MissedDocuments,
    request: DocumentRequest,
    on_discarded: OnDiscarded = lambda _ids: None,
) -> DocumentsDone:
    name, ids = request.destination, request.query.ids
    by = request.by.removeprefix("user:")  # the audit log's prefix for gateway users
    match request.action:
        case "hold":
            await operations.hold(name, f"{request.why or 'no reason given'} ({by})")
            return DocumentsDone(done=f"{name} is held: nothing is sent to it until it is released")
        case "release":
            await operations.release(name)
            return DocumentsDone(done=f"{name} is released")
        case "aside":
            reason_suffix = f": {request.why}" if request.why else ""
            stored = await operations.dead_letter(name, f"dead-lettered by {by}{reason_suffix}")
            on_discarded([stored.id])
            description = f"{id_text(stored.id)} {stored.label}".rstrip()
            return DocumentsDone(
                done=f"{description} was dead-lettered, delivery to {name} continues", documents=1
            )
        case "replay" | "retry":
            overrides, is_preview = request.overrides, request.is_preview
            if ids and not overrides.adds_later_versions:
                overrides = BY_ID
            if request.action == "replay":
                resent = await operations.replay(name, request.query, overrides, is_preview=is_preview)
            else:
                resent = await operations.retry(
                    name, ids, overrides, is_preview=is_preview, as_of=request.as_of
                )
            return DocumentsDone(
                done=resent.describe(name), documents=len(resent.queued), decisions=resent.decisions()
            )
        case "delete":
            count = await operations.delete(name, ids, as_of=request.as_of, on_discarded=on_discarded)
            unsaved = _UNSAVED if operations.is_disk_full else ""
            return DocumentsDone(
                done=f"dead-lettered documents discarded for {name}: {count}{unsaved}", documents=count
            )
        case "catch-up":
            return await missed.catch_up(request)
        case "dismiss" | "dismiss-expired":
            return await missed.dismiss(request, on_discarded=on_discarded)
        case "forget":
            count = await operations.discard_queue(name, on_discarded=on_discarded)
            return DocumentsDone(
                done=f"queue of {name} discarded; waiting documents: {count}", documents=count
            )
