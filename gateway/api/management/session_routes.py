"""Sessions: one's own for everybody, all of them for administrators."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.api.management.access_log import AccessLog
from gateway.api.management.sessions import Session, Sessions
from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.role import Role


class SessionLine(msgspec.Struct, frozen=True, kw_only=True):
    """One login in one browser."""

    id: str
    user: str
    peer: str
    agent: str
    begun_ms: int  # since 1970
    idle_s: int  # since the last input
    is_locked: bool
    is_this: bool  # the one that asks


class SessionsQuery(msgspec.Struct, frozen=True, kw_only=True):
    """Whose sessions."""

    all: bool = False  # for administrators


class SessionRoutes:
    """`/sessions`."""

    def __init__(self, sessions: Sessions, *, log: AccessLog, clock: Clock, save: Callable[[], None]) -> None:
        """`save()`: sessions have changed."""
        self._sessions: Final = sessions
        self._log: Final = log
        self._clock: Final = clock
        self._save: Final = save

    def routes(self) -> tuple[Route, ...]:
        """Of sessions."""
        return (
            Route(
                method="GET",
                path="/sessions",
                role=Role.VIEWER,
                handle=self._list,
                summary="Your sessions; `all=true` for those of everybody, which administrators may see.",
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

    async def _list(self, request: Request) -> Answer:
        caller, now_ns = request.caller, self._clock.monotonic_ns()
        is_all = request.fields(SessionsQuery).all
        if is_all and caller.role is not Role.ADMINISTRATOR:
            raise Refused(403, "sessions of others are for administrators", expected="administrator")
        lines = [
            SessionLine(
                id=one.id,
                user=one.user,
                peer=one.peer,
                agent=one.agent,
                begun_ms=one.begun_ns // 1_000_000,
                idle_s=(now_ns - one.used_monotonic_ns) // 1_000_000_000,
                is_locked=one.is_locked,
                is_this=one.id == caller.session,
            )
            for one in self._sessions.listed()
            if is_all or _is_own(caller, one)
        ]
        return answer(sorted(lines, key=lambda one: one.idle_s))

    async def _end(self, request: Request) -> Answer:
        caller, identity = request.caller, request.variables["id"]
        session = self._sessions.named(identity)
        if session is None or not (_is_own(caller, session) or caller.role is Role.ADMINISTRATOR):
            raise Refused(404, f"you have no session {identity:.20}")
        await self._log.change(caller, "end-session", f"{identity} of {session.user}")
        self._sessions.end(identity)
        self._save()
        return Answer(204, b"")


def _is_own(caller: Caller, session: Session) -> bool:
    return caller.kind in {"session", "proxy"} and session.user == caller.name
