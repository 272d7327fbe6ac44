"""`/v1/documents`: the status of document queues and, on the control socket, document lists and queue
actions.

`GET` shows sources and destinations. `GET …/list?type=…&for=…&outcome=…&from=-1h` lists documents without
their content. `PUT …/DESTINATION?do=hold&why=…` holds a queue; the other actions are `release`, `aside`,
`replay`, `retry`, `delete` and `forget`. `id=…` selects a document and may be repeated. `GET …/content?id=…`
returns one document to the users listed in `readers` in the configuration, and `GET …/preview?id=…` the
fields that edits change in it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from typing import (
    TYPE_CHECKING,
    Final,
    get_args,
)
from urllib.parse import parse_qs

from gateway.api.handlers import (
    configured_service,
    not_served,
)
from gateway.api.ports import Ports
from gateway.api.query import (
    audit_name,
    parameters,
    printable_parameter,
)
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.config.keys.time_parsing import parse_time_ns
from gateway.core.errors import GatewayError, StorageError
from gateway.core.role import Role
from gateway.features.documents.api import (
    LIST,
    LIST_LIMIT_DEFAULT,
    LIST_LIMIT_MAX,
    PATH,
    ContentForbiddenError,
    ContentRequest,
    DocumentAction,
    DocumentList,
    DocumentPreview,
    DocumentRequest,
    DocumentsDone,
    DocumentsProvider,
    DocumentsView,
)
from gateway.features.documents.records import parse_id
from gateway.features.documents.storage.decisions import Overrides
from gateway.features.documents.storage.search import DocumentQuery, State

if TYPE_CHECKING:
    from gateway.features.documents.requests import DocumentRequests

_RESEND_FLAGS: Final = ("preview", "ignore_routes", "allow_outdated", "with_later_versions")
_SINGLE_VALUED: Final = frozenset(
    {*_RESEND_FLAGS, "do", "why", "by", "for", "outcome", "from", "to", "limit"}
)
_QUERY: Final = ("id", "type", "source", "label", "where", "for", "outcome", "from", "to")
_ALLOWED: Final = {
    "list": {*_QUERY, "limit"},
    "content": {"id", "by", "why"},
    "replay": {*_QUERY, *_RESEND_FLAGS, "do", "why", "by"},
    "retry": {"id", *_RESEND_FLAGS, "do", "why", "by"},
    "delete": {"id", "do", "why", "by"},
    "catch-up": {"for", "do", "why", "by"},
    "dismiss": {"id", "do", "why", "by"},
}


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of `/v1`. Those of `/api/v1` are in `console_routes`."""

    def source(request: Request) -> DocumentRequests:
        service = configured_service(ports, "documents", DocumentsProvider)
        if service is None:
            raise not_served(request)
        documents = service.documents_source()
        if documents is None:
            raise ApiError(503, "the documents service is not available")
        return documents

    async def search(request: Request) -> Response:
        documents = source(request)
        with _as_http_errors():
            query, limit = parse_list_query(request.query, ports.clock.wall_ns())
            return json_response(await documents.list(query, limit, by=request.caller.name))

    async def content(request: Request) -> Response:
        documents = source(request)
        with _as_http_errors():
            data = await documents.content(parse_content_request(request.query, who=request.caller.name))
        return Response(200, data, "application/octet-stream")

    async def preview(request: Request) -> Response:
        documents = source(request)
        with _as_http_errors():
            content_request = parse_content_request(request.query, who=request.caller.name)
            return json_response(await documents.preview_for_reader(content_request))

    async def change(request: Request) -> Response:
        documents, name = source(request), request.variables["destination"]
        with _as_http_errors():
            queue_request = parse_queue_request(
                name, request.query, ports.clock.wall_ns(), who=request.caller.name
            )
            return json_response(await documents.execute(queue_request))

    def explain(request: Request) -> ApiError:
        source(request)
        if request.listener is not Listener.SOCKET:
            return ApiError(
                403,
                "documents can only be listed and resent through the `control` socket in the state directory",
            )
        return ApiError(405, f"found {request.method}, expected GET of {LIST}, or PUT of a queue")

    on_socket = partial(Route, role=Role.ENGINEER, served=Listener.SOCKET, allows_head=False, is_slow=True)
    return (
        Route(
            method="GET",
            path="/documents",
            role=Role.VIEWER,
            handle=lambda request: json_response(source(request).view()),
            summary="Status of document sources, destinations and queues.",
            served=Listener.V1,
            gives=DocumentsView,
        ),
        on_socket(
            method="GET",
            path="/documents/list",
            handle=search,
            summary="List documents, without their content.",
            gives=DocumentList,
        ),
        on_socket(
            method="GET",
            path="/documents/content",
            handle=content,
            summary="Get a document's content. Only for the users in `readers`.",
        ),
        on_socket(
            method="GET",
            path="/documents/preview",
            handle=preview,
            summary="Get the fields that edits change in a document. Only for the users in `readers`.",
            gives=DocumentPreview,
        ),
        on_socket(
            method="PUT",
            path="/documents/{destination*}",
            handle=change,
            summary="Perform an action on a destination's queue.",
            gives=DocumentsDone,
        ),
        Fallback(PATH, explain),
    )


@contextlib.contextmanager
def _as_http_errors() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise ApiError(400, str(error)) from None
    except ContentForbiddenError as error:
        raise ApiError(403, str(error)) from None
    except StorageError as error:
        raise ApiError(507, str(error)) from None
    except GatewayError as error:
        raise ApiError(409, str(error)) from None


def parse_list_query(query: str, now_ns: int) -> tuple[DocumentQuery, int]:
    """Parse the query string of a list request into (query, limit).

    Raises `ValueError` with a user-facing message.
    """
    fields = _fields(query, "list")
    text = fields.get("limit", [str(LIST_LIMIT_DEFAULT)])[0]
    if not (text.isascii() and text.isdigit() and 0 < int(text[:9]) <= LIST_LIMIT_MAX):
        raise ValueError(f"limit: found {text!r}, expected a number from 1 to {LIST_LIMIT_MAX}")
    return _query(fields, now_ns), int(text)


def parse_queue_request(name: str, query: str, now_ns: int, *, who: str) -> DocumentRequest:
    """Parse the query string of a queue action by user `who`.

    Raises `ValueError` with a user-facing message.
    """
    action = parse_qs(query).get("do", [""])[-1]
    if action not in get_args(DocumentAction):
        raise ValueError(f"do: found {action!r}, expected one of {', '.join(get_args(DocumentAction))}")
    fields = _fields(query, action)
    reason, claimed = printable_parameter(fields, "why"), printable_parameter(fields, "by")
    selection = _query({key: texts for key, texts in fields.items() if key in _QUERY}, now_ns)
    if action == "replay" and selection == DocumentQuery():
        raise ValueError(
            "found no document filter, expected id=…, from=… or another filter: otherwise all would be resent"
        )
    return DocumentRequest(
        action=action,  # type: ignore[arg-type]  # validated above
        destination=name,
        by=audit_name(who, claimed),
        why=reason,
        query=selection,
        overrides=Overrides(
            ignores_routes=_flag(fields, "ignore_routes"),
            sends_outdated=_flag(fields, "allow_outdated"),
            adds_later_versions=_flag(fields, "with_later_versions"),
        ),
        is_preview=_flag(fields, "preview"),
    )


def _flag(fields: dict[str, list[str]], name: str) -> bool:
    text = fields.get(name, ["false"])[0]
    if text not in {"true", "false"}:
        raise ValueError(f"{name}: found {text!r}, expected true or false")
    return text == "true"


def parse_content_request(query: str, *, who: str) -> ContentRequest:
    """Parse the query string of a content request. Raises `ValueError` with a user-facing message."""
    fields = _fields(query, "content")
    ids = fields.get("id", [])
    if len(ids) != 1:
        raise ValueError(f"id: found {len(ids)}, expected exactly one document ID")
    reason, claimed = printable_parameter(fields, "why"), printable_parameter(fields, "by")
    by = audit_name(who, claimed)
    return ContentRequest(id=parse_id(ids[0]), reader=claimed or who, by=by, why=reason)


def _fields(query: str, action: str) -> dict[str, list[str]]:
    allowed = _ALLOWED.get(action, {"do", "why", "by"})
    return parameters(query, sorted(allowed), repeated=allowed - _SINGLE_VALUED)


def _query(fields: dict[str, list[str]], now_ns: int) -> DocumentQuery:
    state = fields.get("outcome", [""])[0]
    if state and state not in get_args(State):
        raise ValueError(f"outcome: found {state!r}, expected one of {', '.join(get_args(State))}")
    field_filters: dict[str, tuple[str, ...]] = {}
    for text in fields.get("where", []):
        field_path, equals, pattern = text.partition("=")
        if not (field_path and equals):
            raise ValueError("where: expected a field path and a pattern, such as MSH-9.1=ADT")
        field_filters[field_path] = (*field_filters.get(field_path, ()), pattern)
    times = {}
    for key in fields.keys() & {"from", "to"}:
        try:
            times[key] = parse_time_ns(fields[key][0], now_ns)
        except ValueError as error:
            raise ValueError(f"{key}: {error}") from None
    return DocumentQuery(
        ids=tuple(map(parse_id, fields.get("id", []))),
        since_ns=times.get("from", 0),
        until_ns=times.get("to", 1 << 63),
        types=tuple(fields.get("type", [])),
        sources=tuple(fields.get("source", [])),
        labels=tuple(fields.get("label", [])),
        where=field_filters,
        destination=fields.get("for", [""])[0],
        state=state or None,  # type: ignore[arg-type]  # validated above
    )
