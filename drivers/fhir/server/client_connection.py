"""One client connection to an HTTP server. Its requests are handled one at a time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from drivers.fhir.server.http_session import REQUEST_TIMEOUT_NS, Request, Response, ServerSession
from gateway.aio.server.listener import Connection
from gateway.core.health.admission import Phase

_log = logging.getLogger("gateway.documents")

LINGER_S: Final = 1.0  # idle time after which the rest of a rejected request is no longer expected


class RequestHandler(Protocol):
    """The application that handles the requests of all connections."""

    async def handle(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        """Handle a request. `host` is the client's address and `bound` is the server's listening address."""
        ...


class ClientConnection:
    """Handler for one client connection. Implements `Owner`."""

    def __init__(
        self,
        connection: Connection,
        requests: RequestHandler,
        tasks: asyncio.TaskGroup,
        bound: Callable[[], tuple[str, int]],
        check_token: Callable[[Request], Awaitable[Response | None]] | None = None,
    ) -> None:
        """Create a handler.

        `check_token` returns the rejection of a long request whose body is still arriving, or None.
        """
        self.session: Final = ServerSession(checks_token=check_token is not None)
        self._check_token: Final = check_token
        self._connection: Final = connection
        self._requests: Final = requests
        self._tasks: Final = tasks
        self._bound: Final = bound
        self._task: asyncio.Task[None] | None = None
        self._is_disconnected = False
        self._is_lingering = False

    def link_up(self) -> None:
        """Do nothing, because the client sends first."""

    def link_events(self, events: list[Request]) -> None:
        """Start handling a request. There is at most one: the next is delivered after this one's response."""
        for request in events:
            if request.is_partial:
                self._connection.pause_reading()
            self._task = self._tasks.create_task(self._serve(request, self._task))

    def link_phase(self) -> Phase:
        """Return whether the connection is idle, receiving a request or responding."""
        if self.link_half_closed():
            return Phase.ANSWERING
        return Phase.IDLE if self.session.deadline_ns() is None else Phase.RECEIVING

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - required by the interface
        """Record that the client has disconnected. A write in progress is still completed."""
        self._is_disconnected = True

    def link_half_closed(self) -> bool:
        """Return whether a response is still pending."""
        return self._task is not None and not self._task.done() and not self._is_lingering

    async def _serve(self, request: Request, before: asyncio.Task[None] | None) -> None:
        try:
            if before is not None and not before.done():  # the token check of this request
                await before
            del before  # otherwise each task would keep all earlier ones alive
            await self._handle_requests(request)
        except Exception:  # noqa: BLE001 - a failure on one connection must not affect the others
            _log.exception("internal error on a connection to the FHIR server")
            await self._connection.close()

    async def _handle_requests(self, request: Request) -> None:
        following: list[Request] = [request]
        while following:
            current = following[0]
            if current.is_partial:
                await self._check(current)
                break
            try:
                response = await self._requests.handle(current, self._connection.peer.host, self._bound())
            except Exception:  # noqa: BLE001 - a failure in one request must not affect the others
                _log.exception("internal error in a request to the FHIR server")
                response = Response(status=500)
            if response.status < 400:
                self._connection.mark_valid()
            following = self.session.respond(response)
            self._connection.flush()
            if response.on_sent is not None and not self._is_disconnected:
                response.on_sent()
        if self.session.is_over:
            if self.session.is_rejected:
                await self._linger()
            await self._connection.close()

    async def _check(self, request: Request) -> None:
        """Continue reading a long request only if its token is valid."""
        assert self._check_token is not None  # otherwise there are no partial requests
        self._connection.pause_reading()
        rejection = await self._check_token(request)
        if rejection is None:
            self._connection.mark_valid()
        elif self.session.deadline_ns() is not None:  # the request is still incomplete
            self.session.reject(rejection)
            self._connection.flush()
        self._connection.resume_reading()

    async def _linger(self) -> None:
        """Discard the rest of a rejected request, because a TCP reset could destroy the response (RFC 9112,
        9.6).
        """
        self._is_lingering = True
        traffic = self._connection.traffic
        for _ in range(int(REQUEST_TIMEOUT_NS / 1e9 / LINGER_S)):
            received_bytes = traffic.bytes_received
            await asyncio.sleep(LINGER_S)
            if self._is_disconnected or traffic.bytes_received == received_bytes:
                return
