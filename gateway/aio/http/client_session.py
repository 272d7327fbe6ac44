"""The client side of an HTTP/1.1 connection, without I/O or timers, for one request at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus
from typing import Final

import h11
import msgspec

from gateway.core.errors import RemoteProtocolError

INVALID_RESPONSE: Final = "invalid HTTP response"  # the rest of such an error may quote the response
HEADER_BYTES_MAX: Final = 65_536
_PADDING: Final = b"\r\n\0"  # firmware sends these after a body, without counting them


class HttpResponse(msgspec.Struct, frozen=True, kw_only=True):
    """A response with its body. Field names are in lower case."""

    status: int
    headers: Mapping[str, str] = {}
    body: bytes = b""
    is_overlong: bool = False  # more data followed the declared length, so `body` may be incomplete

    @property
    def status_text(self) -> str:
        """The status with its standard phrase, such as `404 Not Found`.

        The server's own phrase is ignored, since it could contain anything.
        """
        try:
            return f"{self.status} {HTTPStatus(self.status).phrase}"
        except ValueError:
            return str(self.status)


class ClientSession:
    """Implements `Session`, whose events are responses."""

    def __init__(self, *, body_bytes_max: int) -> None:
        """A response body above `body_bytes_max` raises `RemoteProtocolError`."""
        self._http: Final = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEADER_BYTES_MAX)
        self._body_bytes_max: Final = body_bytes_max
        self._to_send: list[bytes] = []
        self.on_taken: Callable[[], object] = lambda: None  # called when `to_send` takes queued bytes
        self._head: h11.Response | None = None
        self._body = bytearray()
        self._is_between_responses = False
        self._has_stray_bytes = False  # bytes followed a response, so the connection is not used again

    @property
    def is_ready(self) -> bool:
        """Whether the next request may go out on this connection."""
        return self._http.our_state is h11.IDLE and not self._has_stray_bytes

    def request(self, method: str, target: str, headers: Iterable[tuple[str, str]], body: bytes) -> None:
        """Queue a request."""
        fields = [*headers]
        if body or method in {"POST", "PUT", "PATCH"}:
            fields.append(("Content-Length", str(len(body))))
        self.start_request(method, target, fields)
        self.send_body(body)
        self.end_request()

    def start_request(self, method: str, target: str, headers: Iterable[tuple[str, str]]) -> None:
        """Queue the head of a request. `headers` must include Content-Length if it has a body."""
        request = h11.Request(method=method, target=target, headers=[*headers])
        self._to_send.append(self._http.send(request) or b"")

    def send_body(self, data: bytes) -> None:
        """Queue the next part of the request's body."""
        if data:
            self._to_send.append(self._http.send(h11.Data(data=data)) or b"")

    def end_request(self) -> None:
        """Queue the end of the request."""
        self._to_send.append(self._http.send(h11.EndOfMessage()) or b"")

    @property
    def has_unsent(self) -> bool:
        """Whether queued bytes are waiting for `to_send`."""
        return bool(self._to_send)

    # Session

    # required by the interface
    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[HttpResponse]:  # noqa: ARG002
        """Parse received bytes and return the completed responses."""
        if self._is_between_responses and data:  # padding can arrive late, even after the next request
            self._has_stray_bytes |= data[0] in _PADDING
            if not (data := data.lstrip(_PADDING)):
                return []
            self._is_between_responses = False
        self._http.receive_data(data)
        return self._events()

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - as above
        """Return the queued request bytes, and clear the queue."""
        queued, self._to_send = self._to_send, []
        if queued:
            self.on_taken()
        return queued

    def lost(self, now_ns: int) -> list[HttpResponse]:  # noqa: ARG002 - as above
        """Return the response that the close completes, if any: one without a length ends with its connection
        (RFC 9112, 6.3).
        """
        try:
            self._http.receive_data(b"")
            return self._events()
        except (RemoteProtocolError, RuntimeError):  # in the middle of a response, or closed before
            return []
        finally:  # the session is part of a reference cycle, which may be collected much later
            self._head, self._body = None, bytearray()
            self._to_send.clear()

    def deadline_ns(self) -> int | None:
        """Return None: the caller runs the timeout."""
        return None

    def on_deadline(self, now_ns: int) -> list[HttpResponse]:  # noqa: ARG002 - as above
        """Never called."""
        return []

    # Parsing

    def _events(self) -> list[HttpResponse]:
        responses: list[HttpResponse] = []
        while True:
            try:
                event = self._http.next_event()
            except h11.RemoteProtocolError as error:
                raise RemoteProtocolError(f"{INVALID_RESPONSE}: {error}") from error
            if isinstance(event, h11.Response) and self._http.our_state is h11.IDLE:
                # A 408 before the connection is closed: it must not count for the next request.
                raise RemoteProtocolError(f"unsolicited response with status {event.status_code}")
            if isinstance(event, h11.Response):
                self._head, self._body = event, bytearray()
            elif isinstance(event, h11.Data):
                self._body += event.data
                if len(self._body) > self._body_bytes_max:
                    self._head, self._body = None, bytearray()
                    raise RemoteProtocolError(f"response exceeds the limit of {self._body_bytes_max} bytes")
            elif isinstance(event, h11.EndOfMessage) and self._head is not None:
                rest = self._http.trailing_data[0]
                is_overlong = bool(rest.lstrip(_PADDING)) and not rest.lstrip(_PADDING).startswith(b"HTTP/")
                responses.append(_response(self._head, bytes(self._body), is_overlong=is_overlong))
                self._head, self._body, self._is_between_responses = None, bytearray(), True
                if rest:
                    self._has_stray_bytes = True
                    return responses
                if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE:
                    self._http.start_next_cycle()
            elif not isinstance(event, h11.InformationalResponse):
                return responses  # more data is needed, or the connection has ended


def _response(head: h11.Response, body: bytes, *, is_overlong: bool) -> HttpResponse:
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in head.headers}
    return HttpResponse(status=head.status_code, headers=headers, body=body, is_overlong=is_overlong)
