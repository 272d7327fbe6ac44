"""`/api/v1/documents`: delivery outcomes of documents, queue actions, and content for authorised users."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final, Literal, TypeAlias, TypeVar

import msgspec

from gateway.api.handlers import configured_service
from gateway.api.management.history import parse_time_field
from gateway.api.management.wire import NEXT_CHUNK_HEADER
from gateway.api.ports import Ports
from gateway.api.query import WHY_CHARACTERS_MAX
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.core.role import Role
from gateway.disk.record import Position
from gateway.features.documents.api import (
    ContentForbiddenError,
    ContentRequest,
    DocumentAction,
    DocumentContent,
    DocumentPage,
    DocumentPreview,
    DocumentRequest,
    DocumentsDone,
    DocumentsProvider,
    DocumentsView,
    DocumentView,
)
from gateway.features.documents.history import DocumentHistory
from gateway.features.documents.operations import DocumentNotFoundError
from gateway.features.documents.records import id_text, parse_id
from gateway.features.documents.storage.decisions import NO_OVERRIDES, Overrides
from gateway.features.documents.storage.search import DocumentQuery

if TYPE_CHECKING:
    from gateway.features.documents.requests import DocumentRequests

T = TypeVar("T")

IDS_MAX: Final = 1000  # per request
PRIVATE: Final = (("Cache-Control", "no-store"),)

Why: TypeAlias = Annotated[str, msgspec.Meta(max_length=WHY_CHARACTERS_MAX)]
Ids: TypeAlias = Annotated[tuple[str, ...], msgspec.Meta(max_length=IDS_MAX)]


class DocumentFilter(msgspec.Struct, frozen=True, kw_only=True):
    """A filter for documents. In `type` and `source`, `*` matches any text and a leading `!` excludes.

    Times may be relative, such as `-2h`.
    """

    type: list[str] = []
    source: list[str] = []  # source names
    destination: str = msgspec.field(default="", name="for")
    # at any destination, or at `for`
    outcome: Literal["", "waiting", "delivered", "ignored", "refused", "missed", "deleted"] = ""
    begin: str = msgspec.field(default="", name="from")
    end: str = msgspec.field(default="", name="to")
    find: str = ""  # words that the label must contain
    before: str = ""  # the `next` value of the previous page
    limit: Annotated[int, msgspec.Meta(ge=1, le=500)] = 50


class DocumentSearch(DocumentFilter, frozen=True, kw_only=True):
    """A document filter that also searches content. `where` maps field paths to texts: `{"PID-3": "4711"}`.

    The texts never appear in a URL or a log.
    """

    where: Annotated[dict[str, str], msgspec.Meta(max_length=20)] = {}


class QueueAction(msgspec.Struct, frozen=True, kw_only=True):
    """An action on a destination's queue.

    `hold` stops delivery until `release`, which also ends the delay before a retry. `aside` dead-letters the
    next document. `retry` resends rejected or dead-lettered documents. `replay` resends any documents listed
    in `ids`. `catch-up` sends what an optional destination has missed, as far as its queue has space.
    """

    do: Literal["hold", "release", "aside", "retry", "replay", "catch-up"]
    why: Why = ""
    ids: Ids = ()  # document IDs; if empty, `retry` applies to all
    preview: bool = False  # only report what `retry` or `replay` would do
    with_later_versions: bool = False  # send partly outdated documents, then their later versions again
    as_of: str = ""  # from the status of the queues; `retry` of all leaves out later dead letters
    # the IDs that had a warning in the preview; nothing is sent if another document has one now
    warned_of: tuple[str, ...] | None = None


class DocumentsToGiveUp(msgspec.Struct, frozen=True, kw_only=True):
    """The documents to discard for one destination. Other destinations still receive them."""

    id: list[str] = []
    all: bool = False
    as_of: str = ""  # from the status of the queues; `all` leaves out later documents


class PartOfFile(msgspec.Struct, frozen=True, kw_only=True):
    """The byte offset at which a download starts."""

    begin: Annotated[int, msgspec.Meta(ge=0)] = msgspec.field(default=0, name="from")


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of `/api/v1/documents`."""
    from gateway.api.management.parts import management  # `/v1` uses this module too, without a console

    documents = partial(configured_service, ports, "documents", DocumentsProvider, running_only=False)
    history = DocumentHistory(ports.state, management(ports).worker)
    return DocumentResource(documents, history, clock=ports.clock).routes()


class DocumentResource:
    """The handlers of the `/documents` routes."""

    def __init__(
        self, documents: Callable[[], DocumentsProvider | None], history: DocumentHistory, *, clock: Clock
    ) -> None:
        """`documents()` returns the documents service, or None if the site has none."""
        self._documents: Final = documents
        self._history: Final = history
        self._clock: Final = clock

    def routes(self) -> tuple[Route, ...]:
        """Return the `/documents` routes."""
        queue, document = "/documents/queues/{destination}", "/documents/{epoch}/{number}"
        return (
            Route(
                method="GET",
                path="/documents",
                role=Role.VIEWER,
                handle=self._list,
                summary="List received documents and their outcomes, newest first, without content.",
                query=DocumentFilter,
                gives=DocumentPage,
            ),
            Route(
                method="POST",
                path="/documents/search",
                role=Role.VIEWER,
                for_displays=True,
                handle=self._search,
                summary="Search documents. Searching their content needs permission to read it.",
                body=DocumentSearch,
                gives=DocumentPage,
            ),
            Route(
                method="GET",
                path="/documents/queues",
                role=Role.VIEWER,
                handle=self._queues,
                summary="Status of document sources, destinations and queues.",
                gives=DocumentsView,
            ),
            Route(
                method="PUT",
                path=queue,
                role=Role.OPERATOR,
                handle=self._change,
                summary="Hold or release a queue, dead-letter its next document, or resend documents.",
                body=QueueAction,
                gives=DocumentsDone,
            ),
            Route(
                method="DELETE",
                path=queue,
                role=Role.ENGINEER,
                handle=self._discard_queue,
                summary="Discard the queue of a destination that is no longer configured.",
                gives=DocumentsDone,
            ),
            Route(
                method="DELETE",
                path=f"{queue}/refused",
                role=Role.ENGINEER,
                handle=self._delete,
                summary="Discard a destination's rejected or dead-lettered documents.",
                query=DocumentsToGiveUp,
                gives=DocumentsDone,
            ),
            Route(
                method="DELETE",
                path=f"{queue}/missed",
                role=Role.ENGINEER,
                handle=partial(self._delete, action="dismiss"),
                summary="Dismiss documents that an optional destination has missed.",
                query=DocumentsToGiveUp,
                gives=DocumentsDone,
            ),
            Route(
                method="GET",
                path=document,
                role=Role.VIEWER,
                handle=self._get,
                summary="Get a document's metadata, without its content.",
                gives=DocumentView,
            ),
            Route(
                method="GET",
                path=f"{document}/content",
                role=Role.VIEWER,
                reads_documents=True,
                handle=self._content,
                summary="Get a document's content as named fields or text. The access is audited.",
                gives=DocumentContent,
            ),
            Route(
                method="GET",
                path=f"{document}/original",
                role=Role.VIEWER,
                reads_documents=True,
                handle=self._original,
                summary="Download the original document, byte for byte. The access is audited.",
                query=PartOfFile,
            ),
            Route(
                method="GET",
                path=f"{document}/preview",
                role=Role.VIEWER,
                reads_documents=True,
                handle=self._preview,
                summary="Get the fields that the current edits change in a document. The access is audited.",
                gives=DocumentPreview,
            ),
            *self._history.routes(),
        )

    async def _list(self, request: Request) -> Response:
        return await self._page(request, request.fields(DocumentFilter), {})

    async def _search(self, request: Request) -> Response:
        search = request.json(DocumentSearch)
        return await self._page(
            request, search, {field_path: (text,) for field_path, text in search.where.items()}
        )

    async def _page(
        self, request: Request, filters: DocumentFilter, field_filters: dict[str, tuple[str, ...]]
    ) -> Response:
        caller, query = request.caller, query_of(filters, field_filters, self._clock.wall_ns())
        page = self._source().page(
            query, filters.limit, by=caller.issuer, peer=caller.peer, may_look=caller.reads_documents
        )
        return uncached_response(await with_http_errors(page))

    async def _get(self, request: Request) -> Response:
        query = DocumentQuery(ids=(document_id(request),))
        page = await with_http_errors(self._source().page(query, 1, by="", peer="", may_look=False))
        if not page.documents:
            raise ApiError(404, "document not found; it may have been deleted")
        return uncached_response(page.documents[0])

    async def _queues(self, _request: Request) -> Response:
        service = self._service()
        source = service.documents_source()
        return json_response(service.status() if source is None else source.versioned(service.status()))

    async def _change(self, request: Request) -> Response:
        action = request.json(QueueAction)
        if action.do == "replay" and not action.ids:
            raise ApiError(
                400, "found no document", field="ids", expected="the IDs of the documents to resend"
            )
        if action.ids and action.do not in {"retry", "replay"}:
            raise ApiError(400, f"{action.do} applies to the whole queue", field="ids", expected="none")
        if action.preview and action.do not in {"retry", "replay"}:
            raise ApiError(400, f"{action.do} has no preview", field="preview", expected="false")
        if action.with_later_versions and action.do not in {"retry", "replay"}:
            raise ApiError(
                400, f"{action.do} has no such option", field="with_later_versions", expected="false"
            )
        return await self._execute(
            request,
            action.do,
            ids=action.ids,
            why=action.why,
            is_preview=action.preview,
            overrides=Overrides(adds_later_versions=action.with_later_versions),
            as_of=action.as_of,
            warned_of=action.warned_of,
        )

    async def _discard_queue(self, request: Request) -> Response:
        return await self._execute(request, "forget")

    async def _delete(self, request: Request, action: DocumentAction = "delete") -> Response:
        selection = request.fields(DocumentsToGiveUp)
        if bool(selection.id) == selection.all:
            raise ApiError(400, "found no document", field="id", expected="ids, or all=true")
        return await self._execute(request, action, ids=tuple(selection.id), as_of=selection.as_of)

    async def _execute(
        self,
        request: Request,
        action: DocumentAction,
        *,
        ids: tuple[str, ...] = (),
        why: str = "",
        is_preview: bool = False,
        overrides: Overrides = NO_OVERRIDES,
        as_of: str = "",
        warned_of: tuple[str, ...] | None = None,
    ) -> Response:
        if not why.isprintable():
            raise ApiError(400, "found control characters", field="why", expected="one line of text")
        queue_request = DocumentRequest(
            action=action,
            destination=request.variables["destination"],
            by=request.caller.issuer,
            peer=request.caller.peer,
            why=why,
            is_preview=is_preview,
            overrides=overrides,
            as_of=_id("as_of", as_of) if as_of else None,
            if_match=request.if_match,
            warned_of=warned_of,
            query=DocumentQuery(ids=tuple(_id("ids", text) for text in ids)),
        )
        return json_response(await with_http_errors(self._source().execute(queue_request)))

    async def _content(self, request: Request) -> Response:
        pending = self._source().readable(_content_request(request), may_look=request.caller.reads_documents)
        return uncached_response(await with_http_errors(pending))

    async def _preview(self, request: Request) -> Response:
        pending = self._source().preview(_content_request(request), may_look=request.caller.reads_documents)
        return uncached_response(await with_http_errors(pending))

    async def _original(self, request: Request) -> Response:
        content_request = _content_request(request)
        offset = request.fields(PartOfFile).begin
        may_read = request.caller.reads_documents
        data, size = await with_http_errors(
            self._source().original(content_request, may_look=may_read, begin=offset)
        )
        # The original file name may identify a patient, and browsers keep a download history.
        named = f'attachment; filename="document-{id_text(content_request.id).replace("/", "-")}"'
        headers = [*PRIVATE, ("Content-Disposition", named)]
        if offset + len(data) < size:
            headers.append((NEXT_CHUNK_HEADER, str(offset + len(data))))
        return Response(200, data, "application/octet-stream", tuple(headers))

    def _source(self) -> DocumentRequests:
        source = self._service().documents_source()
        if source is None:
            raise ApiError(503, "the documents service is not available", headers=(("Retry-After", "10"),))
        return source

    def _service(self) -> DocumentsProvider:
        service = self._documents()
        if service is None:
            raise ApiError(
                404, "documents are not configured on this gateway: see `documents` in its configuration"
            )
        return service


def query_of(
    filters: DocumentFilter, field_filters: dict[str, tuple[str, ...]], now_ns: int
) -> DocumentQuery:
    """Convert the filter of a request. Raises `ApiError`."""
    return DocumentQuery(
        since_ns=parse_time_field("from", filters.begin, now_ns) if filters.begin else 0,
        until_ns=parse_time_field("to", filters.end, now_ns) if filters.end else 1 << 63,
        types=tuple(filters.type),
        sources=tuple(filters.source),
        where=field_filters,
        destination=filters.destination,
        state=filters.outcome or None,
        words=tuple(filters.find.split()),
        before=_id("before", filters.before) if filters.before else None,
    )


def _content_request(request: Request) -> ContentRequest:
    caller = request.caller
    return ContentRequest(id=document_id(request), reader=caller.name, by=caller.issuer, peer=caller.peer)


def document_id(request: Request) -> Position:
    """Return the ID of the document in the request's path."""
    return _id("id", f"{request.variables['epoch']}/{request.variables['number']}")


def _id(field: str, text: str) -> Position:
    try:
        return parse_id(text)
    except ValueError as error:
        raise ApiError(400, str(error), field=field) from None


def uncached_response(body: msgspec.Struct) -> Response:
    """Return a JSON response that a browser must not store."""
    return Response(200, msgspec.json.encode(body), headers=PRIVATE)


async def with_http_errors(work: Awaitable[T]) -> T:
    """Await `work` and return its result, converting exceptions to HTTP errors."""
    try:
        return await work
    except ValueError as error:
        raise ApiError(400, str(error)) from None
    except ContentForbiddenError as error:
        raise ApiError(403, str(error), expected="permission to read documents") from None
    except DocumentNotFoundError as error:
        raise ApiError(404, str(error)) from None
    except StorageError as error:
        raise ApiError(503, str(error), headers=(("Retry-After", "10"),)) from None
    except GatewayError as error:
        raise ApiError(409, str(error)) from None
