"""The listeners of the HTTP service and of the control socket."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import open_control_socket
from gateway.aio.threads import Worker
from gateway.api.hosts import is_loopback
from gateway.api.http_connection import CONNECTIONS_MAX, HttpConnection
from gateway.api.v1_router import V1Router
from gateway.core.admission import ConnectionTable
from gateway.core.bounded import Bound, Level
from gateway.core.components import ListenerLoad

_log = logging.getLogger("gateway.api")

CLOSE_TIMEOUT_S: Final = 0.5  # at the end, for answers that are on their way
CONNECTIONS: Final = Bound(
    noun="http_open",
    unit="connections",
    what="open connections of the HTTP service",
    beyond="an idle one is closed; if none is idle, further ones get 503",
    lost="refused",
)


class HttpServer:
    """Listens on one address. `start` binds, `close` ends every connection."""

    def __init__(
        self, router: V1Router, worker: Worker, *, host: str, port: int, control: Path | None = None
    ) -> None:
        """`worker` reads files for responses, and closes with the server. `control`: the control socket."""
        self._router: Final = router
        self._worker: Final = worker
        self._host: Final = host
        self._port: Final = port
        self._control_path: Final = control
        self._control: asyncio.Server | None = None
        self._server: asyncio.Server | None = None
        self._connections: Final[set[HttpConnection]] = set()
        self._table: Final = _table_of(self._connections)
        # Apart, so that nobody on the network takes their places.
        self._control_connections: Final[set[HttpConnection]] = set()
        self._control_table: Final = _table_of(self._control_connections)

    @property
    def refused_total(self) -> int:
        """The connections that got 503 because all others were busy."""
        return self._table.refused + self._control_table.refused

    def load(self) -> ListenerLoad:
        """Return how full the fuller of the TCP listener and the control socket is, for the health model."""
        tables = (self._table, self._control_table)
        turned_away = sum(table.refused + table.evicted for table in tables)
        return ListenerLoad(connections=max(map(len, tables)), limit=CONNECTIONS_MAX, turned_away=turned_away)

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (
            CONNECTIONS.at(min(len(self._table), CONNECTIONS_MAX), CONNECTIONS_MAX, self.refused_total),
            self._worker.level(CONNECTIONS_MAX),
        )

    @property
    def address(self) -> tuple[str, int]:
        """Where it listens; the port is the one the kernel gave when 0 was asked for."""
        if self._server is None:
            raise RuntimeError("the HTTP service is not started")
        host, port = self._server.sockets[0].getsockname()[:2]
        return host, port

    async def start(self) -> None:
        """Bind and listen; raises OSError when the address is taken."""
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(self._accept, self._host, self._port, backlog=CONNECTIONS_MAX)
        _log.info("HTTP service listens", extra={"address": "{}:{}".format(*self.address)})
        if self._control_path is not None:
            accept = partial(self._accept, is_control=True)
            try:
                self._control = await open_control_socket(accept, self._control_path, backlog=CONNECTIONS_MAX)
            except OSError as error:  # such as a file system without sockets: no reason not to run
                reason = {"socket": str(self._control_path), "reason": str(error)}
                _log.error("nobody can substitute, block, inhibit or release a tag", extra=reason)

    async def close(self) -> None:
        """Stop listening and end what is open; answers already written are sent where they are taken soon."""
        if self._server is None:
            return
        self._server.close()
        if self._control is not None and self._control_path is not None:
            self._control.close()
            self._control_path.unlink(missing_ok=True)
        for connection in (*self._connections, *self._control_connections):
            connection.close()
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await self._server.wait_closed()  # from Python 3.12 on also for connections
        except TimeoutError:
            for connection in (*self._connections, *self._control_connections):
                connection.abort()
        self._worker.close()
        self._server = None

    def _accept(self, *, is_control: bool = False) -> HttpConnection:
        connections = self._control_connections if is_control else self._connections
        table = self._control_table if is_control else self._table
        return HttpConnection(
            self._router,
            connections,
            self._worker,
            table=table,
            is_loopback=not is_control and is_loopback(self._host),
            is_control=is_control,
        )


def _table_of(connections: set[HttpConnection]) -> ConnectionTable[HttpConnection]:
    def refresh() -> None:
        for connection in connections:
            connection.report_phase()

    return ConnectionTable(CONNECTIONS_MAX, refresh=refresh)
