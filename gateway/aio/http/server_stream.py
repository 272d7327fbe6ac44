"""An accepted HTTP connection whose request and response bodies are streamed in constant memory."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Final

from gateway.aio.http.server_session import Event, Fields, RequestHead, ServerSession
from gateway.aio.server.accepted import Connection
from gateway.core.health.admission import Phase

# Limit (Listeners): Request line and header fields at a server that streams bodies.
# Beyond: Status 431.
HEADER_BYTES_MAX: Final = 32_768
# Limit (Listeners): Lowest rate of a streamed request or response.
# Beyond: The connection is closed once the client is `timeout` behind.
# Value: {} per second
SLOWEST_RATE_BYTES: Final = 1000
LINGER_S: Final = 5.0  # how long the rest of a rejected request is discarded
_BUFFER_BYTES: Final = 1 << 18  # reading pauses when this much is not parsed yet
_SLICE_BYTES: Final = 1 << 16


class ClientGoneError(Exception):
    """The client has disconnected or is too slow, so that no response can be sent."""


class ServerStream:
    """The `Owner` and the `Session` of a connection. One task calls its coroutines, and finally `close`.

    They raise `ClientGoneError`. Those that read also raise `BadRequestError`.
    """

    def __init__(self, connection: Connection, *, timeout_s: float, may_stay_idle: bool = False) -> None:
        """`timeout_s` limits the wait for a request's head, and each pause in a body.

        With `may_stay_idle`, the timeout starts only with the first byte of a request.
        """
        self._may_stay_idle: Final = may_stay_idle
        self.session: Final = self
        self.connection: Final = connection
        self.fields: Fields = ()  # added to the response to the current request
        self._http: Final = ServerSession(header_bytes_max=HEADER_BYTES_MAX, strict=True)
        self._timeout_s: Final = timeout_s
        self._budget_s = timeout_s  # waiting for the client uses it up, and transferred bytes restore it
        self._changed: Final = asyncio.Event()
        self._outgoing: list[bytes] = []
        self._unparsed_bytes = 0
        self._phase = Phase.IDLE
        self._is_body_complete = True
        self._is_lost = False
        self._is_half_closed = False  # the client sends nothing more, but may still read

    @property
    def can_respond(self) -> bool:
        """Whether the response to the current request has not begun."""
        return self._http.can_respond

    async def next_request(self) -> RequestHead | None:
        """Return the head of the next request, or None if the connection cannot be used again."""
        if self._http.is_over:
            return None
        self.fields, self._budget_s, self._is_body_complete = (), self._timeout_s, False
        while (event := self._http.next_event()) is not Event.CLOSED:
            if event is Event.HEAD:
                self._phase, self._budget_s = Phase.ANSWERING, self._timeout_s
                head = self._http.request
                if not head.content_length and "transfer-encoding" not in head.headers:
                    await self.read()  # otherwise the response would close the connection
                return head
            if self._is_half_closed:
                break
            self._phase = Phase.RECEIVING if self._http.buffered_bytes else Phase.IDLE
            await self._receive_more()
            if self._may_stay_idle and self._phase is Phase.IDLE:
                self._budget_s = self._timeout_s
        return None

    async def read(self) -> bytes:
        """Return the next part of the request's body, or an empty string at its end."""
        http = self._http
        if http.expects_continue:
            await self._send(http.send_continue())
        while not self._is_body_complete:
            event = http.next_event()
            self._is_body_complete = event is Event.END
            if event is None:
                if http.body_bytes:
                    break
                self._phase = Phase.RECEIVING
                await self._receive_more()
        self._phase = Phase.ANSWERING
        self._credit(http.body_bytes)
        return http.take_body()

    async def respond(self, status: int, fields: Fields = (), body: bytes = b"") -> None:
        """Send a complete response."""
        length = [] if status == 204 else [("Content-Length", str(len(body)))]
        await self._send(self._http.respond(status, [*fields, *self.fields, *length], body))

    async def start_response(self, status: int, fields: Fields) -> None:
        """Begin a response. Without a Content-Length, its body is sent in chunks."""
        await self._send(self._http.start_response(status, [*fields, *self.fields]))

    async def write(self, data: bytes) -> None:
        """Send a part of the response's body, and wait while the client is behind."""
        for start in range(0, len(data), _SLICE_BYTES):
            await self._send(self._http.send_body(data[start : start + _SLICE_BYTES]))

    async def end_response(self) -> None:
        """End the response. If the connection is closed instead, the client sees that it is incomplete."""
        await self._send(self._http.end_response())

    async def close(self) -> None:
        """Close the connection once the client has had time to read a complete response."""
        self._phase, self._budget_s = Phase.IDLE, LINGER_S if not self._is_body_complete else self._timeout_s
        with contextlib.suppress(ClientGoneError):
            # Closing before the client does could destroy the response (RFC 9112, 9.6).
            while self._http.is_over and not self._is_body_complete and not self._is_half_closed:
                await self._receive_more()
            while (self._http.is_over or self._is_half_closed) and self.connection.unsent_bytes:
                await self._wait(poll_s=0.05)
        await self.connection.close()

    async def _receive_more(self) -> None:
        if self._is_half_closed:
            raise ClientGoneError("the client closed the connection")
        self._unparsed_bytes = 0
        self.connection.resume_reading()
        if not self._unparsed_bytes:
            await self._wait()

    async def _send(self, data: bytes) -> None:
        if self._is_lost:
            raise ClientGoneError("the client closed the connection")
        if data:
            self._outgoing.append(data)
            self.connection.flush()
        while self._outgoing:
            await self._wait()
        self._credit(len(data))

    def _credit(self, size_bytes: int) -> None:
        self._budget_s = min(self._timeout_s, self._budget_s + size_bytes / SLOWEST_RATE_BYTES)

    async def _wait(self, poll_s: float | None = None) -> None:
        if self._is_lost:
            raise ClientGoneError("the client closed the connection")
        if self._budget_s <= 0:
            raise ClientGoneError(f"the client stalled or was too slow for {self._timeout_s:g} s (`timeout`)")
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        self._changed.clear()
        timer = loop.call_later(max(0.001, poll_s or self._budget_s), self._changed.set)
        try:
            await self._changed.wait()
        finally:
            timer.cancel()
            self._budget_s -= loop.time() - began_s

    # gateway.core.session.Session

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[Any]:  # noqa: ARG002
        """Buffer received bytes, pausing if too many wait. After the last response, drop them."""
        if not self._http.is_over:
            self._http.receive(data)
            self._unparsed_bytes += len(data)
            if self._unparsed_bytes >= _BUFFER_BYTES:
                self.connection.pause_reading()
            self._changed.set()
        return []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002
        """Return the queued bytes. The pump calls this only while its write buffer has room."""
        queued, self._outgoing = self._outgoing, []
        if queued:
            self._changed.set()
        return queued

    def lost(self, now_ns: int) -> list[Any]:  # noqa: ARG002
        """Return no events."""
        return []

    on_deadline = lost

    def deadline_ns(self) -> int | None:
        """Return None: the coroutines run the timeouts."""
        return None

    def on_send_progress(self, now_ns: int) -> None:
        """Do nothing. With this method, the pump leaves the detection of slow readers to the session."""

    # gateway.aio.transport.pump.Owner

    def link_phase(self) -> Phase:
        """Return whether a request is in progress, for the listener's policy."""
        return self._phase

    def link_up(self) -> None:
        """Send nothing on connect."""

    def link_events(self, events: list[Any]) -> None:
        """Do nothing: there are no events."""

    def link_half_closed(self) -> bool:
        """Return whether a response may still be due. `nc` and scripts close their side after a request."""
        self._is_half_closed = True
        self._changed.set()
        return self._phase is not Phase.IDLE or bool(self._unparsed_bytes)

    def link_down(self, reason: str) -> None:  # noqa: ARG002
        """Wake the task."""
        self._is_lost = True
        self._changed.set()
