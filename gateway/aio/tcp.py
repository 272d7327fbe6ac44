"""Opens TCP and TLS connections."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Final

from gateway.aio.dns_lookup import Lookup
from gateway.aio.pump import CLOSED_DURING_HANDSHAKE, Pump

ABANDONED: Final = "connection attempt abandoned"


class TcpOpener:
    """Opens connections to `host:port`, with TLS if a context is given."""

    def __init__(
        self, host: str, port: int, *, tls: ssl.SSLContext | None = None, server_name: str | None = None
    ) -> None:
        """Store the target. The server's certificate must match `server_name`, which defaults to the host."""
        self._host: Final = host
        self._port: Final = port
        self._lookup: Final = Lookup(host, port)
        self._tls: Final = tls
        self._server_name: Final = server_name or host

    @property
    def address(self) -> str:
        """The peer's address as `host:port`."""
        return socket_address(self._host, self._port)

    @property
    def waiting_for(self) -> str:
        """What `open` is waiting for, for timeout messages: the DNS lookup or the connection."""
        return f"DNS response for {self._host}" if self._lookup.is_in_progress else "connection"

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Try the host's addresses in order until one connects. Raises `OSError`, including TLS errors."""
        *others, last = await self._lookup.addresses()
        for address in others:
            try:
                return await self._connect(new_pump(), address)
            except OSError:  # if all fail, the last address's error is raised
                continue
        return await self._connect(new_pump(), last)

    def release(self) -> None:
        """Do nothing: this opener holds no resources."""

    async def _connect(self, pump: Pump, address: str) -> Pump:
        try:
            await asyncio.get_running_loop().create_connection(
                lambda: pump,
                address,
                self._port,
                ssl=self._tls,
                server_hostname=self._server_name if self._tls else None,
            )
        # TCP had connected; otherwise the error would be "connection refused"
        except ConnectionResetError as error:
            pump.abandon(ABANDONED)
            if self._tls is None:
                raise
            raise ConnectionResetError(f"TLS failed: {CLOSED_DURING_HANDSHAKE}") from error
        except BaseException:
            pump.abandon(ABANDONED)
            raise
        return pump


def socket_address(host: str, port: int) -> str:
    """Format an address as `host:port`, with an IPv6 host in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
