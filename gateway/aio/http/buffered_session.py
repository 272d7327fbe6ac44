"""A `Session` that reads whole HTTP requests, one at a time, within limits of size and time. No I/O."""

from __future__ import annotations

from abc import ABC, abstractmethod
from http import HTTPStatus
from typing import Final, Generic, TypeVar

from gateway.aio.http.server_session import BadRequestError, Event, Fields, RequestHead, ServerSession
from gateway.core.errors import RemoteProtocolError

E = TypeVar("E")
_UNSENT_MAX: Final = 8  # responses that may queue up for a client that does not read them


class BufferedSession(ABC, Generic[E]):
    """Does pipelining, `100 Continue`, status 413 and the deadline. A subclass decides on the responses."""

    def __init__(self, *, header_bytes_max: int, timeout_ns: int, strict: bool = False) -> None:
        self._http: Final = ServerSession(header_bytes_max=header_bytes_max, strict=strict)
        self._header_bytes_max: Final = header_bytes_max
        self._timeout_ns: Final = timeout_ns
        self._body_bytes_max = 0
        self._unsent: list[bytes] = []
        self._deadline_ns: int | None = None
        self._is_answering = False  # a request awaits its response
        self.is_rejected = False  # the rest of a request is discarded, and no more input is read

    @abstractmethod
    def _before_body(self, head: RequestHead) -> int | None:
        """Return the limit of a request's body, or respond to the request and return None."""

    @abstractmethod
    def _on_request(self, body: bytes, fault: int) -> list[E]:
        """Return the events of a complete request, or of one that must get the error status `fault`."""

    def _queue(self, status: int, fields: Fields, body: bytes, *, close: bool = False) -> None:
        """Queue the response. It is the last one if the request is incomplete or the client does not read."""
        close = close or len(self._unsent) > _UNSENT_MAX
        self._unsent.append(self._http.respond(status, fields, body, close=close))
        self._is_answering = False

    def _parse(self, now_ns: int | None) -> list[E]:
        http = self._http
        if now_ns is not None and self._deadline_ns is None and http.buffered_bytes:
            self._deadline_ns = now_ns + self._timeout_ns
        try:
            while (event := http.next_event()) not in {None, Event.CLOSED}:
                if event is Event.END:
                    return self._complete(0)
                if event is Event.HEAD:
                    if (limit := self._before_body(http.request)) is None:
                        break
                    self._body_bytes_max = limit
                is_too_long = max(http.body_bytes, http.request.content_length or 0) > self._body_bytes_max
                if is_too_long and (event is Event.BODY or http.expects_continue):
                    return self._complete(HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
                if http.expects_continue:
                    self._unsent.append(http.send_continue())
        except BadRequestError as error:  # its text may quote a token
            return self._complete(error.status)
        return []

    def _complete(self, fault: int) -> list[E]:
        self._deadline_ns, self._is_answering, self.is_rejected = None, True, bool(fault)
        body = self._http.take_body()
        return self._on_request(b"" if fault else body, fault)

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[E]:  # noqa: ARG002 - API
        """Parse received bytes, unless a response is pending or the last one has been queued."""
        if self.is_rejected or self._http.is_over:
            return []
        self._http.receive(data)
        if not self._is_answering:
            return self._parse(now_ns)
        if self._http.buffered_bytes > self._header_bytes_max:
            raise RemoteProtocolError("too much data was sent before the previous response")
        return []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by the interface
        """Return the queued responses."""
        queued, self._unsent = self._unsent, []
        return queued

    def lost(self, now_ns: int) -> list[E]:  # noqa: ARG002 - required by the interface
        """Return no events: after a disconnect there is nothing to respond to."""
        return []

    def deadline_ns(self) -> int | None:
        """Return the deadline of the request that is being received."""
        return self._deadline_ns

    def on_deadline(self, now_ns: int) -> list[E]:  # noqa: ARG002 - required by the interface
        """Raise to close the connection, because a slow client occupies a slot that others need."""
        raise RemoteProtocolError(f"the request was not complete within {self._timeout_ns / 1e9:g} s")
