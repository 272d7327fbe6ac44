"""API routes with which administrators manage API tokens."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Final, TypeVar

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.auth.tokens import TOKENS_MAX, Token, Tokens
from gateway.api.management.auth.user_routes import RoleName
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.unknown_keys import UnknownKeys
from gateway.api.users.store import NAME_MAX, normalise_name
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.role import Role

T = TypeVar("T")

_DAY_NS: Final = 86_400_000_000_000


class TokenView(msgspec.Struct, frozen=True, kw_only=True):
    """An API token. The secret, `token`, is returned only once, when the token is created."""

    name: str
    role: str
    opens_pages: bool
    reads_documents: bool
    made_ms: int
    made_by: str
    ends_ms: int | None
    has_ended: bool
    used_ms: int | None
    used_from: str
    token: str | msgspec.UnsetType = msgspec.UNSET


class NewToken(msgspec.Struct, frozen=True, kw_only=True):
    """A token to create: for a program or, with `opens_pages`, for a read-only wall display."""

    name: str
    role: RoleName = "viewer"
    # lifetime; null: valid until it is removed
    days: Annotated[int, msgspec.Meta(ge=1, le=3650)] | None = 365
    opens_pages: bool = False
    reads_documents: bool = False  # permission to view document content, which no role includes


class TokenRoutes:
    """The `/tokens` routes."""

    def __init__(self, tokens: Tokens, *, log: AccessLog, clock: Clock, worker: Worker) -> None:
        self._tokens: Final = tokens
        self._log: Final = log
        self._clock: Final = clock
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the routes that list, create and remove tokens."""
        return (
            Route(
                method="GET",
                path="/tokens",
                role=Role.ADMINISTRATOR,
                handle=self._list,
                summary="List all tokens, without their secrets.",
                gives=tuple[TokenView, ...],
            ),
            Route(
                method="POST",
                path="/tokens",
                role=Role.ADMINISTRATOR,
                handle=self._add,
                summary="Create a token. Its secret is returned only once.",
                body=NewToken,
                unknown_keys=UnknownKeys.REJECT,
                gives=TokenView,
            ),
            Route(
                method="DELETE",
                path="/tokens/{name}",
                role=Role.ADMINISTRATOR,
                handle=self._remove,
                summary="Remove a token.",
            ),
        )

    async def _list(self, _request: Request) -> Response:
        named = self._tokens.by_name
        return json_response([self._view(name, named[name]) for name in sorted(named, key=str.casefold)])

    async def _add(self, request: Request) -> Response:
        new, tokens, caller = request.json(NewToken), self._tokens, request.caller
        name, role = normalise_name(new.name), Role.of(new.role)
        if not name or len(name) > NAME_MAX or not name.isprintable():
            raise ApiError(
                400, f"found {name!r:.100} as a name", field="name", expected=f"1 to {NAME_MAX} characters"
            )
        if new.opens_pages and role is not Role.VIEWER:
            raise ApiError(
                400, "a display token is read-only", field="role", found=new.role, expected="viewer"
            )
        if new.opens_pages and new.reads_documents:
            reason = "a display token cannot read documents: the audit log could not name the reader"
            raise ApiError(400, reason, field="reads_documents", found="true", expected="false")
        if name in tokens.by_name:
            raise ApiError(409, f"token {name} already exists: remove it first")
        if len(tokens.by_name) >= TOKENS_MAX:
            raise ApiError(409, f"too many tokens: the limit is {TOKENS_MAX}")
        ends_ns = None if new.days is None else self._clock.wall_ns() + new.days * _DAY_NS
        also = ", reads documents" if new.reads_documents else ""
        owner: str | None = caller.name
        if caller.kind == "token":
            if (parent := tokens.by_name.get(caller.name)) is None:
                raise ApiError(401, f"the token {caller.name} has been revoked")
            owner = parent.owner
        await self._log.change(caller, "add-token", f"{name} as {new.role}{also}")
        text = await self._run_storage_call(
            lambda: tokens.add(
                name,
                role,
                by=caller.name,
                owner=owner,
                ends_ns=ends_ns,
                opens_pages=new.opens_pages,
                reads_documents=new.reads_documents,
            )
        )
        return json_response(msgspec.structs.replace(self._view(name, tokens.by_name[name]), token=text), 201)

    async def _remove(self, request: Request) -> Response:
        name, tokens = request.variables["name"], self._tokens
        if name not in tokens.by_name:
            raise ApiError(404, f"there is no token {name:.100}")
        made_ms = tokens.by_name[name].made_ns // 1_000_000
        request.require_version(str(made_ms), f"the token {name} has been replaced meanwhile")
        await self._log.change(request.caller, "remove-token", name)
        await self._run_storage_call(lambda: tokens.remove(name))
        return Response(204, b"")

    async def _run_storage_call(self, work: Callable[[], T]) -> T:
        try:
            return await self._worker.run(work)
        except StorageError as error:
            raise ApiError(503, str(error)) from error

    def _view(self, name: str, token: Token) -> TokenView:
        return TokenView(
            name=name,
            role=token.role,
            opens_pages=token.opens_pages,
            reads_documents=token.reads_documents,
            made_ms=token.made_ns // 1_000_000,
            made_by=token.made_by,
            ends_ms=None if token.ends_ns is None else token.ends_ns // 1_000_000,
            has_ended=self._tokens.has_expired(token),
            used_ms=token.used_ns // 1_000_000 or None,
            used_from=token.used_from,
        )
