"""Documents that pass through: what became of them, and their content for those who have the right."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Final, Literal, TypeAlias, TypeVar

import msgspec

from gateway.api.management.parts import management
from gateway.api.management.wire import NEXT
from gateway.api.ports import Ports
from gateway.api.query import WHY_CHARACTERS_MAX
from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.config.time_parsing import moment_ns
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.core.role import Role
from gateway.disk.record import Position
from gateway.features.documents.api import (
    ContentForbidden,
    ContentRequest,
    DocumentAction,
    DocumentContent,
    DocumentPage,
    DocumentRequest,
    DocumentsDone,
    DocumentsView,
    DocumentView,
    PassingDocuments,
)
from gateway.features.documents.history import DocumentHistory
from gateway.features.documents.operations import Missing
from gateway.features.documents.records import id_of, id_text
from gateway.features.documents.search import DocumentQuery

T = TypeVar("T")

IDS_MAX: Final = 1000  # in one request
PRIVATE: Final = (("Cache-Control", "no-store"),)

Why: TypeAlias = Annotated[str, msgspec.Meta(max_length=WHY_CHARACTERS_MAX)]
Ids: TypeAlias = Annotated[tuple[str, ...], msgspec.Meta(max_length=IDS_MAX)]


class DocumentFilter(msgspec.Struct, frozen=True, kw_only=True):
    """Which documents. In `type` and `source`, `*` is any text, and `!` in front excludes. Times as `-2h`."""

    type: list[str] = []
    source: list[str] = []  # where they came from
    destination: str = msgspec.field(default="", name="for")
    outcome: Literal["", "waiting", "delivered", "refused", "deleted"] = ""  # at any destination, or at `for`
    begin: str = msgspec.field(default="", name="from")
    end: str = msgspec.field(default="", name="to")
    find: str = ""  # words of the label
    before: str = ""  # `next` of the page before
    limit: Annotated[int, msgspec.Meta(ge=1, le=500)] = 50


class DocumentSearch(DocumentFilter, frozen=True, kw_only=True):
    """`where` looks into documents, place → text: `{"PID-3": "4711"}`. It is in no address and no log."""

    where: Annotated[dict[str, str], msgspec.Meta(max_length=20)] = {}


class QueueAction(msgspec.Struct, frozen=True, kw_only=True):
    """What to do with the queue of a destination.

    `hold` sends nothing there until `release`, which also ends the pause between two attempts. `aside` puts
    the next document aside. `retry` sends what was refused or put aside again, `replay` any documents: `ids`.
    """

    do: Literal["hold", "release", "aside", "retry", "replay"]
    why: Why = ""
    ids: Ids = ()  # of documents; `retry` without them: all


class DocumentsToGiveUp(msgspec.Struct, frozen=True, kw_only=True):
    """Which documents. Other destinations still get them."""

    id: list[str] = []
    all: bool = False


class PartOfFile(msgspec.Struct, frozen=True, kw_only=True):
    """Where to begin."""

    begin: Annotated[int, msgspec.Meta(ge=0)] = msgspec.field(default=0, name="from")


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of `/api/v1/documents`."""
    documents = partial(ports.service, PassingDocuments, running_only=False)
    history = DocumentHistory(ports.state, management(ports).worker)
    return DocumentResource(documents, history, clock=ports.clock).routes()


class DocumentResource:
    """`/documents`."""

    def __init__(
        self, documents: Callable[[], PassingDocuments | None], history: DocumentHistory, *, clock: Clock
    ) -> None:
        """`documents()`: the service; None for a site without it."""
        self._documents: Final = documents
        self._history: Final = history
        self._clock: Final = clock

    def routes(self) -> tuple[Route, ...]:
        """Of documents."""
        queue, document = "/documents/queues/{destination}", "/documents/{epoch}/{number}"
        return (
            Route(
                method="GET",
                path="/documents",
                role=Role.VIEWER,
                handle=self._list,
                summary="Documents that came and what became of them, newest first, without content.",
                query=DocumentFilter,
                gives=DocumentPage,
            ),
            Route(
                method="POST",
                path="/documents/search",
                role=Role.VIEWER,
                for_displays=True,
                handle=self._search,
                summary="The same, also by texts in documents, which needs the right to look at them.",
                body=DocumentSearch,
                gives=DocumentPage,
            ),
            Route(
                method="GET",
                path="/documents/queues",
                role=Role.VIEWER,
                handle=self._queues,
                summary="Sources, destinations, and what waits.",
                gives=DocumentsView,
            ),
            Route(
                method="PUT",
                path=queue,
                role=Role.OPERATOR,
                handle=self._change,
                summary="Hold or release a queue, put its next document aside, or send documents again.",
                body=QueueAction,
                gives=DocumentsDone,
            ),
            Route(
                method="DELETE",
                path=queue,
                role=Role.ENGINEER,
                handle=self._forget,
                summary="Give up what waits for a destination that is not configured any more.",
                gives=DocumentsDone,
            ),
            Route(
                method="DELETE",
                path=f"{queue}/refused",
                role=Role.ENGINEER,
                handle=self._delete,
                summary="Give up what a destination refused or what was put aside.",
                query=DocumentsToGiveUp,
                gives=DocumentsDone,
            ),
            Route(
                method="GET",
                path=document,
                role=Role.VIEWER,
                handle=self._one,
                summary="One document, without its content.",
                gives=DocumentView,
            ),
            Route(
                method="GET",
                path=f"{document}/content",
                role=Role.VIEWER,
                reads_documents=True,
                handle=self._content,
                summary="What is in a document, as named fields or text. The audit says who looked.",
                gives=DocumentContent,
            ),
            Route(
                method="GET",
                path=f"{document}/original",
                role=Role.VIEWER,
                reads_documents=True,
                handle=self._original,
                summary="The document as it came, byte for byte. The audit says who loaded it.",
                query=PartOfFile,
            ),
            *self._history.routes(),
        )

    async def _list(self, request: Request) -> Answer:
        return await self._page(request, request.fields(DocumentFilter), {})

    async def _search(self, request: Request) -> Answer:
        search = request.json(DocumentSearch)
        return await self._page(request, search, {place: (text,) for place, text in search.where.items()})

    async def _page(
        self, request: Request, wanted: DocumentFilter, where: dict[str, tuple[str, ...]]
    ) -> Answer:
        caller, now_ns = request.caller, self._clock.wall_ns()
        query = DocumentQuery(
            since_ns=_moment("from", wanted.begin, now_ns) if wanted.begin else 0,
            until_ns=_moment("to", wanted.end, now_ns) if wanted.end else 1 << 63,
            types=tuple(wanted.type),
            sources=tuple(wanted.source),
            where=where,
            destination=wanted.destination,
            state=wanted.outcome or None,
            words=tuple(wanted.find.split()),
            before=_id("before", wanted.before) if wanted.before else None,
        )
        page = self._service().page(
            query, wanted.limit, by=caller.issuer, peer=caller.peer, may_look=caller.reads_documents
        )
        return _private(await _done(page))

    async def _one(self, request: Request) -> Answer:
        query = DocumentQuery(ids=(document_id(request),))
        page = await _done(self._service().page(query, 1, by="", peer="", may_look=False))
        if not page.documents:
            raise Refused(404, "this document is not there, or not any more")
        return _private(page.documents[0])

    async def _queues(self, _request: Request) -> Answer:
        return answer(self._service().status())

    async def _change(self, request: Request) -> Answer:
        wanted = request.json(QueueAction)
        if wanted.do == "replay" and not wanted.ids:
            raise Refused(400, "found no document", field="ids", expected="those to send again")
        if wanted.ids and wanted.do not in {"retry", "replay"}:
            raise Refused(400, f"{wanted.do} is for the whole queue", field="ids", expected="none")
        return await self._do(request, wanted.do, ids=wanted.ids, why=wanted.why)

    async def _forget(self, request: Request) -> Answer:
        return await self._do(request, "forget")

    async def _delete(self, request: Request) -> Answer:
        wanted = request.fields(DocumentsToGiveUp)
        if bool(wanted.id) == wanted.all:
            raise Refused(400, "found no document", field="id", expected="ids, or all=true")
        return await self._do(request, "delete", ids=tuple(wanted.id))

    async def _do(
        self, request: Request, action: DocumentAction, *, ids: tuple[str, ...] = (), why: str = ""
    ) -> Answer:
        if not why.isprintable():
            raise Refused(400, "found control characters", field="why", expected="one line of text")
        wanted = DocumentRequest(
            action=action,
            destination=request.variables["destination"],
            by=request.caller.issuer,
            peer=request.caller.peer,
            why=why,
            query=DocumentQuery(ids=tuple(_id("ids", one) for one in ids)),
        )
        return answer(await _done(self._service().execute(wanted)))

    async def _content(self, request: Request) -> Answer:
        look = self._service().readable(_look(request), may_look=request.caller.reads_documents)
        return _private(await _done(look))

    async def _original(self, request: Request) -> Answer:
        look = _look(request)
        begin = request.fields(PartOfFile).begin
        may_look = request.caller.reads_documents
        data, size = await _done(self._service().original(look, may_look=may_look, begin=begin))
        # Its own name may be a patient's, and browsers keep a list of what they loaded.
        named = f'attachment; filename="document-{id_text(look.id).replace("/", "-")}"'
        headers = [*PRIVATE, ("Content-Disposition", named)]
        if begin + len(data) < size:
            headers.append((NEXT, str(begin + len(data))))
        return Answer(200, data, "application/octet-stream", tuple(headers))

    def _service(self) -> PassingDocuments:
        service = self._documents()
        if service is None:
            raise Refused(404, "this gateway has no documents: see `documents` in its configuration")
        return service


def _look(request: Request) -> ContentRequest:
    caller = request.caller
    return ContentRequest(id=document_id(request), reader=caller.name, by=caller.issuer, peer=caller.peer)


def document_id(request: Request) -> Position:
    """Of the document that the path names."""
    return _id("id", f"{request.variables['epoch']}/{request.variables['number']}")


def _id(field: str, text: str) -> Position:
    try:
        return id_of(text)
    except ValueError as error:
        raise Refused(400, str(error), field=field) from None


def _moment(field: str, text: str, now_ns: int) -> int:
    try:
        return moment_ns(text, now_ns)
    except ValueError as error:
        raise Refused(400, f"{field}: {error}", field=field) from None


def _private(found: msgspec.Struct) -> Answer:
    return Answer(200, msgspec.json.encode(found), headers=PRIVATE)


async def _done(work: Awaitable[T]) -> T:
    """Its result, or the refusal that fits."""
    try:
        return await work
    except ValueError as error:
        raise Refused(400, str(error)) from None
    except ContentForbidden as error:
        raise Refused(403, str(error), expected="the right to look at documents") from None
    except Missing as error:
        raise Refused(404, str(error)) from None
    except StorageError as error:
        raise Refused(503, str(error), headers=(("Retry-After", "10"),)) from None
    except GatewayError as error:
        raise Refused(409, str(error)) from None
