"""One accepted HTTP connection. The head of a request is checked before its body is read."""

from __future__ import annotations

import asyncio
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from gateway.aio.http.server_session import BadRequestError, Event, Fields, RequestHead, ServerSession
from gateway.aio.server.listener import Connection
from gateway.core.clock import Clock
from gateway.core.errors import RemoteProtocolError
from gateway.core.health.admission import Phase

# Limit (HTTP driver): Request line and header fields of a webhook request.
# Beyond: Status 431.
HEADER_BYTES_MAX: Final = 32_768
# Limit (HTTP driver): Time from the first to the last byte of a webhook request.
# Beyond: The connection is closed.
REQUEST_TIMEOUT_NS: Final = 60_000_000_000
_LINGER_NS: Final = 5_000_000_000  # how long the rest of a rejected request is discarded
_UNSENT_MAX: Final = 8  # responses that may queue up for a client that does not read them


class Response(NamedTuple):
    """A status and its body, which is encoded as JSON unless it is bytes."""

    status: int
    body: object
    fields: Fields = ()


class Handler(Protocol):
    """Decides how a server responds."""

    @property
    def body_bytes_max(self) -> int:
        """The limit of a request's body."""
        ...

    def check(self, head: RequestHead, peer: str) -> Response | None:
        """Return the response that rejects a request, or None to read its body."""
        ...

    def reject(self, status: int, reason: str, peer: str) -> Response:
        """Return the response to a request that cannot be read."""
        ...

    async def handle(self, head: RequestHead, body: bytes, peer: str) -> Response:
        """Return the response to a complete request."""
        ...


class ServerConnection:
    """The `Owner` and the `Session` of a connection. It handles one request at a time."""

    def __init__(
        self, connection: Connection, handler: Handler, *, tasks: asyncio.TaskGroup, clock: Clock
    ) -> None:
        self.session: Final = self
        self._connection: Final = connection
        self._handler: Final = handler
        self._tasks: Final = tasks
        self._clock: Final = clock
        self._http: Final = ServerSession(header_bytes_max=HEADER_BYTES_MAX, strict=True)
        self._outgoing: list[bytes] = []
        self._deadline_ns: int | None = None
        self._handling: asyncio.Task[None] | None = None
        self._is_half_closed = False

    def _parse(self) -> None:
        http, handler, peer = self._http, self._handler, self._connection.peer.host
        if self._deadline_ns is None and http.buffered_bytes:
            self._deadline_ns = self._clock.monotonic_ns() + REQUEST_TIMEOUT_NS
        rejection = None
        try:
            while rejection is None and (event := http.next_event()) not in {None, Event.CLOSED}:
                if event is Event.HEAD and (rejection := handler.check(http.request, peer)):
                    break
                self._connection.mark_valid()
                if max(http.body_bytes, http.request.content_length or 0) > handler.body_bytes_max:
                    reason = f"found a longer body, expected at most {handler.body_bytes_max} bytes"
                    rejection = handler.reject(413, f"{reason} (`max_message`)", peer)
                elif event is Event.END:
                    self._deadline_ns = None
                    self._handling = self._tasks.create_task(self._handle(http.request, http.take_body()))
                    return
                elif http.expects_continue:
                    self._outgoing.append(http.send_continue())
        except BadRequestError as error:  # its text may quote the token
            expected = f"HTTP/1.1 with a header of at most {HEADER_BYTES_MAX} bytes"
            rejection = handler.reject(
                error.status, f"found an unreadable request, expected {expected}", peer
            )
        if rejection is not None:
            # The rest is discarded until the client closes. Closing first could destroy the response.
            self._respond(rejection, close=True)
            self._deadline_ns = self._clock.monotonic_ns() + _LINGER_NS

    async def _handle(self, head: RequestHead, body: bytes) -> None:
        response = await self._handler.handle(head, body, self._connection.peer.host)
        self._handling = None
        self._respond(response, close=self._is_half_closed or len(self._outgoing) > _UNSENT_MAX)
        if self._http.is_over:
            await self._connection.close()
        else:
            self._parse()
            self._connection.flush()

    def _respond(self, response: Response, *, close: bool) -> None:
        body = (
            response.body if isinstance(response.body, bytes) else msgspec.json.encode(response.body) + b"\n"
        )
        fields = [("Content-Type", "application/json"), ("Content-Length", str(len(body))), *response.fields]
        self._outgoing.append(self._http.respond(response.status, fields, body, close=close))

    # gateway.core.session.Session

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[Any]:  # noqa: ARG002
        """Parse received bytes, unless a response is pending or the last one has been sent."""
        if not self._http.is_over:
            self._http.receive(data)
            if self._handling is None:
                self._parse()
            elif self._http.buffered_bytes > HEADER_BYTES_MAX:
                raise RemoteProtocolError("too much data was sent before the previous response")
        return []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002
        """Return the queued responses."""
        queued, self._outgoing = self._outgoing, []
        return queued

    def lost(self, now_ns: int) -> list[Any]:  # noqa: ARG002
        """Return no events."""
        return []

    def deadline_ns(self) -> int | None:
        """Return the deadline of the request that is being received."""
        return self._deadline_ns

    def on_deadline(self, now_ns: int) -> list[Any]:  # noqa: ARG002
        """Raise to close the connection, because a slow client occupies a slot that others need."""
        raise RemoteProtocolError(f"the request was not complete within {REQUEST_TIMEOUT_NS / 1e9:g} s")

    # gateway.aio.transport.pump.Owner

    def link_phase(self) -> Phase:
        """Return whether a request is in progress, for the listener's policy."""
        if self._handling is not None:
            return Phase.ANSWERING
        return Phase.IDLE if self._deadline_ns is None or self._http.is_over else Phase.RECEIVING

    def link_half_closed(self) -> bool:
        """Return whether the connection must stay open for a pending response."""
        self._is_half_closed = True
        return self._handling is not None

    def link_up(self) -> None:
        """Send nothing on connect."""

    def link_events(self, events: list[Any]) -> None:
        """Do nothing: there are no events."""

    def link_down(self, reason: str) -> None:
        """Let a complete request finish: some senders close without waiting for the response."""
