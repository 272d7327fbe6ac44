"""`/v1/documents`: queues of documents; over the socket of the state also which documents, and what to do.

`GET` shows sources and destinations. `GET …/list?type=…&for=…&outcome=…&from=-1h` lists documents, without
their contents. `PUT …/DESTINATION?do=hold&why=…` holds a queue; `release`, `aside`, `replay`, `retry`,
`delete` and `forget` are the others. `id=…` names a document, and may come several times.
`GET …/content?id=…` is one document itself, for the `readers` that the configuration names.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from functools import partial
from typing import (
    TYPE_CHECKING,
    Final,
    Literal,
    Protocol,
    TypeAlias,
    get_args,
    runtime_checkable,
)
from urllib.parse import parse_qs

import msgspec

from gateway.api.handlers import (
    not_served,
)
from gateway.api.query import (
    parameters,
    printable_of,
    signed_by,
)
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route
from gateway.config.time_parsing import moment_ns
from gateway.core.document import ShownPart
from gateway.core.errors import GatewayError, StorageError
from gateway.core.role import Role
from gateway.disk.record import Position
from gateway.features.documents.records import id_of
from gateway.features.documents.search import DocumentQuery, State

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports

PATH: Final = "/v1/documents"
LIST: Final = f"{PATH}/list"
CONTENT: Final = f"{PATH}/content"
LISTED_MAX: Final = 10_000
LISTED: Final = 100
DocumentAction: TypeAlias = Literal["hold", "release", "aside", "replay", "retry", "delete", "forget"]
QueueState: TypeAlias = Literal["ok", "held", "waiting", "removed"]
"""`waiting`: the destination takes nothing now. `removed`: the configuration has it no longer."""
_ONE: Final = frozenset({"do", "why", "by", "for", "outcome", "from", "to", "limit"})
_QUERY: Final = ("id", "type", "source", "label", "where", "for", "outcome", "from", "to")
_ALLOWED: Final = {
    "list": {*_QUERY, "limit"},
    "content": {"id", "by", "why"},
    "replay": {*_QUERY, "do", "why", "by"},
    "retry": {"id", "do", "why", "by"},
    "delete": {"id", "do", "why", "by"},
}


class DocumentSourceView(msgspec.Struct, frozen=True, kw_only=True):
    """Where documents come from."""

    name: str
    driver: str
    accepted_total: int = 0
    refused_total: int = 0  # what was no document
    trouble: str = ""  # why none arrive
    warning: str = ""  # what maps lacked in its documents since the last start or reload: a time zone
    counters: Mapping[str, int] = {}  # what its driver counts, in words


class DocumentQueueView(msgspec.Struct, frozen=True, kw_only=True):
    """Where documents go."""

    name: str
    driver: str = ""  # empty: it is not configured any more
    state: QueueState
    reason: str = ""  # why its queue stands still
    waiting: int = 0
    waiting_bytes: int = 0
    oldest_s: float | None = None  # how long the one waits that came in first
    refused: int = 0  # put aside, until somebody sends them again or deletes them
    delivered_total: int = 0
    lost_total: int = 0  # were on disk, and are damaged or gone
    counters: Mapping[str, int] = {}  # as of a source


class DocumentsView(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `GET /v1/documents`."""

    sources: tuple[DocumentSourceView, ...] = ()
    destinations: tuple[DocumentQueueView, ...] = ()
    unrouted_total: int = 0  # accepted, and no route took them
    size_bytes: int = 0  # of all documents on disk
    limit_bytes: int = 0


class OutcomeView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What became of a document at one destination."""

    state: State
    reason: str = ""
    maps: tuple[str, ...] = ()  # that write what is sent; an empty name stands for the document itself


class DocumentView(msgspec.Struct, frozen=True, kw_only=True):
    """One document, without its contents."""

    id: str
    received: str
    source: str
    type: str
    label: str
    size_bytes: int
    outcomes: dict[str, OutcomeView]  # by destination; empty: no route took it


class DocumentList(msgspec.Struct, frozen=True, kw_only=True):
    """The newest that were asked for, oldest first."""

    documents: tuple[DocumentView, ...]
    left_out: int = 0  # older ones that match, too


class DocumentsDone(msgspec.Struct, frozen=True, kw_only=True):
    """What was done, in a line for people, and to how many documents."""

    done: str
    documents: int = 0


class DocumentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done at a destination."""

    action: DocumentAction
    destination: str
    by: str
    why: str = ""
    peer: str = ""  # as for `ContentRequest`
    query: DocumentQuery = DocumentQuery()  # for `replay`; of it the ids for `retry` and `delete`


class ContentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody wants to look at a document."""

    id: Position
    reader: str  # whose right counts
    by: str  # the same, with the user that the system knows
    why: str = ""
    peer: str = ""  # the address of a browser or program


class DocumentPage(msgspec.Struct, frozen=True, kw_only=True):
    """Newest first."""

    documents: tuple[DocumentView, ...]
    next: str | None  # `before` of the next page; null: there is none


class DocumentRefusal(msgspec.Struct, frozen=True, kw_only=True):
    """What a destination said when it refused a document."""

    destination: str
    text: str


class DocumentContent(msgspec.Struct, frozen=True, kw_only=True):
    """One document as people read it: named fields, or text. Neither where it is no text."""

    document: DocumentView
    parts: tuple[ShownPart, ...] = ()
    text: str = ""
    is_cut: bool = False  # there is more than is shown
    trouble: str = ""  # why it is not shown as its type should be
    refusals: tuple[DocumentRefusal, ...] = ()


class DocumentsSource(Protocol):
    """Who knows the documents. What it cannot do it refuses with a `GatewayError`."""

    def view(self) -> DocumentsView:
        """Its queues now."""
        ...

    async def list(self, query: DocumentQuery, limit: int, *, by: str) -> DocumentList:
        """Without contents. A search for text is written down first."""
        ...

    async def content(self, request: ContentRequest) -> bytes:
        """One document with its content. Who looked is written down first. Raises `ContentForbidden`."""
        ...

    async def execute(self, request: DocumentRequest) -> DocumentsDone:
        """Written down first, then done, then what became of it."""
        ...


class ContentForbidden(GatewayError):
    """The content of documents is not for everybody."""


@runtime_checkable
class PassingDocuments(Protocol):
    """The service `documents` for people who are logged in. Refuses as `DocumentsSource`.

    Whether somebody may look at contents is judged by who asks here, and told as `may_look`.
    """

    def status(self) -> DocumentsView:
        """Its queues now."""
        ...

    async def page(
        self, query: DocumentQuery, limit: int, *, by: str, peer: str, may_look: bool
    ) -> DocumentPage:
        """Without contents. A search for text looks into documents, and is written down first."""
        ...

    async def readable(self, request: ContentRequest, *, may_look: bool) -> DocumentContent:
        """One document. Who looked, or wanted to, is written down first."""
        ...

    async def original(self, request: ContentRequest, *, may_look: bool, begin: int = 0) -> tuple[bytes, int]:
        """As above, byte for byte: some from `begin` on, and how many the document has."""
        ...

    async def execute(self, request: DocumentRequest) -> DocumentsDone:
        """As `DocumentsSource.execute`."""
        ...


class _DocumentService(Protocol):
    """The service `documents`."""

    def documents_source(self) -> DocumentsSource | None: ...


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `/v1`. Those of `/api/v1` are in `console_routes`."""

    def source(request: Request) -> DocumentsSource:
        service = ports.service(_DocumentService)
        if service is None:
            raise not_served(request)
        documents = service.documents_source()
        if documents is None:
            raise Refused(503, "documents are not served now")
        return documents

    async def search(request: Request) -> Answer:
        documents = source(request)
        with _refusals():
            query, limit = list_of(request.query, ports.clock.wall_ns())
            return answer(await documents.list(query, limit, by=request.caller.name))

    async def content(request: Request) -> Answer:
        documents = source(request)
        with _refusals():
            data = await documents.content(content_of(request.query, who=request.caller.name))
        return Answer(200, data, "application/octet-stream")

    async def change(request: Request) -> Answer:
        documents, name = source(request), request.variables["destination"]
        with _refusals():
            wanted = request_of(name, request.query, ports.clock.wall_ns(), who=request.caller.name)
            return answer(await documents.execute(wanted))

    def explain(request: Request) -> Refused:
        source(request)
        if request.listener is not Listener.SOCKET:
            return Refused(
                403, "documents are listed and sent by the socket `control` in the state directory"
            )
        return Refused(405, f"found {request.method}, expected GET of {LIST}, or PUT of a queue")

    on_socket = partial(Route, role=Role.ENGINEER, served=Listener.SOCKET, allows_head=False, is_slow=True)
    return (
        Route(
            method="GET",
            path="/documents",
            role=Role.VIEWER,
            handle=lambda request: answer(source(request).view()),
            summary="Sources, destinations, and what waits.",
            served=Listener.V1,
            gives=DocumentsView,
        ),
        on_socket(
            method="GET",
            path="/documents/list",
            handle=search,
            summary="Documents, without their content.",
            gives=DocumentList,
        ),
        on_socket(
            method="GET",
            path="/documents/content",
            handle=content,
            summary="One document, for the readers that the configuration names.",
        ),
        on_socket(
            method="PUT",
            path="/documents/{destination*}",
            handle=change,
            summary="Change the queue of a destination.",
            gives=DocumentsDone,
        ),
        Fallback(PATH, explain),
    )


@contextlib.contextmanager
def _refusals() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise Refused(400, str(error)) from None
    except ContentForbidden as error:
        raise Refused(403, str(error)) from None
    except StorageError as error:
        raise Refused(507, str(error)) from None
    except GatewayError as error:
        raise Refused(409, str(error)) from None


def list_of(query: str, now_ns: int) -> tuple[DocumentQuery, int]:
    """Which documents, and how many at most. Raises `ValueError`, for people."""
    fields = _fields(query, "list")
    text = fields.get("limit", [str(LISTED)])[0]
    if not (text.isascii() and text.isdigit() and 0 < int(text[:9]) <= LISTED_MAX):
        raise ValueError(f"limit: found {text!r}, expected a number from 1 to {LISTED_MAX}")
    return _query(fields, now_ns), int(text)


def request_of(name: str, query: str, now_ns: int, *, who: str) -> DocumentRequest:
    """What a request asks for; `who` is the user it came from. Raises `ValueError`, for people."""
    action = parse_qs(query).get("do", [""])[-1]
    if action not in get_args(DocumentAction):
        raise ValueError(f"do: found {action!r}, expected one of {', '.join(get_args(DocumentAction))}")
    fields = _fields(query, action)
    why, claimed = printable_of(fields, "why"), printable_of(fields, "by")
    wanted = _query({key: texts for key, texts in fields.items() if key in _QUERY}, now_ns)
    if action == "replay" and wanted == DocumentQuery():
        raise ValueError("found no document, expected id=…, or from=… and others: all would be sent again")
    return DocumentRequest(
        action=action,  # type: ignore[arg-type]  # one of them, see above
        destination=name,
        by=signed_by(who, claimed),
        why=why,
        query=wanted,
    )


def content_of(query: str, *, who: str) -> ContentRequest:
    """Which document somebody wants to look at. Raises `ValueError`, for people."""
    fields = _fields(query, "content")
    ids = fields.get("id", [])
    if len(ids) != 1:
        raise ValueError(f"id: found {len(ids)}, expected that of one document")
    why, claimed = printable_of(fields, "why"), printable_of(fields, "by")
    by = signed_by(who, claimed)
    return ContentRequest(id=id_of(ids[0]), reader=claimed or who, by=by, why=why)


def _fields(query: str, what: str) -> dict[str, list[str]]:
    allowed = _ALLOWED.get(what, {"do", "why", "by"})
    return parameters(query, sorted(allowed), repeated=allowed - _ONE)


def _query(fields: dict[str, list[str]], now_ns: int) -> DocumentQuery:
    state = fields.get("outcome", [""])[0]
    if state and state not in get_args(State):
        raise ValueError(f"outcome: found {state!r}, expected one of {', '.join(get_args(State))}")
    where: dict[str, tuple[str, ...]] = {}
    for text in fields.get("where", []):
        place, equals, pattern = text.partition("=")
        if not (place and equals):
            raise ValueError("where: expected a place and a pattern, such as MSH-9.1=ADT")
        where[place] = (*where.get(place, ()), pattern)
    times = {}
    for key in fields.keys() & {"from", "to"}:
        try:
            times[key] = moment_ns(fields[key][0], now_ns)
        except ValueError as error:
            raise ValueError(f"{key}: {error}") from None
    return DocumentQuery(
        ids=tuple(map(id_of, fields.get("id", []))),
        since_ns=times.get("from", 0),
        until_ns=times.get("to", 1 << 63),
        types=tuple(fields.get("type", [])),
        sources=tuple(fields.get("source", [])),
        labels=tuple(fields.get("label", [])),
        where=where,
        destination=fields.get("for", [""])[0],
        state=state or None,  # type: ignore[arg-type]  # as above
    )
