"""A link whose other end calls us: one connection at a time, kept by an `Endpoint` like any other link."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Final

from gateway.aio.listener import Medium, Network, bound_socket, is_in, plain_host
from gateway.aio.pump import Pump
from gateway.aio.tcp import GIVEN_UP, socket_address

_log = logging.getLogger("gateway.link")

_SAID_MAX: Final = 128  # hosts that were refused, each logged once


class IncomingOpener:
    """Waits on `host:port` for the peer to connect; who is not in `allow` is turned away.

    While a connection is open the next caller waits: the owner has to drop a link that has gone silent.
    """

    def __init__(
        self, host: str, port: int, *, allow: Iterable[Network] = (), tls: ssl.SSLContext | None = None
    ) -> None:
        """`allow`: empty for anybody. `tls`: from `gateway.aio.tls.server_context`."""
        self._host: Final = host
        self._port: Final = port
        self._allow: Final = tuple(allow)
        self._tls: Final = tls
        self._near: socket.socket | None = None  # kept from one connection to the next
        self._said: set[str] = set()
        self.refused = 0

    @property
    def address(self) -> str:
        """Where it listens, or is to."""
        host, port = (self._host, self._port) if self._near is None else self._near.getsockname()[:2]
        return f"whoever connects to {socket_address(host, port)}"

    @property
    def awaited(self) -> str:
        """The peer's call."""
        return "connection from the other station"

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """The next connection of somebody who may. Raises `OSError`, also where the port is taken."""
        loop = asyncio.get_running_loop()
        if self._near is None:
            self._near = bound_socket(self._host, self._port, Medium.TCP)
        while True:
            far, address = await loop.sock_accept(self._near)
            host = plain_host(address[0])
            if not self._allow or is_in(host, self._allow):
                return await self._greet(far, new_pump())
            far.close()
            self._refuse(host)

    def release(self) -> None:
        """Listen no more."""
        if self._near is not None:
            self._near.close()
            self._near = None

    async def _greet(self, far: socket.socket, pump: Pump) -> Pump:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(lambda: pump, far, ssl=self._tls)
        except BaseException:
            far.close()
            pump.abandon(GIVEN_UP)
            raise
        return pump

    def _refuse(self, host: str) -> None:
        self.refused += 1
        if host not in self._said and len(self._said) < _SAID_MAX:
            self._said.add(host)
            facts = {"address": self.address, "peer": host}
            _log.warning("connection refused: not in allow, said once for this peer", extra=facts)
