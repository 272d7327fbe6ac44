"""The web server of the storage service."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Iterable
from typing import Final

from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import BaseRoute

from gateway.api.web.web_server import BACKLOG, WebLimits, WebServer
from gateway.core.errors import GatewayError
from gateway.core.health.components import ListenerLoad

_log = logging.getLogger("gateway.storage")

# Limit (Storage platform): HTTP connections, including TLS handshakes.
# Beyond: An idle connection is closed, preferably one that has never presented a token.
CONNECTIONS_MAX: Final = 256
# Limit (Storage platform): Authenticated HTTP requests in progress, including watches.
# Beyond: The request is rejected with HTTP status 503.
REQUESTS_MAX: Final = 200


class HttpServer:
    """The HTTP server that runs alongside the gRPC server in the same process."""

    def __init__(self, routes: Iterable[BaseRoute]) -> None:
        self.app: Final = Starlette(
            routes=list(routes), exception_handlers={ClientDisconnect: _handle_disconnect}
        )
        self._server: WebServer | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def is_listening(self) -> bool:
        """Whether the server has been started."""
        return self._server is not None

    def load(self) -> ListenerLoad | None:
        """Return the server's current load, or None if it is not listening."""
        return None if self._server is None else self._server.load()

    def start(self, address: str, tls: ssl.SSLContext | None) -> int:
        """Listen on `host:port` and return the bound port.

        Raises `GatewayError` if the address cannot be bound.
        """
        host, _, port = address.rpartition(":")
        host = host.strip("[]")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            listener = socket.create_server((host, int(port)), family=family, backlog=BACKLOG)
        except OSError as error:
            raise GatewayError(f"cannot listen on {address}: {error.strerror or error}") from error
        limits = WebLimits(connections=CONNECTIONS_MAX, requests=REQUESTS_MAX)
        self._server = WebServer(self.app, limits, log=_log, tls=tls, ws="none")
        self._task = asyncio.get_running_loop().create_task(self._server.serve(listener), name="http")
        bound_port = int(listener.getsockname()[1])
        scheme = "http" if tls is None else "https"
        _log.info(
            "storage HTTP server listening",
            extra={"address": f"{scheme}://{address.rpartition(':')[0]}:{bound_port}"},
        )
        return bound_port

    async def stop(self) -> None:
        """Stop the server, waiting up to 2 s for requests in progress."""
        if self._server is not None and self._task is not None:
            self._server.stop()
            await self._task
            self._server = self._task = None


async def _handle_disconnect(_request: Request, _error: Exception) -> Response:
    """Handle a client that disconnects in the middle of a request, without logging a traceback."""
    return Response(status_code=400)
