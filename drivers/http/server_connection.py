"""One accepted HTTP connection. The head of a request is checked before its body is read."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from drivers.http.lost_responses import LostResponses
from gateway.aio.http.buffered_session import BufferedSession
from gateway.aio.http.server_session import Fields, RequestHead
from gateway.aio.server.listener import Connection
from gateway.core.clock import Clock
from gateway.core.health.admission import Phase

# Limit (HTTP driver): Request line and header fields of a webhook request.
# Beyond: Status 431.
HEADER_BYTES_MAX: Final = 32_768
# Limit (HTTP driver): Time from the first to the last byte of a webhook request.
# Beyond: The connection is closed.
REQUEST_TIMEOUT_NS: Final = 60_000_000_000
_LINGER_NS: Final = 5_000_000_000  # how long the rest of a rejected request is discarded


class Response(NamedTuple):
    """A status and its body, which is encoded as JSON unless it is bytes."""

    status: int
    body: object
    fields: Fields = ()
    on_lost: Callable[[], None] | None = None  # see `LostResponses`


_STOPPING: Final = Response(503, {"error": "the link is stopping"}, [("Retry-After", "5")])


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

    async def handle(
        self, head: RequestHead, body: bytes, peer: str, has_closed: Callable[[], bool]
    ) -> Response:
        """Return the response to a complete request. `has_closed` tells whether its sender has closed."""
        ...


class ServerConnection(BufferedSession[Any]):
    """The `Owner` and the `Session` of a connection. It handles one request at a time."""

    def __init__(
        self,
        connection: Connection,
        handler: Handler,
        *,
        tasks: asyncio.TaskGroup,
        clock: Clock,
        lost: LostResponses | None = None,
    ) -> None:
        super().__init__(header_bytes_max=HEADER_BYTES_MAX, timeout_ns=REQUEST_TIMEOUT_NS, strict=True)
        self.session: Final = self
        self._connection: Final = connection
        self._handler: Final = handler
        self._tasks: Final = tasks
        self._clock: Final = clock
        self._lost: Final = lost
        self._is_half_closed = False

    def _before_body(self, head: RequestHead) -> int | None:
        if rejection := self._handler.check(head, self._connection.peer.host):
            self._reject(rejection)
            return None
        self._connection.mark_valid()
        if (head.content_length or 0) > self._handler.body_bytes_max:
            self._on_request(b"", 413)
            return None
        return self._handler.body_bytes_max

    def _on_request(self, body: bytes, fault: int) -> list[Any]:
        if not fault:
            self._tasks.create_task(self._handle(self._http.request, body))
            return []
        found, expected = (
            "an unreadable request",
            f"HTTP/1.1 with a header of at most {HEADER_BYTES_MAX} bytes",
        )
        if fault == 413:
            found, expected = "a longer body", f"at most {self._handler.body_bytes_max} bytes (`max_message`)"
        self._reject(
            self._handler.reject(fault, f"found {found}, expected {expected}", self._connection.peer.host)
        )
        return []

    def _reject(self, response: Response) -> None:
        """Discard the rest until the client closes. Closing first could destroy the response."""
        self._respond(response, close=True)
        self._deadline_ns = self._clock.monotonic_ns() + _LINGER_NS

    async def _handle(self, head: RequestHead, body: bytes) -> None:
        try:
            response = await self._handler.handle(
                head, body, self._connection.peer.host, lambda: self._is_half_closed
            )
        except asyncio.CancelledError:  # otherwise the listener would wait for this response
            self._respond(_STOPPING, close=True)
            self._connection.flush()
            raise
        self._respond(response, close=self._is_half_closed)
        if self._lost is not None and response.on_lost is not None and not self._is_half_closed:
            self._lost.watch(self._connection, response.on_lost)
        if self._http.is_over:
            await self._connection.close()
        else:
            self._parse(self._clock.monotonic_ns())
            self._connection.flush()

    def _respond(self, response: Response, *, close: bool) -> None:
        body = (
            response.body if isinstance(response.body, bytes) else msgspec.json.encode(response.body) + b"\n"
        )
        fields = [("Content-Type", "application/json"), ("Content-Length", str(len(body))), *response.fields]
        self._queue(response.status, fields, body, close=close)

    # gateway.aio.transport.pump.Owner

    def link_phase(self) -> Phase:
        """Return whether a request is in progress, for the listener's policy."""
        if self._is_answering:
            return Phase.ANSWERING
        return Phase.IDLE if self._deadline_ns is None or self._http.is_over else Phase.RECEIVING

    def link_half_closed(self) -> bool:
        """Return whether the connection must stay open for a pending response."""
        self._is_half_closed = True
        return self._is_answering

    def link_up(self) -> None:
        """Send nothing on connect."""

    def link_events(self, events: list[Any]) -> None:
        """Do nothing: there are no events."""

    def link_down(self, reason: str) -> None:  # noqa: ARG002
        """Let a complete request finish: some senders close without waiting for the response."""
        self._is_half_closed = True
        if self._lost is not None:
            self._lost.on_closed(self._connection)
