"""The request that a route handler receives, and the response and error types that it produces."""

from __future__ import annotations

import enum
import os
import re
from collections.abc import Mapping
from typing import Annotated, Any, Final, TypeVar, get_args, get_origin
from urllib.parse import parse_qs, urlencode

import msgspec

from gateway.core.errors import GatewayError
from gateway.core.role import Role
from gateway.core.shown_state import is_outdated

T = TypeVar("T")

RETRY_AFTER_S: Final = 5  # default value of Retry-After
_RETRYABLE_STATUSES: Final = frozenset({429, 503})
APPLICATION: Final = "application"  # caller kind: a program that the storage platform has authorised
PROBLEM: Final = "application/problem+json"  # RFC 9457
NESTED_TOO_DEEPLY: Final = "the JSON body is nested too deeply"
# Limit (Console): Values in the JSON body of an API request, counted as commas and opening brackets.
# Beyond: 400.
VALUES_MAX: Final = 100_000
_TITLES: Final = {
    400: "Bad request",
    401: "Authentication required",
    403: "Permission denied",
    404: "Not found",
    405: "Method not allowed",
    409: "Conflict with the current state",
    413: "Request too large",
    415: "Unsupported media type",
    422: "Invalid configuration",
    426: "Protocol upgrade required",
    429: "Too many requests",
    500: "Internal gateway error",
    502: "Upstream request failed",
    503: "Service unavailable",
    504: "Request timed out",
    507: "Insufficient storage",
}


_TYPE: Final = re.compile("`([^`]+)`")
_TYPES: Final = {
    "int": "an integer",
    "float": "a number",
    "str": "a string",
    "bool": "true or false",
    "object": "an object",
    "array": "a list",
}
_FOUND_EXPECTED: Final = (
    re.compile(  # the common format of error messages: "for: found 'x', expected a duration"
        r"(?:([a-z_]+): |[^:]{1,300}: )?(?:found|unknown parameter) '?([^\n]{1,300}?)'?, expected (.{1,500})",
        re.DOTALL,
    )
)


class Listener(enum.Flag):
    """The listener on which a request arrives, or the set of listeners on which a route is served."""

    API = enum.auto()  # `/api/v1` of the console, with a login
    # `/api/v1` from a process that has already checked an application's permissions
    APPLICATION = enum.auto()
    SOCKET = enum.auto()  # `/v1` on the control socket; its users have every role
    LOOPBACK = enum.auto()  # `/v1` of the HTTP service from this machine, without a login
    NETWORK = enum.auto()  # `/v1` of the HTTP service from another machine, without a login

    HTTP = LOOPBACK | NETWORK
    V1 = SOCKET | HTTP


class Caller(msgspec.Struct, frozen=True, kw_only=True):
    """The sender of a request. `role` is None if the caller is not logged in."""

    name: str = ""  # name for the audit log
    role: Role | None = None
    peer: str = ""  # address of the browser or program
    session: str = ""  # the session's name in session lists; empty for a token
    # or token, display, guest (in the demo), proxy (which names a user), or `APPLICATION`
    kind: str = "session"
    is_locked: bool = False  # the session's user must enter the password again
    reads_documents: bool = False  # a permission that no role includes

    @property
    def issuer(self) -> str:
        """The caller's name for the audit log, prefixed with its kind, because a program may have the same
        name as a user.
        """
        if self.kind == APPLICATION:
            return f"application:{self.name}"
        return f"{'token' if self.kind in {'token', 'display', 'guest'} else 'user'}:{self.name}"


class Fault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One validation error and its location."""

    field: str = ""
    found: str = ""
    expected: str = ""
    file: str = ""
    line: int = 0
    column: int = 0
    text: str = ""  # the complete message on one line
    path: tuple[str | int, ...] = ()  # the keys and list indexes of a value in the configuration


class ProblemDetails(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of every error response: RFC 9457, extended with what was found and what was expected."""

    status: int
    title: str
    detail: str = ""
    field: str = ""
    found: str = ""
    expected: str = ""
    faults: tuple[Fault, ...] = ()


class ApiError(GatewayError):
    """Raised by a handler to reject a request.

    The response gives the reason and, if applicable, when to retry.
    """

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
        if not (field or found or expected) and (match := _FOUND_EXPECTED.fullmatch(detail)) is not None:
            field, found, expected = (text or "" for text in match.groups())
        self.problem: Final = ProblemDetails(
            status=status,
            title=_TITLES.get(status, "Request rejected"),
            detail=detail,
            field=field,
            found=found,
            expected=expected,
            faults=faults,
        )
        if status in _RETRYABLE_STATUSES and all(name != "Retry-After" for name, _ in headers):
            headers = (*headers, ("Retry-After", str(RETRY_AFTER_S)))
        self.headers: Final = headers

    def to_response(self) -> Response:
        """Return the response for `/api/v1`: problem details."""
        problem = self.problem
        return Response(problem.status, msgspec.json.encode(problem), PROBLEM, self.headers)

    def to_v1_response(self) -> Response:
        """Return the response for `/v1`: `{"error": …}`."""
        problem = self.problem
        return Response(problem.status, msgspec.json.encode(ErrorBody(problem.detail)), headers=self.headers)


class FileBody(msgspec.Struct, frozen=True):
    """An open file that is sent in chunks as a response body and then closed."""

    descriptor: int
    size: int

    def close(self) -> None:
        """Close the file, whether or not it was sent."""
        os.close(self.descriptor)


class ErrorBody(msgspec.Struct, frozen=True):
    """The body of an error on `/v1`."""

    error: str


def is_unknown_path(reason: str) -> bool:
    """Return whether an `ErrorBody.error` means that the gateway does not serve the path.

    Released gateways distinguish this from a missing item only by the text, so the text must not change.
    """
    return reason.startswith("nothing at ")


class Response(msgspec.Struct, frozen=True):
    """An HTTP response: status code, body, content type and headers."""

    code: int
    body: bytes
    content_type: str = "application/json"
    headers: tuple[tuple[str, str], ...] = ()
    file: FileBody | None = None  # instead of `body`, only on `/v1`


def json_response(body: object, code: int = 200) -> Response:
    """Return a response with `body` encoded as JSON."""
    return Response(code, msgspec.json.encode(body))


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """A request to a route. `variables` holds the values of the route's path variables."""

    caller: Caller
    method: str
    path: str  # after `/api/v1`; on other listeners the whole path
    listener: Listener = Listener.API
    variables: Mapping[str, str] = {}
    query: str = ""
    body: bytes = b""
    content_type: str = ""
    headers: Mapping[str, str] = {}  # by lower-case name; only on `/v1`
    if_match: str = ""  # the If-Match header: ETags of the version that the client edited
    connected_ns: int = 0  # monotonic time at which the connection was opened; 0 if unknown
    has_too_many_values: bool = False  # set by the router; see `VALUES_MAX`

    def json(self, kind: type[T]) -> T:
        """Decode the JSON body as `kind`. Raises `ApiError` with status 400 if it is invalid."""
        if self.has_too_many_values:
            raise ApiError(
                400, f"{NESTED_TOO_DEEPLY} or has too many values", expected=f"at most {VALUES_MAX}"
            )
        try:
            return msgspec.json.decode(self.body or b"{}", type=kind)
        except msgspec.MsgspecError as error:
            raise _bad_request_error(error, _field_types(kind)) from None
        except UnicodeDecodeError:
            raise ApiError(400, "the body is not valid UTF-8") from None
        except RecursionError:
            raise ApiError(400, NESTED_TOO_DEEPLY) from None

    def require_version(self, version: str, changed: str) -> None:
        """Raise `ApiError` with the text `changed` if the client has seen another version of the state."""
        if is_outdated(self.if_match, version):
            raise ApiError(409, f"{changed}, so nothing was done", field="If-Match")

    def form(self, *, without: str = "") -> str:
        """Return the query string with the fields of the body added, for a route that has its own parser.

        On `/api/v1` the body is a JSON object. The control socket has already added its form data to `query`.
        `without` names a field that the route reads from the body itself.
        """
        if not self.body:
            return self.query
        fields = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in self.json(dict[str, Any]).items()
            if value is not None and name != without
        }
        return "&".join(filter(None, [self.query, urlencode(fields, doseq=True)]))

    def fields(self, kind: type[T]) -> T:
        """Decode the query parameters as `kind`. A list field receives all values of a repeated parameter."""
        parameters = parse_qs(self.query, keep_blank_values=True)
        names = _field_types(kind)
        for name in parameters:
            if name.lstrip().startswith("{"):
                raise ApiError(400, "found JSON, expected form data such as name=value&other=value")
            if name not in names:
                raise ApiError(
                    400, f"unknown parameter {name!r:.100}", field=name[:100], expected=", ".join(names)
                )
        values: dict[str, Any] = {
            name: texts if _is_list(names[name]) else texts[-1] for name, texts in parameters.items()
        }
        try:
            return msgspec.convert(values, kind, strict=False)
        except msgspec.ValidationError as error:
            raise _bad_request_error(error, names) from None


def _field_types(kind: Any) -> dict[str, Any]:
    """Return a Struct's field types by name, or an empty dict for any other type."""
    is_struct = isinstance(kind, type) and issubclass(kind, msgspec.Struct)
    return {field.encode_name: field.type for field in msgspec.structs.fields(kind)} if is_struct else {}


def _is_list(kind: Any) -> bool:
    if get_origin(kind) is Annotated:
        kind = get_args(kind)[0]
    return get_origin(kind) in {list, tuple}


def _bad_request_error(error: Exception, kinds: Mapping[str, Any]) -> ApiError:
    """Convert a msgspec error such as "Expected `int`, got `str` - at `$.age`" to "age: found a string,
    expected …".
    """
    if not isinstance(error, msgspec.ValidationError):
        reason = str(error).removeprefix("JSON is malformed: ")
        expected = "valid JSON, without NaN or Infinity"
        return ApiError(400, f"the body is not valid JSON: {reason}", expected=expected)
    text, _, field_path = str(error).partition(" - at ")
    field = field_path.strip("`").removeprefix("$").removeprefix(".")
    if (missing := text.removeprefix("Object missing required field ")) != text:
        field, found, expected = ".".join(filter(None, [field, missing.strip("`")])), "nothing", "a value"
    elif (choice := text.removeprefix("Invalid enum value ")) != text:
        found, expected = choice.strip("'"), ", ".join(_choices(kinds.get(field))) or "another value"
    else:
        text = _TYPE.sub(
            lambda name: " or ".join(_TYPES.get(type_name, type_name) for type_name in name[1].split(" | ")),
            text,
        )
        expected, _, found = text.removeprefix("Expected ").partition(", got ")
    reason = f"found {found}, expected {expected}" if found else f"expected {expected}"
    if text == expected:  # such as "Number out of range"
        reason, expected = text.lower(), ""
    return ApiError(
        400, f"{field}: {reason}" if field else reason, field=field, found=found, expected=expected
    )


def _choices(kind: Any) -> list[str]:
    """Return the non-empty literal values that a field's type allows, including those of an optional type."""
    return [
        literal
        for argument in get_args(kind)
        for literal in ([argument] if isinstance(argument, str) else _choices(argument))
        if literal
    ]
