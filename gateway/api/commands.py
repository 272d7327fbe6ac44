"""`/v1/commands`: programs set tags over HTTP, with the payloads and answers that commands have over MQTT.

`POST /v1/commands/DEVICE/TAG` sends a command and waits for what becomes of it. `GET /v1/commands?id=ID` says
it again. Each program has a token: `Authorization: Bearer TOKEN`. Web pages of others are refused.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, Protocol
from urllib.parse import parse_qs, urlsplit

from gateway.api.handlers import (
    not_allowed,
    not_served,
    settle,
)
from gateway.api.request import Answer, Listener, Refused, Request
from gateway.api.route import ANYBODY, Fallback, Route
from gateway.core.command import CommandResult, Outcome
from gateway.pipeline.translate.command import PAYLOAD_BYTES_MAX, build_reply

PATH: Final = "/v1/commands"
BODY_BYTES_MAX: Final = PAYLOAD_BYTES_MAX
_JSON: Final = "application/json"
_CODES: Final = {
    Outcome.ACCEPTED: 202,  # it is not finished
    Outcome.SENT: 200,
    Outcome.VERIFIED: 200,
    Outcome.REJECTED: 409,
    Outcome.EXPIRED: 409,
    Outcome.UNKNOWN: 504,
}


class CommandSource(Protocol):
    """Who knows the programs, and has their commands carried out."""

    def has_callers(self) -> bool:
        """Whether the configuration lets anybody send commands."""
        ...

    def caller_of(self, token: bytes) -> str | None:
        """The program with this token."""
        ...

    def forbid(self, target: str, peer: str, *, done: Callable[[], None]) -> None:
        """Write down that somebody without a valid token wanted to set a tag."""
        ...

    def execute(
        self, caller: str, target: str, payload: bytes, *, done: Callable[[int | None, CommandResult], None]
    ) -> None:
        """Have a command carried out. Calls back once: with its result, or after a while with how far it is.

        The number is the code of the answer where it does not follow from the result.
        """
        ...

    def known(self, caller: str, identity: str) -> CommandResult | None:
        """What became of a command of this program, by its id; None where nobody remembers it."""
        ...

    def wall_ns(self) -> int:
        """The time now."""
        ...


class CommandResource:
    """The routes of `PATH`. They need no login, because they check the token of a program themselves."""

    def __init__(self, source: CommandSource) -> None:
        self._source: Final = source

    def routes(self) -> tuple[Route | Fallback, ...]:
        """Return the routes."""
        route = partial(
            Route, role=ANYBODY, served=Listener.HTTP, allows_head=False, body_bytes_max=BODY_BYTES_MAX
        )
        return (
            route(method="GET", path="/commands", handle=self._show, summary="The result of a command."),
            route(method="GET", path="/commands/", handle=self._show, summary="The same."),
            route(method="POST", path="/commands/{target*}", handle=self._execute, summary="Set a tag."),
            Fallback(PATH, self._explain),
        )

    def _explain(self, request: Request) -> Refused:
        if request.listener is Listener.SOCKET:
            return not_served(request)
        where = f"{PATH}/DEVICE/TAG sets a tag with POST, {PATH}?id=ID shows a command with GET"
        method = "POST" if request.path.removeprefix(PATH).removeprefix("/") else "GET"
        return self._objection(request) or not_allowed(f"found {request.method}: {where}", method)

    def _objection(self, request: Request) -> Refused | None:
        if not self._source.has_callers():
            expected = "`http: commands` in the configuration names the programs that may send them"
            return Refused(404, f"no commands are taken over HTTP: {expected}")
        return _objection_to_page(request.headers)

    def _show(self, request: Request) -> Answer:
        if objection := self._objection(request):
            raise objection
        caller = self._source.caller_of(_token(request.headers))
        if caller is None:
            raise _unauthorized()
        fields = parse_qs(request.query, keep_blank_values=True)
        if list(fields) != ["id"] or len(fields["id"]) != 1:
            raise Refused(400, f"expected the id of a command: {PATH}?id=ID")
        result = self._source.known(caller, fields["id"][0])
        if result is None:
            raise Refused(404, f"no command of {caller} with this id is remembered")
        return Answer(200, build_reply(result, now_ns=self._source.wall_ns()))

    def _execute(self, request: Request) -> asyncio.Future[Answer]:
        target = request.variables["target"]
        if not target:
            raise self._explain(request)
        if objection := self._objection(request) or _objection_to_type(request.headers):
            raise objection
        future: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        caller = self._source.caller_of(_token(request.headers))
        if caller is None:
            self._source.forbid(target, request.caller.peer, done=lambda: settle(future, _unauthorized()))
            return future
        if request.query:
            raise Refused(400, "found parameters in the address, expected the command in the body")

        def done(code: int | None, result: CommandResult) -> None:
            body = build_reply(result, now_ns=self._source.wall_ns())
            settle(future, Answer(code or _CODES[result.outcome], body))

        self._source.execute(caller, target, request.body, done=done)
        return future


def _unauthorized() -> Refused:
    return Refused(
        401,
        "expected the header `Authorization: Bearer TOKEN`, with the token of a program that"
        " `http: commands` names",
        headers=(("WWW-Authenticate", 'Bearer realm="edge-gateway"'),),
    )


def _objection_to_page(fields: Mapping[str, str]) -> Refused | None:
    """A browser says which page a request comes from: only one of this address may send commands."""
    origin, site = fields.get("origin"), fields.get("sec-fetch-site", "none")
    is_foreign = site not in {"none", "same-origin"}
    if origin is not None:
        try:
            is_foreign |= (
                urlsplit(origin).netloc.lower() != fields.get("host", "").lower() or origin == "null"
            )
        except ValueError:
            is_foreign = True
    return Refused(403, "web pages of another address may not send commands") if is_foreign else None


def _objection_to_type(fields: Mapping[str, str]) -> Refused | None:
    """Forms of web pages cannot send JSON by this name."""
    found = fields.get("content-type", "")
    if found.partition(";")[0].strip().lower() == _JSON:
        return None
    return Refused(
        415, f"found Content-Type {found!r}, expected {_JSON}" if found else f"expected Content-Type: {_JSON}"
    )


def _token(fields: Mapping[str, str]) -> bytes:
    scheme, _, token = fields.get("authorization", "").partition(" ")
    return token.strip().encode("latin-1") if scheme.lower() == "bearer" else b""
