"""An HTTP connection with the FHIR server's limits, as a `Session` for the listener. It does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Final

import msgspec

from gateway.aio.http import server_session
from gateway.aio.http.server_session import BadRequestError, Event, RequestHead
from gateway.core.errors import RemoteProtocolError

# Limit (FHIR): Request line and header fields at the FHIR server.
# Beyond: Status 431.
HEADER_BYTES_MAX: Final = 32_768
# Limit (FHIR): Body of a request at the FHIR server.
# Beyond: Status 413.
BODY_BYTES_MAX: Final = 4 << 20
# Limit (FHIR): Body that the FHIR server reads before it checks the token.
# Beyond: Without a valid token the rest is discarded, and the status is 401.
UNCHECKED_BYTES_MAX: Final = 65_536
# Limit (FHIR): Time from the first to the last byte of a request at the FHIR server.
# Beyond: The connection is closed.
REQUEST_TIMEOUT_NS: Final = 30_000_000_000
_UNSENT_MAX: Final = 8  # responses that may queue up for a client that does not read them


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """An HTTP request. Header names are in lower case."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes = b""
    fault: int = 0  # error status if the request could not be read, otherwise 0
    is_partial: bool = False  # only the head, so that the token is checked before more of the body is read

    @property
    def error_text(self) -> str:
        """The explanation of `fault` for the client."""
        if self.fault == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            limit = f"{BODY_BYTES_MAX} bytes ({BODY_BYTES_MAX / (1 << 20):g} MiB)"
            return f"found a request body that is too long, expected at most {limit}"
        if self.fault == HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE:
            return f"found a request header that is too long, expected at most {HEADER_BYTES_MAX} bytes"
        return "found a malformed request, expected HTTP/1.1"


class Response(msgspec.Struct, frozen=True, kw_only=True):
    """An HTTP response."""

    status: int
    body: bytes = b""
    headers: Sequence[tuple[str, str]] = ()
    # called after the response was sent on a connection that was still open
    on_sent: Callable[[], None] | None = None


class ServerSession:
    """A `Session` whose events are HTTP requests.

    The next request is delivered after the previous response.
    """

    def __init__(self, *, checks_token: bool = False) -> None:
        """Create a session.

        With `checks_token`, a long request is announced by a partial one. See `Request.is_partial`.
        """
        self._checks_token: Final = checks_token
        self._is_announced = False
        self._http: Final = server_session.ServerSession(header_bytes_max=HEADER_BYTES_MAX)
        self._to_send: list[bytes] = []
        self._head: RequestHead | None = None
        self._request_deadline_ns: int | None = None
        self._is_waiting = False  # a request awaits its response
        self._is_rejected = False  # no more input is read

    @property
    def is_over(self) -> bool:
        """Whether the connection can carry no more requests or responses."""
        return self._http.is_over

    @property
    def is_receiving(self) -> bool:
        """Whether a request has been partly received."""
        return self._request_deadline_ns is not None

    @property
    def is_rejected(self) -> bool:
        """Whether a request was rejected and the rest of it is being discarded."""
        return self._is_rejected

    def reject(self, response: Response) -> None:
        """Respond to a partial request and discard the rest of it."""
        self._request_deadline_ns, self._is_rejected = None, True
        self._head = None
        self.respond(response)

    def respond(self, response: Response) -> list[Request]:
        """Queue a response and return the next pipelined request, if there is one.

        The connection is closed after the response to a request that was not read completely, and if
        the client does not read its responses.
        """
        headers = [
            ("Content-Length", str(len(response.body))),
            ("Cache-Control", "no-store"),
            *response.headers,
        ]
        close = len(self._to_send) > _UNSENT_MAX
        self._to_send.append(self._http.respond(response.status, headers, response.body, close=close))
        self._is_waiting = False
        return [] if self.is_over else self._events(None)

    # Session interface

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[Request]:  # noqa: ARG002 - API
        """Process received bytes and return the request that they complete, if any."""
        if self._is_rejected or self.is_over:
            return []  # the rest of an oversized request, or bytes after the last response
        self._http.receive(data)
        if self._is_waiting:
            if self._http.buffered_bytes > HEADER_BYTES_MAX:
                raise RemoteProtocolError("too much data was sent before the previous response")
            return []
        return self._events(now_ns)

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by the interface
        """Return the queued responses."""
        queued, self._to_send = self._to_send, []
        return queued

    def lost(self, now_ns: int) -> list[Request]:  # noqa: ARG002 - required by the interface
        """Return no events: after a disconnect there is nothing to respond to."""
        return []

    def deadline_ns(self) -> int | None:
        """Return the deadline for the request that is being received."""
        return self._request_deadline_ns

    def on_deadline(self, now_ns: int) -> list[Request]:  # noqa: ARG002 - required by the interface
        """Raise to close the connection, because a slow client occupies a slot that others need."""
        raise RemoteProtocolError(
            f"the request was not complete within {REQUEST_TIMEOUT_NS // 1_000_000_000} s"
        )

    # Helpers

    def _events(self, now_ns: int | None) -> list[Request]:
        if now_ns is not None and self._request_deadline_ns is None:
            self._request_deadline_ns = now_ns + REQUEST_TIMEOUT_NS
        while True:
            try:
                event = self._http.next_event()
            except BadRequestError as error:
                method = "" if self._head is None else self._head.method
                return self._complete(Request(method=method, target="", headers={}, fault=error.status))
            if event is Event.HEAD:
                self._head, self._is_announced = self._http.request, False
                if self._http.expects_continue:
                    if self._is_too_long():
                        return self._complete(self._request(fault=HTTPStatus.REQUEST_ENTITY_TOO_LARGE))
                    self._to_send.append(self._http.send_continue())
            elif event is Event.BODY:
                if self._is_too_long():
                    return self._complete(self._request(fault=HTTPStatus.REQUEST_ENTITY_TOO_LARGE))
            elif event is Event.END:
                return self._complete(self._request(body=self._http.take_body()))
            elif (
                self._checks_token and not self._is_announced and self._http.body_bytes > UNCHECKED_BYTES_MAX
            ):
                self._is_announced = True
                return [self._request(is_partial=True)]
            else:
                return []

    def _is_too_long(self) -> bool:
        return max(self._http.body_bytes, self._http.request.content_length or 0) > BODY_BYTES_MAX

    def _request(self, *, body: bytes = b"", fault: int = 0, is_partial: bool = False) -> Request:
        head = self._http.request
        return Request(
            method=head.method,
            target=head.target,
            headers=head.headers,
            body=body,
            fault=fault,
            is_partial=is_partial,
        )

    def _complete(self, request: Request) -> list[Request]:
        self._request_deadline_ns, self._is_waiting, self._is_rejected = None, True, bool(request.fault)
        self._head = None
        self._http.take_body()  # release the body of a rejected request now
        return [request]
