"""The store of the cluster for the fleet server, a process of its own: a socket for the gateway's user."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import open_control_socket
from gateway.cluster.store_member import StoreMember

BACKLOG: Final = 4


class StoreOffer:
    """`open` and `close` may be repeated."""

    def __init__(self, socket: Path, member: Callable[[], StoreMember | None]) -> None:
        """`member()`: the service `cluster`."""
        self._socket: Final = socket
        self._member: Final = member
        self._server: asyncio.Server | None = None

    async def open(self) -> None:
        """Raises `OSError`."""
        if self._server is None:
            self._server = await open_control_socket(self._accept, self._socket, backlog=BACKLOG)

    def close(self) -> None:
        """Connections that are open stay."""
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
