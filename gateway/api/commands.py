"""`/v1/commands`: programs set tags over HTTP, with the payloads and answers that commands have over MQTT.

`POST /v1/commands/DEVICE/TAG` sends a command and waits for what becomes of it. `GET /v1/commands?id=ID` says
it again. Each program has a token: `Authorization: Bearer TOKEN`. Web pages of others are refused.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Protocol
from urllib.parse import parse_qs, unquote, urlsplit

import msgspec

from gateway.api.answers import Pending, Response, refusal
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


class CommandRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for `PATH`, or below it."""

    method: str
    target: str  # path and query
    fields: Mapping[bytes, str]  # of the header, by name in lower case
    body: bytes
    peer: str  # address of the client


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


class CommandRoute:
    """Answers requests for `PATH`."""

    def __init__(self, source: CommandSource) -> None:
        self._source: Final = source

    def answer(self, request: CommandRequest) -> Response | Pending:
        """Never raises for what somebody sends."""
        if not self._source.has_callers():
            expected = "`http: commands` in the configuration names the programs that may send them"
            return refusal(404, f"no commands are taken over HTTP: {expected}")
        if (objection := _objection_to_page(request.fields)) is not None:
            return objection
        path, _, query = request.target.partition("?")
        target = unquote(path.removeprefix(PATH)).removeprefix("/")
        method = "POST" if target else "GET"
        if request.method != method:
            where = f"{PATH}/DEVICE/TAG sets a tag with POST, {PATH}?id=ID shows a command with GET"
            return refusal(405, f"found {request.method}: {where}", ("Allow", method))
        if method == "POST" and (objection := _objection_to_type(request.fields)) is not None:
            return objection
        caller = self._source.caller_of(_token(request.fields))
        if caller is None:
            return self._forbidden(target, request.peer)
        if method == "GET":
            return self._known(caller, query)
        if query:
            return refusal(400, "found parameters in the address, expected the command in the body")
        return self._carried_out(caller, target, request.body)

    def _forbidden(self, target: str, peer: str) -> Response | Pending:
        said = refusal(
            401,
            "expected the header `Authorization: Bearer TOKEN`, with the token of a program that"
            " `http: commands` names",
            ("WWW-Authenticate", 'Bearer realm="edge-gateway"'),
        )
        if not target:  # a question, and no command
            return said
        pending = Pending(is_brief=True)
        self._source.forbid(target, peer, done=lambda: pending.answer(said))
        return pending

    def _known(self, caller: str, query: str) -> Response:
        fields = parse_qs(query, keep_blank_values=True)
        if list(fields) != ["id"] or len(fields["id"]) != 1:
            return refusal(400, f"expected the id of a command: {PATH}?id=ID")
        result = self._source.known(caller, fields["id"][0])
        if result is None:
            return refusal(404, f"no command of {caller} with this id is remembered")
        return Response(200, build_reply(result, now_ns=self._source.wall_ns()))

    def _carried_out(self, caller: str, target: str, payload: bytes) -> Pending:
        pending = Pending(is_brief=True)

        def done(code: int | None, result: CommandResult) -> None:
            body = build_reply(result, now_ns=self._source.wall_ns())
            pending.answer(Response(code or _CODES[result.outcome], body))

        self._source.execute(caller, target, payload, done=done)
        return pending


def is_for_commands(target: bytes) -> bool:
    """Whether a request is one for `CommandRoute`."""
    path = target.partition(b"?")[0].decode("latin-1")
    return path == PATH or path.startswith(f"{PATH}/")


def _objection_to_page(fields: Mapping[bytes, str]) -> Response | None:
    """A browser says which page a request comes from: only one of this address may send commands."""
    origin, site = fields.get(b"origin"), fields.get(b"sec-fetch-site", "none")
    is_foreign = site not in {"none", "same-origin"}
    if origin is not None:
        try:
            is_foreign |= (
                urlsplit(origin).netloc.lower() != fields.get(b"host", "").lower() or origin == "null"
            )
        except ValueError:
            is_foreign = True
    return refusal(403, "web pages of another address may not send commands") if is_foreign else None


def _objection_to_type(fields: Mapping[bytes, str]) -> Response | None:
    """Forms of web pages cannot send JSON by this name."""
    found = fields.get(b"content-type", "")
    if found.partition(";")[0].strip().lower() == _JSON:
        return None
    return refusal(
        415, f"found Content-Type {found!r}, expected {_JSON}" if found else f"expected Content-Type: {_JSON}"
    )


def _token(fields: Mapping[bytes, str]) -> bytes:
    scheme, _, token = fields.get(b"authorization", "").partition(" ")
    return token.strip().encode("latin-1") if scheme.lower() == "bearer" else b""
