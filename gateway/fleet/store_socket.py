"""A socket, restricted to the gateway's user, that gives the fleet server's process access to the cluster's
store.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import open_control_socket
from gateway.cluster.store_member import StoreMember

BACKLOG: Final = 4


class StoreSocketServer:
    """The listener on the store socket. `open` and `close` are idempotent."""

    def __init__(self, socket: Path, member: Callable[[], StoreMember | None]) -> None:
        """Create the listener. `member()` returns the service `cluster`."""
        self._socket: Final = socket
        self._member: Final = member
        self._server: asyncio.Server | None = None

    async def open(self) -> None:
        """Start listening. Raises `OSError`."""
        if self._server is None:
            self._server = await open_control_socket(self._accept, self._socket, backlog=BACKLOG)

    def close(self) -> None:
        """Stop listening. Established connections stay open."""
        if self._server is not None:
            self._server.close()
            self._server = None
            self._socket.unlink(missing_ok=True)

    def _accept(self) -> asyncio.Protocol:
        member = self._member()
        return (None if member is None else member.admit()) or _NoMember()


class _NoMember(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()
