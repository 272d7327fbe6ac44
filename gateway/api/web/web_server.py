"""Serves an ASGI application with uvicorn under the listener policy of `gateway.core.health.admission`.

The server accepts connections itself, so that they count from before the TLS handshake. A connection is
established once the application has called `mark_authenticated` for one of its requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
import time
from collections.abc import Callable
from typing import Any, Final

import msgspec
import uvicorn
from starlette.types import ASGIApp, Receive, Scope, Send

from gateway.api.web.tickless_server import TicklessServer
from gateway.api.web.web_connection import CONNECTION, WebConnection
from gateway.core.health.admission import ConnectionTable
from gateway.core.health.components import ListenerLoad
from gateway.core.health.peer_log import PeerLog

STOP_TIMEOUT_S: Final = 2  # shutdown timeout for requests in progress
BACKLOG: Final = 1024
REPORT_INTERVAL_S: Final = 1.0  # minimum interval between load reports of a full server
_ACCEPTS_PER_ITERATION: Final = 8  # choosing a connection to evict takes up to a millisecond
_EXHAUSTED_WAIT_S: Final = 0.5  # retry delay when file descriptors are exhausted
_CLOSING_POLL_S: Final = 0.02
_UNAVAILABLE: Final = (
    b"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
)
# Limit (HTTP servers): Connections to the console or the platform that have sent more than 16 KiB, or do not
# read a response, before they authenticate.
# Beyond: The oldest connection of the peer that has the most is closed.
BUFFERING_MAX: Final = 64


class WebLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits that differ between servers."""

    connections: int
    requests: int  # authenticated requests in progress; further requests get 503


class WebServer:
    """A web server for one ASGI application. Call `serve` once; it returns after `stop`."""

    def __init__(
        self,
        app: ASGIApp,
        limits: WebLimits,
        *,
        log: logging.Logger,
        tls: ssl.SSLContext | None,
        load_changed: Callable[[], None] = lambda: None,
        **options: Any,
    ) -> None:
        """`load_changed()` is called while the server is full and when it no longer is.

        `options` are passed to uvicorn.
        """
        self.tls = tls
        self.table = ConnectionTable[WebConnection](limits.connections)
        self.buffering = ConnectionTable[WebConnection](BUFFERING_MAX)
        self.requests = 0  # authenticated requests in progress
        self._app: Final = app
        self._limits: Final = limits
        self._log: Final = log
        self._peer_log: Final = PeerLog()
        self._load_changed: Final = load_changed
        self._report: asyncio.TimerHandle | None = None
        self._retry: asyncio.TimerHandle | None = None
        self._closing: asyncio.TimerHandle | None = None
        self._was_full = False
        self._refused_requests = 0
        self._last_closed_s = time.monotonic()
        self._opening: Final[dict[asyncio.Task[None], WebConnection]] = {}
        config = uvicorn.Config(
            self._handle,
            interface="asgi3",
            http="h11",
            lifespan="off",
            log_config=None,
            access_log=False,
            server_header=False,
            timeout_graceful_shutdown=STOP_TIMEOUT_S,
            proxy_headers=False,
            **options,
        )
        config.load()
        self.uvicorn = TicklessServer(config)
        self._listener: socket.socket | None = None

    async def serve(self, listener: socket.socket) -> None:
        """Serve on a listening socket, and close it at the end."""
        self._listener = listener
        listener.setblocking(False)
        try:
            if not self.uvicorn.should_exit:
                self._listen(listener)
                await self.uvicorn._serve([])  # noqa: SLF001 - `serve` takes over the signals of the process
        finally:
            self.stop()
            listener.close()
            if self._closing is not None:
                self._closing.cancel()
            await asyncio.gather(*self._opening)

    def stop(self) -> None:
        """Stop accepting connections, and give requests in progress `STOP_TIMEOUT_S` to finish."""
        self.uvicorn.stop()
        listener, self._listener = self._listener, None
        if listener is not None:
            asyncio.get_running_loop().remove_reader(listener.fileno())
            listener.close()
            self._finish_closing()
        for timer in (self._report, self._retry):
            if timer is not None:
                timer.cancel()
        for connection in self._opening.values():
            connection.abort()

    def _finish_closing(self) -> None:
        """Until `serve` returns, keep idle TLS clients from delaying the connections that uvicorn closes."""
        for connection in self.table:
            connection.finish_closing()
        self._closing = asyncio.get_running_loop().call_later(_CLOSING_POLL_S, self._finish_closing)

    def load(self) -> ListenerLoad:
        """Return the server's connection load, for the health model."""
        table = self.table
        turned_away = table.refused + table.evicted + self.buffering.evicted + self._refused_requests
        return ListenerLoad(connections=len(table), limit=table.connections_max, turned_away=turned_away)

    def idle_s(self) -> float:
        """Return for how long the server has had no connection."""
        return 0.0 if len(self.table) else time.monotonic() - self._last_closed_s

    # Called by connections

    def warn(self, host: str, message: str, reason: str = "") -> None:
        """Log a warning once per peer. `message` must not contain peer-controlled text."""
        if self._peer_log.is_due(host, message, time.monotonic_ns()):
            facts = {"peer": host, "reason": reason} if reason else {"peer": host}
            self._log.warning("%s (logged once for this peer)", message, extra=facts)

    def evict(self, connection: WebConnection | None) -> None:
        """Close the connection that a table has chosen for eviction, if any."""
        if connection is not None:
            self.warn(connection.host, "connection evicted to free a slot")
            connection.abort()
            self._report_soon()

    def remove_connection(self, connection: WebConnection) -> None:
        """Release the slot of a connection that has closed."""
        self.table.remove(connection)
        self.buffering.remove(connection)
        self._last_closed_s = time.monotonic()
        if self._was_full:
            self._report_soon()

    # Accepting

    def _listen(self, listener: socket.socket) -> None:
        asyncio.get_running_loop().add_reader(listener.fileno(), self._accept, listener)

    def _accept(self, listener: socket.socket) -> None:
        for _ in range(_ACCEPTS_PER_ITERATION):
            try:
                accepted, address = listener.accept()
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError as error:
                self.warn("", "cannot accept connections", str(error))
                self._refused_requests += 1
                self._report_soon()
                loop = asyncio.get_running_loop()
                loop.remove_reader(listener.fileno())
                self._retry = loop.call_later(_EXHAUSTED_WAIT_S, self._listen, listener)
                return
            accepted.setblocking(False)
            self._admit(accepted, address[0])

    def _admit(self, accepted: socket.socket, host: str) -> None:
        connection = WebConnection(self, accepted, host)
        decision = self.table.admit(connection, host, time.monotonic_ns())
        self.evict(decision.evicted)
        if len(self.table) >= self.table.connections_max:
            self._report_soon()
        if decision.refusal:
            self.warn(host, "connection refused", decision.refusal)
            with accepted, contextlib.suppress(OSError):  # the peer may already have disconnected
                if self.tls is None:
                    accepted.send(_UNAVAILABLE)
            return
        task = asyncio.get_running_loop().create_task(connection.open())
        self._opening[task] = connection
        task.add_done_callback(self._opening.pop)

    def _report_soon(self) -> None:
        def report() -> None:
            self._report = None
            self._was_full = len(self.table) >= self.table.connections_max
            self._load_changed()

        if self._report is None and self._listener is not None:
            self._report = asyncio.get_running_loop().call_later(REPORT_INTERVAL_S, report)

    # Requests

    async def _handle(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection: WebConnection = scope["state"][CONNECTION]
        if scope["type"] == "http" and self.requests >= self._limits.requests:
            self._refused_requests += 1
            self.warn(connection.host, "request rejected", f"{self.requests} requests are in progress")
            self._report_soon()
            headers = [(b"retry-after", b"1"), (b"content-length", b"0"), (b"connection", b"close")]
            await send({"type": "http.response.start", "status": 503, "headers": headers})
            await send({"type": "http.response.body"})
            return
        with connection.request(scope):
            await self._app(scope, receive, send)
