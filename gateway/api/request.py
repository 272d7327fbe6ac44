"""The request that a route's handler gets, and how the handler answers or refuses."""

from __future__ import annotations

import enum
import os
import re
from collections.abc import Mapping
from typing import Any, Final, TypeVar, get_args
from urllib.parse import parse_qs, urlencode

import msgspec

from gateway.core.errors import GatewayError
from gateway.core.role import Role

T = TypeVar("T")

AGAIN_S: Final = 5  # in Retry-After, where nobody knows better
_LATER: Final = frozenset({429, 503})
APPLICATION: Final = "application"  # kind of a caller: a program that the storage platform has judged
PROBLEM: Final = "application/problem+json"  # RFC 9457
NESTED_TOO_DEEPLY: Final = "the JSON of the body is nested too deeply"
# Limit (Console): Values in the JSON body of an API request, counted as commas and opening brackets.
# Beyond: 400.
VALUES_MAX: Final = 100_000
_TITLES: Final = {
    400: "This request cannot be understood",
    401: "Nobody is logged in",
    403: "This is not allowed",
    404: "There is no such thing",
    405: "This cannot be done here",
    409: "This does not fit how things are now",
    413: "This is too large",
    415: "This is of the wrong type",
    422: "The configuration has faults",
    426: "Another protocol is spoken here",
    429: "Too many requests",
    500: "The gateway failed at this",
    502: "Somebody else does not take it",
    503: "The gateway cannot do this now",
    504: "No answer in time",
    507: "There is no room for it",
}


_TYPE: Final = re.compile("`([^`]+)`")
_TYPES: Final = {
    "int": "a whole number",
    "float": "a number",
    "str": "a text",
    "bool": "true or false",
    "object": "an object",
    "array": "a list",
}
_SAID: Final = re.compile(  # how reasons are written everywhere: "for: found 'x', expected a duration"
    r"(?:([a-z_]+): |[^:]{1,300}: )?(?:found|unknown parameter) '?([^\n]{1,300}?)'?, expected (.{1,500})",
    re.DOTALL,
)


class Listener(enum.Flag):
    """Where a request arrives, and where a route is served."""

    API = enum.auto()  # `/api/v1` of the console, with a login
    APPLICATION = enum.auto()  # the same, from a process that has checked an application's rights itself
    SOCKET = enum.auto()  # `/v1` on the control socket; its users have every role
    LOOPBACK = enum.auto()  # `/v1` of the HTTP service from this machine, without a login
    NETWORK = enum.auto()  # the same from another machine

    HTTP = LOOPBACK | NETWORK
    V1 = SOCKET | HTTP


class Caller(msgspec.Struct, frozen=True, kw_only=True):
    """Who asks. `role` is None for somebody who is not logged in."""

    name: str = ""  # as the audit has it
    role: Role | None = None
    peer: str = ""  # address of the browser or program
    session: str = ""  # what the session is called in lists; empty for a token
    kind: str = "session"  # token, display, guest: of the demo; proxy: names a user; or `APPLICATION`
    is_locked: bool = False  # a session whose user has to type the password again
    reads_documents: bool = False  # a right that no role includes

    @property
    def issuer(self) -> str:
        """As the audit has it: a program may be called like a user."""
        if self.kind == APPLICATION:
            return f"application:{self.name}"
        return f"{'token' if self.kind in {'token', 'display', 'guest'} else 'user'}:{self.name}"


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One thing that is wrong, and where."""

    field: str = ""
    found: str = ""
    expected: str = ""
    file: str = ""
    line: int = 0
    column: int = 0
    text: str = ""  # all of it in one line


class ProblemDetails(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of every refusal: RFC 9457, with what was found and what to do."""

    status: int
    title: str
    detail: str = ""
    field: str = ""
    found: str = ""
    expected: str = ""
    faults: tuple[Fault, ...] = ()


class Refused(GatewayError):
    """A request is refused. Raised by handlers; the answer says why, and when to try again."""

    def __init__(
        self,
        status: int,
        detail: str,
        *,
        field: str = "",
        found: str = "",
        expected: str = "",
        faults: tuple[Fault, ...] = (),
        headers: tuple[tuple[str, str], ...] = (),
    ) -> None:
        super().__init__(detail)
        if not (field or found or expected) and (said := _SAID.fullmatch(detail)) is not None:
            field, found, expected = (text or "" for text in said.groups())
        self.problem: Final = ProblemDetails(
            status=status,
            title=_TITLES.get(status, "This was refused"),
            detail=detail,
            field=field,
            found=found,
            expected=expected,
            faults=faults,
        )
        if status in _LATER and all(name != "Retry-After" for name, _ in headers):
            headers = (*headers, ("Retry-After", str(AGAIN_S)))
        self.headers: Final = headers

    def answer(self) -> Answer:
        """Return the response for `/api/v1`: problem details."""
        problem = self.problem
        return Answer(problem.status, msgspec.json.encode(problem), PROBLEM, self.headers)

    def v1_answer(self) -> Answer:
        """Return the response for `/v1`: `{"error": …}`."""
        problem = self.problem
        return Answer(problem.status, msgspec.json.encode(ErrorBody(problem.detail)), headers=self.headers)


class FileBody(msgspec.Struct, frozen=True):
    """An open file, which is sent piece by piece and then closed."""

    descriptor: int
    size: int

    def close(self) -> None:
        """Close the file, whether or not it was sent."""
        os.close(self.descriptor)


class ErrorBody(msgspec.Struct, frozen=True):
    """The body of an error on `/v1`."""

    error: str


class Answer(msgspec.Struct, frozen=True):
    """Status code, body and its type."""

    code: int
    body: bytes
    content_type: str = "application/json"
    headers: tuple[tuple[str, str], ...] = ()
    file: FileBody | None = None  # instead of `body`, only on `/v1`


def answer(body: object, code: int = 200) -> Answer:
    """JSON of a struct."""
    return Answer(code, msgspec.json.encode(body))


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """One request to one route. `variables` are the parts of the path that the route names."""

    caller: Caller
    method: str
    path: str  # after `/api/v1`; on other listeners the whole path
    listener: Listener = Listener.API
    variables: Mapping[str, str] = {}
    query: str = ""
    body: bytes = b""
    content_type: str = ""
    headers: Mapping[str, str] = {}  # by lower-case name; only on `/v1`
    if_match: str = ""  # the header: ETags of what somebody began with
    connected_ns: int = 0  # since when its connection is open, by the running time; 0: not known
    has_too_many_values: bool = False  # the router sets it, see `VALUES_MAX`

    def json(self, kind: type[T]) -> T:
        """The body. Refuses one that is not as `kind` says."""
        if self.has_too_many_values:
            raise Refused(
                400, f"{NESTED_TOO_DEEPLY} or has too many values", expected=f"{VALUES_MAX} at most"
            )
        try:
            return msgspec.json.decode(self.body or b"{}", type=kind)
        except msgspec.MsgspecError as error:
            raise _not_understood(error, _fields_of(kind)) from None
        except UnicodeDecodeError:
            raise Refused(400, "the body is no UTF-8 text") from None
        except RecursionError:
            raise Refused(400, NESTED_TOO_DEEPLY) from None

    def form(self) -> str:
        """Return the query string with the fields of the body, for a route with a parser of its own.

        The body is a JSON object on `/api/v1`. The control socket adds its web form to `query`.
        """
        if not self.body:
            return self.query
        fields = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in self.json(dict[str, Any]).items()
            if value is not None
        }
        return "&".join(filter(None, [self.query, urlencode(fields, doseq=True)]))

    def fields(self, kind: type[T]) -> T:
        """The parameters behind `?`. One that comes several times is a list."""
        found = parse_qs(self.query, keep_blank_values=True)
        names = _fields_of(kind)
        for name in found:
            if name not in names:
                raise Refused(
                    400, f"unknown parameter {name!r:.100}", field=name[:100], expected=", ".join(names)
                )
        plain: dict[str, Any] = {
            name: texts if _is_list(names[name]) else texts[-1] for name, texts in found.items()
        }
        try:
            return msgspec.convert(plain, kind, strict=False)
        except msgspec.ValidationError as error:
            raise _not_understood(error, names) from None


def _fields_of(kind: Any) -> dict[str, Any]:
    """Their types by name; none of what is no Struct."""
    is_struct = isinstance(kind, type) and issubclass(kind, msgspec.Struct)
    return {field.encode_name: field.type for field in msgspec.structs.fields(kind)} if is_struct else {}


def _is_list(kind: Any) -> bool:
    return getattr(kind, "__origin__", None) in {list, tuple}


def _not_understood(error: Exception, kinds: Mapping[str, Any]) -> Refused:
    """msgspec says "Expected `int`, got `str` - at `$.age`"; people read "age: found a text, expected …"."""
    if not isinstance(error, msgspec.ValidationError):
        reason = str(error).removeprefix("JSON is malformed: ")
        expected = "JSON, in which NaN and Infinity are none"
        return Refused(400, f"the body is no JSON: {reason}", expected=expected)
    text, _, place = str(error).partition(" - at ")
    field = place.strip("`").removeprefix("$").removeprefix(".")
    if (missing := text.removeprefix("Object missing required field ")) != text:
        field, found, expected = ".".join(filter(None, [field, missing.strip("`")])), "nothing", "a value"
    elif (choice := text.removeprefix("Invalid enum value ")) != text:
        found, expected = choice.strip("'"), ", ".join(_choices(kinds.get(field))) or "another value"
    else:
        text = _TYPE.sub(lambda name: " or ".join(_TYPES.get(one, one) for one in name[1].split(" | ")), text)
        expected, _, found = text.removeprefix("Expected ").partition(", got ")
    reason = f"found {found}, expected {expected}" if found else f"expected {expected}"
    if text == expected:  # such as "Number out of range"
        reason, expected = text.lower(), ""
    return Refused(
        400, f"{field}: {reason}" if field else reason, field=field, found=found, expected=expected
    )


def _choices(kind: Any) -> list[str]:
    """What a field may say; also where it may say nothing."""
    return [
        word for one in get_args(kind) for word in ([one] if isinstance(one, str) else _choices(one)) if word
    ]
