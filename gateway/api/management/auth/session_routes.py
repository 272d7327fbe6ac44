"""API routes for login sessions. Users manage their own sessions; administrators manage all sessions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.auth.sessions import Session, Sessions
from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.role import Role


class SessionLine(msgspec.Struct, frozen=True, kw_only=True):
    """A login session of one user in one browser."""

    id: str
    user: str
    peer: str
    agent: str
    begun_ms: int  # login time, in ms since 1970
    idle_s: int  # seconds since the user's last input
    is_locked: bool
    is_this: bool  # true for the session that made this request


class SessionsQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Query parameters that select which sessions to list."""

    all: bool = False  # list the sessions of all users; administrators only


class SessionRoutes:
    """The `/sessions` routes."""

    def __init__(self, sessions: Sessions, *, log: AccessLog, clock: Clock, save: Callable[[], None]) -> None:
        """`save` is called after the sessions have changed."""
        self._sessions: Final = sessions
        self._log: Final = log
        self._clock: Final = clock
        self._save: Final = save

    def routes(self) -> tuple[Route, ...]:
        """Return the routes that list and end sessions."""
        return (
            Route(
                method="GET",
                path="/sessions",
                role=Role.VIEWER,
                handle=self._list,
                summary="List your sessions. Administrators can pass `all=true` to list those of all users.",
                query=SessionsQuery,
                gives=tuple[SessionLine, ...],
            ),
            Route(
                method="DELETE",
                path="/sessions/{id}",
                role=Role.VIEWER,
                handle=self._end,
                summary="End a session.",
            ),
        )

    async def _list(self, request: Request) -> Response:
        caller, now_ns = request.caller, self._clock.monotonic_ns()
        is_all = request.fields(SessionsQuery).all
        if is_all and caller.role is not Role.ADMINISTRATOR:
            raise ApiError(
                403, "only administrators can list other users' sessions", expected="administrator"
            )
        lines = [
            SessionLine(
                id=session.id,
                user=session.user,
                peer=session.peer,
                agent=session.agent,
                begun_ms=session.begun_ns // 1_000_000,
                idle_s=(now_ns - session.used_monotonic_ns) // 1_000_000_000,
                is_locked=session.is_locked,
                is_this=session.id == caller.session,
            )
            for session in self._sessions.active()
            if is_all or _belongs_to_caller(caller, session)
        ]
        return json_response(sorted(lines, key=lambda session: session.idle_s))

    async def _end(self, request: Request) -> Response:
        caller, identity = request.caller, request.variables["id"]
        session = self._sessions.by_id(identity)
        if session is None or not (_belongs_to_caller(caller, session) or caller.role is Role.ADMINISTRATOR):
            raise ApiError(404, f"you have no session {identity:.20}")
        await self._log.change(caller, "end-session", f"{identity} of {session.user}")
        self._sessions.end(identity)
        self._save()
        return Response(204, b"")


def _belongs_to_caller(caller: Caller, session: Session) -> bool:
    return caller.kind in {"session", "proxy"} and session.user == caller.name
