"""The server side of an HTTP/1.1 connection (RFC 9112), without I/O or timers.

Pass received bytes to `receive`, and call `next_event` until it returns None. The methods that build a
response return the bytes to write. A pipelined request is not parsed before the previous response has ended.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final, TypeAlias

import h11
import msgspec

Fields: TypeAlias = Sequence[tuple[str, str]]

# h11 accepts these: a line that ends in a bare LF, a folded line, a control character.
_LENIENT_SYNTAX: Final = rb"(?<!\r)\n|\n[ \t]|[\x00-\x08\x0e-\x1f\x7f]"


class Event(enum.Enum):
    """What `ServerSession.next_event` has parsed."""

    HEAD = enum.auto()  # `request` is available
    BODY = enum.auto()  # more of the body has arrived: check `body_bytes`, or call `take_body`
    END = enum.auto()  # the request is complete
    CLOSED = enum.auto()  # the peer has closed the connection between two requests


class RequestHead(msgspec.Struct, frozen=True, kw_only=True):
    """The request line and the header fields, decoded as Latin-1. Field names are in lower case."""

    method: str
    target: str
    version: str  # "1.1"
    fields: Fields
    content_length: int | None

    @property
    def headers(self) -> dict[str, str]:
        """The fields by name. Of a repeated field, the last value counts."""
        return dict(self.fields)


class BadRequestError(Exception):
    """The request cannot be read. Respond with `status` and close the connection."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status: Final = status


class RequestError(Exception):
    """A request fails with this status. Unlike that of `BadRequestError`, the message never quotes it."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status: Final = status


class ServerSession:
    """Parses the requests of one connection and serializes their responses.

    The caller limits the body, which accumulates until `take_body`, and `buffered_bytes`.
    """

    def __init__(self, *, header_bytes_max: int, strict: bool = False) -> None:
        """`header_bytes_max` limits an incomplete head. Beyond it, `next_event` raises status 431.

        With `strict` the limit also applies to a head that arrives in one piece, and obsolete syntax that a
        proxy could interpret differently is rejected.
        """
        self._header_bytes_max: Final = header_bytes_max
        self._strict: Final = strict
        self._http: Final = h11.Connection(h11.SERVER, max_incomplete_event_size=header_bytes_max)
        self._request: RequestHead | None = None
        self._body: Final = bytearray()

    # Requests

    def receive(self, data: bytes) -> None:
        """Buffer received bytes. Empty `data` means that the peer has closed its side."""
        self._http.receive_data(data)

    def next_event(self) -> Event | None:
        """Parse further. Return None if more data or a response is needed first. Raises `BadRequestError`."""
        unparsed = self._http.trailing_data[0] if self._strict and self.is_between_requests else b""
        try:
            event = self._http.next_event()
        except h11.RemoteProtocolError as error:
            raise BadRequestError(error.error_status_hint, str(error)) from None
        if isinstance(event, h11.Request):
            self._request = _decode(event)
            if self._strict:
                self._check_strictly(unparsed[: len(unparsed) - self.buffered_bytes])
            return Event.HEAD
        if isinstance(event, h11.Data):
            self._body.extend(event.data)
            return Event.BODY
        if isinstance(event, h11.EndOfMessage):
            return Event.END
        return Event.CLOSED if isinstance(event, h11.ConnectionClosed) else None

    def _check_strictly(self, head: bytes) -> None:
        if len(head) > self._header_bytes_max:
            raise BadRequestError(431, f"header exceeds {self._header_bytes_max} bytes")
        if re.search(_LENIENT_SYNTAX, head):
            raise BadRequestError(400, "obsolete syntax or a control character in the header")

    @property
    def request(self) -> RequestHead:
        """The current request, from `Event.HEAD` to the end of its response."""
        assert self._request is not None
        return self._request

    @property
    def body_bytes(self) -> int:
        """The size of what `take_body` would return."""
        return len(self._body)

    def take_body(self) -> bytes:
        """Return and release the part of the body that has been parsed since the last call."""
        body = bytes(self._body)
        self._body.clear()
        return body

    @property
    def buffered_bytes(self) -> int:
        """The number of received bytes that are not parsed yet."""
        return len(self._http.trailing_data[0])

    @property
    def is_between_requests(self) -> bool:
        """Whether the head of the next request is awaited. A part of it may be buffered."""
        return self._http.their_state is h11.IDLE

    @property
    def expects_continue(self) -> bool:
        """Whether the client waits for `send_continue` before it sends the body."""
        return self._http.they_are_waiting_for_100_continue

    # Responses

    @property
    def can_respond(self) -> bool:
        """Whether a response may begin. That is also possible before or during a request, to reject it."""
        return self._http.our_state in {h11.IDLE, h11.SEND_RESPONSE}

    @property
    def has_response_body(self) -> bool:
        """Whether the response carries its body, which it does unless the request is HEAD."""
        return self._request is None or self._request.method != "HEAD"

    @property
    def is_over(self) -> bool:
        """Whether the last response has ended, so that the connection must be closed."""
        return self._http.our_state in {h11.MUST_CLOSE, h11.CLOSED, h11.ERROR}

    def send_continue(self) -> bytes:
        """Return the interim response `100 Continue`."""
        return self._send(h11.InformationalResponse(status_code=100, headers=[], reason="Continue"))

    def respond(self, status: int, fields: Fields, body: bytes = b"", *, close: bool = False) -> bytes:
        """Return a complete response. See `start_response`."""
        head = self.start_response(status, fields, close=close)
        return b"".join((head, self.send_body(body), self.end_response()))

    def start_response(self, status: int, fields: Fields, *, close: bool = False) -> bytes:
        """Return the head of a response. `fields` must include Content-Length if the status has a body.

        It is the last response if `close` is set, if the client asked for that, or if the request has not
        been read to its end.
        """
        if close or self._http.their_state in {h11.IDLE, h11.SEND_BODY, h11.ERROR}:
            fields = [*fields, ("Connection", "close")]
        return self._send(
            h11.Response(status_code=status, headers=list(fields), reason=HTTPStatus(status).phrase)
        )

    def send_body(self, data: bytes) -> bytes:
        """Return the next part of the response body. For HEAD it is empty."""
        return self._send(h11.Data(data=data)) if data and self.has_response_body else b""

    def end_response(self) -> bytes:
        """End the response and release its request. Unless `is_over`, the next request can now be parsed."""
        data = self._send(h11.EndOfMessage())
        self._request = None
        self._body.clear()
        if not self.is_over:
            self._http.start_next_cycle()
        return data

    def _send(self, event: h11.Event) -> bytes:
        return self._http.send(event) or b""


def _decode(request: h11.Request) -> RequestHead:
    fields = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in request.headers]
    return RequestHead(
        method=request.method.decode("latin-1"),
        target=request.target.decode("latin-1"),
        version=request.http_version.decode("latin-1"),
        fields=fields,
        content_length=next((int(value) for name, value in fields if name == "content-length"), None),
    )
