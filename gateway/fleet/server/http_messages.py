"""The fleet server's HTTP requests and responses, and the rules for which requests it accepts. No I/O."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final, TypeAlias

import msgspec

from gateway.aio.http.server_session import BadRequestError, Event, RequestHead, ServerSession

# Limit (Fleet): Size of the request line and headers at the fleet server.
# Beyond: The server responds with 431.
HEAD_BYTES_MAX: Final = 8192  # request line and header fields together
_WITHOUT_LENGTH: Final = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})
_NOT_HTTP: Final = "found a malformed request, expected HTTP/1.1"
_NOT_SIZED: Final = "found Transfer-Encoding, expected Content-Length"

Fields: TypeAlias = tuple[tuple[str, str], ...]
TEXT: Final[Fields] = (("Content-Type", "text/plain; charset=utf-8"),)
JSON: Final[Fields] = (("Content-Type", "application/json"),)


class Request(msgspec.Struct):
    """An HTTP request.

    `path` has no query and is still percent-encoded. `fields` is keyed by lower-case name.
    """

    method: str
    path: str
    fields: dict[str, str]
    body: bytes = b""


class FilePart(msgspec.Struct):
    """The part of an open file that remains to be sent. The receiver must close the descriptor."""

    descriptor: int
    offset: int
    length: int


class Response(msgspec.Struct):
    """An HTTP response. Its `fields` never contain text from the client."""

    status: int
    body: bytes = b""
    fields: Fields = ()
    file: FilePart | None = None  # sent instead of `body`

    def all_fields(self, date: str) -> Fields:
        """Return `fields` with Date and Content-Length."""
        length = len(self.body) if self.file is None else self.file.length
        sized = () if self.status in _WITHOUT_LENGTH else (("Content-Length", str(length)),)
        return (("Date", date), *self.fields, *sized)


def error_response(status: int, reason: str, fields: Fields = ()) -> Response:
    """Return an error response with one line of text."""
    return Response(status, f"{reason}\n".encode(), TEXT + fields)


class FleetSession(ServerSession):
    """An HTTP session that accepts only what gateways send: strict syntax, a path as target, and a known body
    length.
    """

    def __init__(self, body_bytes_max: int) -> None:
        super().__init__(header_bytes_max=HEAD_BYTES_MAX, strict=True)
        self._body_bytes_max: Final = body_bytes_max

    @property
    def is_empty(self) -> bool:
        """Whether the session is idle: no request is arriving or being handled."""
        return self.is_between_requests and not self.buffered_bytes

    @property
    def is_overrun(self) -> bool:
        """Whether the unparsed input is longer than the longest allowed request."""
        return self.buffered_bytes > HEAD_BYTES_MAX + self._body_bytes_max

    def next_request(self) -> Request | None:
        """Return the next complete request once the previous response has been sent. Raises
        `BadRequestError`.
        """
        while True:
            try:
                event = self.next_event()
            except BadRequestError as error:
                raise _sanitised(error) from None
            if event is Event.HEAD:
                self._check(self.request)
            elif event is Event.END:
                head = self.request
                return Request(
                    head.method, head.target.partition("?")[0], _join_repeated_fields(head), self.take_body()
                )
            elif event is not Event.BODY:
                return None

    def _check(self, head: RequestHead) -> None:
        if head.version not in {"1.0", "1.1"} or not head.target.startswith("/"):
            raise BadRequestError(400, _NOT_HTTP)
        if "transfer-encoding" in head.headers:
            raise BadRequestError(411, _NOT_SIZED)
        if (length := head.content_length or 0) > self._body_bytes_max:
            raise BadRequestError(413, f"found {length:,} bytes, expected at most {self._body_bytes_max:,}")


def _join_repeated_fields(head: RequestHead) -> dict[str, str]:
    """Join the values of repeated fields (RFC 9110 §5.3)."""
    fields: dict[str, str] = {}
    for name, value in head.fields:
        fields[name] = f"{fields[name]}, {value}" if name in fields else value
    return fields


def _sanitised(error: BadRequestError) -> BadRequestError:
    """Replace the parser's message, which may quote the client."""
    if error.status == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
        return BadRequestError(
            431, f"found a header that is too large, expected at most {HEAD_BYTES_MAX:,} bytes"
        )
    if error.status == HTTPStatus.NOT_IMPLEMENTED:  # a transfer coding other than chunked
        return BadRequestError(411, _NOT_SIZED)
    if str(error) in {"bad Content-Length", "conflicting Content-Length headers"}:
        return BadRequestError(400, "found an invalid Content-Length, expected a single number")
    return BadRequestError(400, _NOT_HTTP)
