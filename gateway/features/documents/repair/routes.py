"""The routes for searching, responses and corrections, for logged-in users and on the control socket."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Final, Protocol

import msgspec

from gateway.api.handlers import configured_service
from gateway.api.ports import Ports
from gateway.api.query import audit_name, printable
from gateway.api.request import ApiError, Listener, Request, Response
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.features.documents.api import DocumentsDone
from gateway.features.documents.console_routes import (
    DocumentSearch,
    document_id,
    query_of,
    uncached_response,
    with_http_errors,
)
from gateway.features.documents.repair.access import User
from gateway.features.documents.repair.payloads import (
    Correction,
    CorrectionResult,
    FoundDocuments,
    ReceiverResponses,
    RejectedMessages,
    StudyReplay,
)
from gateway.features.documents.repair.requests import RepairRequests
from gateway.features.documents.repair.terms import TERM_CHARACTERS_MAX


class PatientFilter(DocumentSearch, frozen=True, kw_only=True):
    """A document search with a name or number. The text never appears in a URL or a log."""

    text: Annotated[str, msgspec.Meta(max_length=TERM_CHARACTERS_MAX)] = ""
    studies: bool = False  # list only the newest image of each study, with a summary


class _Form(msgspec.Struct, frozen=True):
    """The parameters on the control socket, which accepts only form data."""

    by: str = ""  # the user for whom the command acts
    why: str = ""
    json: str = ""  # the body of the request


def _with_body(request: Request) -> Request:
    if request.listener is Listener.API:
        return request
    return msgspec.structs.replace(request, body=request.fields(_Form).json.encode())


class _DocumentService(Protocol):
    def repair_requests(self) -> RepairRequests | None: ...


def repair_routes(ports: Ports, served: Listener) -> tuple[Route, ...]:
    """Return the routes for `Listener.API` or `Listener.SOCKET`."""
    handlers, is_api = _Handlers(ports), served is Listener.API
    route = partial(Route, served=served, reads_documents=is_api, allows_head=False, is_slow=not is_api)
    viewer, operator = (Role.VIEWER, Role.OPERATOR) if is_api else (Role.ENGINEER, Role.ENGINEER)
    return (
        route(
            method="POST",
            path="/documents/find",
            role=viewer,
            handle=handlers.find,
            summary="Find a patient's documents by any name or number. The search is audited.",
            body=PatientFilter,
            gives=FoundDocuments,
        ),
        route(
            method="GET",
            path="/documents/{epoch}/{number}/responses",
            role=viewer,
            handle=handlers.responses,
            summary="Get the responses of a document's receivers. The access is audited.",
            gives=ReceiverResponses,
        ),
        route(
            method="GET",
            path="/documents/rejected",
            role=viewer,
            handle=handlers.rejected,
            summary="Get the latest messages that the sources have rejected. The access is audited.",
            gives=RejectedMessages,
        ),
        route(
            method="POST",
            path="/documents/{epoch}/{number}/corrections",
            role=operator,
            handle=handlers.correct,
            summary="Compare a document with a corrected copy, or send that copy. Both are audited.",
            body=Correction,
            gives=CorrectionResult,
        ),
        route(
            method="POST",
            path="/documents/{epoch}/{number}/study/replay",
            role=operator,
            handle=handlers.replay_study,
            summary="Resend all images of a document's study, or preview that. Both are audited.",
            body=StudyReplay,
            gives=DocumentsDone,
        ),
    )


class _Handlers:
    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports

    async def find(self, request: Request) -> Response:
        search = _with_body(request).json(PatientFilter)
        where: dict[str, tuple[str, ...]] = {path: (text,) for path, text in search.where.items()}
        query = query_of(search, where, self._ports.clock.wall_ns())
        pending = self._requests().find(
            search.text, query, search.limit, self._user(request), groups_studies=search.studies
        )
        return uncached_response(await with_http_errors(pending))

    async def responses(self, request: Request) -> Response:
        pending = self._requests().responses(document_id(request), self._user(request))
        return uncached_response(await with_http_errors(pending))

    async def rejected(self, request: Request) -> Response:
        return uncached_response(await with_http_errors(self._requests().rejected(self._user(request))))

    async def correct(self, request: Request) -> Response:
        correction = _with_body(request).json(Correction)
        pending = self._requests().correct(
            document_id(request), correction, self._user(request, correction.why)
        )
        return uncached_response(await with_http_errors(pending))

    async def replay_study(self, request: Request) -> Response:
        replay = _with_body(request).json(StudyReplay)
        pending = self._requests().study_requests.replay(
            document_id(request), replay, self._user(request, replay.why)
        )
        return uncached_response(await with_http_errors(pending))

    def _user(self, request: Request, why: str = "") -> User:
        caller, is_api = request.caller, request.listener is Listener.API
        claim = _Form() if is_api else request.fields(_Form)
        try:
            claimed, why = printable("by", claim.by), printable("why", why or claim.why)
        except ValueError as error:
            raise ApiError(400, str(error)) from None
        if is_api:
            return User(by=caller.issuer, why=why, peer=caller.peer, may_look=caller.reads_documents)
        return User(by=audit_name(caller.name, claimed), why=why, reader=claimed or caller.name)

    def _requests(self) -> RepairRequests:
        service = configured_service(self._ports, "documents", _DocumentService, running_only=False)
        if service is None:
            raise ApiError(
                404, "documents are not configured on this gateway: see `documents` in its configuration"
            )
        requests = service.repair_requests()
        if requests is None:
            raise ApiError(503, "the documents service is not available")
        return requests
