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

from gateway.api.web_server import BACKLOG, WebLimits, WebServer
from gateway.core.components import ListenerLoad
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

# Limit (Storage platform): HTTP connections, including TLS handshakes.
# Beyond: An idle one is closed, first one that never showed a token.
CONNECTIONS_MAX: Final = 256
# Limit (Storage platform): Authenticated HTTP requests in progress, including watches.
# Beyond: 503.
REQUESTS_MAX: Final = 200


class HttpServer:
    """Beside gRPC, in the same process."""

    def __init__(self, routes: Iterable[BaseRoute]) -> None:
        self.app: Final = Starlette(routes=list(routes), exception_handlers={ClientDisconnect: _cut_short})
        self._server: WebServer | None = None
        self._task: asyncio.Task[None] | None = None

    @property
    def is_listening(self) -> bool:
        """Whether it was started."""
        return self._server is not None

    def load(self) -> ListenerLoad | None:
        """Return how full the server is, or None if it does not listen."""
        return None if self._server is None else self._server.load()

    def start(self, address: str, tls: ssl.SSLContext | None) -> int:
        """Listen at `host:port`; the port. Raises `GatewayError` where that is taken."""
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
        found = int(listener.getsockname()[1])
        scheme = "http" if tls is None else "https"
        _log.info("HTTP for programs", extra={"address": f"{scheme}://{address.rpartition(':')[0]}:{found}"})
        return found

    async def stop(self) -> None:
        """After the requests under way, or 2 s."""
        if self._server is not None and self._task is not None:
            self._server.stop()
            await self._task
            self._server = self._task = None


async def _cut_short(_request: Request, _error: Exception) -> Response:
    """A client that disconnects within its request is no reason for a traceback."""
    return Response(status_code=400)
