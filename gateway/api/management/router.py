"""Path → handler, for those who may."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote

import msgspec

from gateway.aio.pacing import Pacer
from gateway.api.management.request import APPLICATION, VALUES_MAX, Answer, Caller, Refused, Request, Route
from gateway.api.management.rights import FOR_APPLICATIONS, FOR_DISPLAYS, FOR_LOCKED, RIGHTS
from gateway.core.errors import InvariantError
from gateway.core.large_json import count_values
from gateway.core.role import Role

_VARIABLE: Final = re.compile(r"{(\w+)\*?}")
LOCKED: Final = "locked"  # what pages look for: they go on after the password
_log = logging.getLogger("gateway.management")


class _Branch(msgspec.Struct):
    """What follows one part of a path."""

    fixed: dict[str, _Branch] = {}
    variable: _Branch | None = None
    routes: dict[str, tuple[Route, Role | None]] = {}  # by method
    rest_routes: dict[str, tuple[Route, Role | None]] = {}


async def _has_too_many_values(body: bytes) -> bool:
    """Count in slices, because decoding millions of values would hold the event loop for seconds."""
    pacer, total = Pacer(), 0
    for values in count_values(body):
        total += values
        if total > VALUES_MAX:
            return True
        await pacer.pause()
    return False


class Router:
    """Judges each request by the table of rights. Never raises for what somebody sends."""

    def __init__(self, routes: Iterable[Route]) -> None:
        self._root: Final = _Branch()
        for route in routes:
            self._add(route)

    def _add(self, route: Route) -> None:
        name = f"{route.method} {route.path}"
        if name not in RIGHTS:
            raise InvariantError(f"gateway/api/management/rights.py has no line for {name}")
        branch = self._root
        for part in route.path.strip("/").split("/"):
            if part.endswith("*}"):
                branch.rest_routes[route.method] = route, RIGHTS[name]
                return
            if part.startswith("{"):
                branch.variable = branch.variable or _Branch()
                branch = branch.variable
            else:
                branch = branch.fixed.setdefault(part, _Branch())
        branch.routes[route.method] = route, RIGHTS[name]

    async def answer(self, request: Request) -> Answer:
        """What the route says, or why not."""
        try:
            route, variables = self._find(request)
            if len(request.body) > VALUES_MAX and await _has_too_many_values(request.body):
                request = msgspec.structs.replace(request, has_too_many_values=True)
            return await route.handle(msgspec.structs.replace(request, variables=variables))
        except Refused as refused:
            return refused.answer()
        except InvariantError:
            raise
        except Exception:  # noqa: BLE001 - it is logged whole; the console goes on
            _log.exception("cannot answer a request", extra={"method": request.method, "path": request.path})
            return Refused(500, "the log of the gateway has the details").answer()

    def _find(self, request: Request) -> tuple[Route, dict[str, str]]:
        parts = [unquote(part) for part in request.path.strip("/").split("/")]
        values: list[str] = []
        branch, routes = self._root, self._root.routes
        for number, part in enumerate(parts):
            if part in branch.fixed:
                branch = branch.fixed[part]
            elif branch.variable is not None:
                branch = branch.variable
                values.append(part)
            elif branch.rest_routes:
                values.append("/".join(parts[number:]))
                routes = branch.rest_routes
                break
            else:
                raise Refused(404, f"nothing at {request.path:.200}")
        else:
            routes = branch.routes
        if not routes:
            raise Refused(404, f"nothing at {request.path:.200}")
        if request.method not in routes:
            allowed = ", ".join(routes)
            raise Refused(
                405, f"{request.method} is not served here", expected=allowed, headers=(("Allow", allowed),)
            )
        route, needed = routes[request.method]
        if not (request.caller.is_locked and f"{route.method} {route.path}" in FOR_LOCKED):
            _judge(request.caller, needed)
        _judge_display(request.caller, route)
        if request.caller.kind == APPLICATION and f"{route.method} {route.path}" not in FOR_APPLICATIONS:
            raise Refused(403, f"{request.caller.name} is an application: it has no part in this")
        return route, dict(zip(_VARIABLE.findall(route.path), values, strict=True))


def _judge(caller: Caller, needed: Role | None) -> None:
    if needed is None:
        return
    if caller.is_locked:
        raise Refused(401, "this session is locked: type your password again", found=LOCKED)
    if caller.role is None:
        raise Refused(401, "log in, or send the header `Authorization: Bearer TOKEN`")
    if caller.role < needed:
        found = caller.role.name.lower()
        raise Refused(
            403, f"{caller.name} is {found}", found=found, expected=f"{needed.name.lower()} or above"
        )


def _judge_display(caller: Caller, route: Route) -> None:
    """Nobody stands in front of it whom the audit could name."""
    if (
        caller.kind == "display"
        and route.method != "GET"
        and f"{route.method} {route.path}" not in FOR_DISPLAYS
    ):
        raise Refused(403, f"{caller.name} is a display: it only looks", found="display", expected="a person")
