"""`/v1/commands`: lets programs write tags over HTTP, with the same payloads and responses as commands over
MQTT.

`POST /v1/commands/DEVICE/TAG` sends a command and waits for its result. `GET /v1/commands?id=ID` returns the
result again. Each program has a token: `Authorization: Bearer TOKEN`. Cross-origin browser requests are
rejected. `POST /v1/commands` sends a command with several values.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, Protocol
from urllib.parse import parse_qs, urlsplit

from gateway.api.handlers import (
    complete_future,
    not_allowed,
    not_served,
)
from gateway.api.request import ApiError, Listener, Request, Response
from gateway.api.route import ANYBODY, Fallback, Route
from gateway.core.command import CommandResult
from gateway.pipeline.translate.commands.command import PAYLOAD_BYTES_MAX, STATUS_CODES, build_reply

PATH: Final = "/v1/commands"
BODY_BYTES_MAX: Final = PAYLOAD_BYTES_MAX
_JSON: Final = "application/json"


class CommandSource(Protocol):
    """The backend that authenticates programs and executes their commands."""

    def has_callers(self) -> bool:
        """Return whether the configuration allows any program to send commands."""
        ...

    def caller_for_token(self, token: bytes) -> str | None:
        """Return the name of the program that has this token, or None."""
        ...

    def audit_unauthorised(self, target: str, peer: str, *, done: Callable[[], None]) -> None:
        """Audit an attempt to write a tag without a valid token."""
        ...

    def execute(
        self, caller: str, target: str, payload: bytes, *, done: Callable[[int | None, CommandResult], None]
    ) -> None:
        """Execute a command.

        `done` is called once, with the result or, after a timeout, with the progress so far.

        Its first argument is the HTTP status if that does not follow from the result, otherwise None.
        """
        ...

    def cached_result(self, caller: str, identity: str) -> CommandResult | None:
        """Return the result of one of this program's commands by its ID, or None if it is not cached."""
        ...

    def wall_ns(self) -> int:
        """Return the current wall-clock time in nanoseconds."""
        ...


class CommandResource:
    """The routes under `PATH`. They need no login, because they check the program's token themselves."""

    def __init__(self, source: CommandSource) -> None:
        self._source: Final = source

    def routes(self) -> tuple[Route | Fallback, ...]:
        """Return the routes."""
        route = partial(
            Route, role=ANYBODY, served=Listener.HTTP, allows_head=False, body_bytes_max=BODY_BYTES_MAX
        )
        return (
            route(method="GET", path="/commands", handle=self._show, summary="Get the result of a command."),
            route(method="GET", path="/commands/", handle=self._show, summary="Get the result of a command."),
            route(method="POST", path="/commands/{target*}", handle=self._execute, summary="Write a tag."),
            route(method="POST", path="/commands", handle=self._execute, summary="Write several tags."),
            Fallback(PATH, self._fallback_error),
        )

    def _fallback_error(self, request: Request) -> ApiError:
        if request.listener is Listener.SOCKET:
            return not_served(request)
        usage = f"POST {PATH}/DEVICE/TAG writes a tag, GET {PATH}?id=ID returns a command's result"
        method = "POST" if request.path.removeprefix(PATH).removeprefix("/") else "GET, POST"
        return self._rejection(request) or not_allowed(f"found {request.method}: {usage}", method)

    def _rejection(self, request: Request) -> ApiError | None:
        if not self._source.has_callers():
            expected = "`http: commands` in the configuration lists the programs that may send them"
            return ApiError(404, f"commands over HTTP are not enabled: {expected}")
        return _check_origin(request.headers)

    def _show(self, request: Request) -> Response:
        if rejection := self._rejection(request):
            raise rejection
        caller = self._source.caller_for_token(_token(request.headers))
        if caller is None:
            raise _unauthorized_error()
        fields = parse_qs(request.query, keep_blank_values=True)
        if list(fields) != ["id"] or len(fields["id"]) != 1:
            raise ApiError(400, f"expected the id of a command: {PATH}?id=ID")
        result = self._source.cached_result(caller, fields["id"][0])
        if result is None:
            raise ApiError(404, f"no stored command of {caller} has this id")
        return Response(200, build_reply(result, now_ns=self._source.wall_ns()))

    def _execute(self, request: Request) -> asyncio.Future[Response]:
        target = request.variables.get("target", "")
        if rejection := self._rejection(request) or _check_content_type(request.headers):
            raise rejection
        future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        caller = self._source.caller_for_token(_token(request.headers))
        if caller is None:
            self._source.audit_unauthorised(
                target, request.caller.peer, done=lambda: complete_future(future, _unauthorized_error())
            )
            return future
        if request.query:
            raise ApiError(400, "found query parameters, expected the command in the body")

        def done(code: int | None, result: CommandResult) -> None:
            body = build_reply(result, now_ns=self._source.wall_ns())
            complete_future(future, Response(code or STATUS_CODES[result.outcome], body))

        self._source.execute(caller, target, request.body, done=done)
        return future


def _unauthorized_error() -> ApiError:
    return ApiError(
        401,
        "expected the header `Authorization: Bearer TOKEN`, with the token of a program listed in `http: "
        "commands`",
        headers=(("WWW-Authenticate", 'Bearer realm="edge-gateway"'),),
    )


def _check_origin(fields: Mapping[str, str]) -> ApiError | None:
    """Return an error for a cross-origin browser request, or None.

    Only same-origin pages may send commands.
    """
    origin, site = fields.get("origin"), fields.get("sec-fetch-site", "none")
    is_foreign = site not in {"none", "same-origin"}
    if origin is not None:
        try:
            is_foreign |= (
                urlsplit(origin).netloc.lower() != fields.get("host", "").lower() or origin == "null"
            )
        except ValueError:
            is_foreign = True
    return ApiError(403, "cross-origin web pages may not send commands") if is_foreign else None


def _check_content_type(fields: Mapping[str, str]) -> ApiError | None:
    """Return an error unless the content type is JSON, which HTML forms cannot send."""
    content_type = fields.get("content-type", "")
    if content_type.partition(";")[0].strip().lower() == _JSON:
        return None
    return ApiError(
        415,
        f"found Content-Type {content_type!r}, expected {_JSON}"
        if content_type
        else f"expected Content-Type: {_JSON}",
    )


def _token(fields: Mapping[str, str]) -> bytes:
    scheme, _, token = fields.get("authorization", "").partition(" ")
    return token.strip().encode("latin-1") if scheme.lower() == "bearer" else b""
