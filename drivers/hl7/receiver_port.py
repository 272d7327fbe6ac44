"""The port on which a destination waits for its receiver, and the choice of the one peer that is served."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from drivers.hl7.client import Connection, MllpClient
from drivers.hl7.config import Hl7Destination
from drivers.hl7.wire.acks import Ack
from gateway.aio.server.accepted import Connection as AcceptedConnection
from gateway.aio.server.listener import EvictionPolicy, Limits, Listener, Medium
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.tls import TlsFileError, server_context
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import PortStatus
from gateway.core.errors import LinkError
from gateway.kit.link_keys import tls_files
from gateway.kit.one_shot import CONNECT_S

PORT_CHECK_S: Final = 0.2  # a connection that closes sooner gets no message and replaces no receiver
RETRY_S: Final = 5.0


class ReceiverPort(MllpClient):
    """An `MllpClient` whose connections are opened by the receiver.

    A new connection replaces the current one if it is from the same address, as after a restart of the
    receiver, or if the current one has let an acknowledgement time out. Otherwise it is rejected.
    """

    def __init__(self, model: Hl7Destination, *, take: Callable[[Ack], None], clock: Clock) -> None:
        super().__init__(model.receiver, None, on_ack=take, clock=clock)
        self.addresses.clear()
        self._model: Final = model
        self._listener: Listener | None = None
        self._tls_error = ""
        self._peer_host = ""  # of the most recent connection
        self._connected: Final = asyncio.Event()

    @property
    def peer_name(self) -> str:
        """The receiver's address and the port, for messages."""
        return f"{self._peer_host} (connected to {self._host})"

    def status(self) -> PortStatus:
        """Return whether the port is open, and what it is waiting for."""
        listener = self._listener
        load = None if listener is None else listener.load()
        error = self._tls_error if listener is None else listener.last_error
        if error or self.is_connected:
            return PortStatus(error=error, load=load)
        awaited = f"waiting for the receiver to connect to {listener.address if listener else self._host}"
        if self._model.allow:
            awaited += f" from {', '.join(map(str, self._model.allow))}"
        if self._model.transport == "tls":
            awaited += " with a client certificate"
        if load is not None and load.entrance is not None and load.entrance.refused:
            host, reason = list(load.entrance.refused.items())[-1]
            awaited += f"; last rejected: {host} ({reason})"
        return PortStatus(awaited=awaited, load=load)

    async def serve(self, on_connected: Callable[[], None]) -> None:
        """Listen until cancelled. See `ListeningDestination.serve`."""
        tls = None
        while tls is None and self._model.transport == "tls":
            try:
                tls = server_context(tls_files(self._model))
            except TlsFileError as error:
                self._tls_error = f"{error.key}: {error}"
                await asyncio.sleep(RETRY_S)
        self._listener = Listener(
            "hl7",
            self._host.host,
            self._host.port,
            accept=partial(self._accept, on_connected),
            clock=self._clock,
            over=Medium.TCP if tls is None else Medium.TLS,
            tls=tls,
            limits=Limits(full=EvictionPolicy.DROP_IDLE, probes_idle=True, allow=tuple(self._model.allow)),
        )
        await self._listener.serve()

    async def connect(self) -> Connection:
        """Wait briefly for the receiver, which may be reconnecting. Raises `LinkError`."""
        if not self.is_connected and not self.status().error:
            self._connected.clear()
            await wait_at_most(min(CONNECT_S, self._model.timeout_ns / 1e9), self._connected)
        if self._connection is None or not self.is_connected:
            status = self.status()
            raise LinkError(status.error or status.awaited)
        return self._connection

    def _accept(self, on_connected: Callable[[], None], accepted: AcceptedConnection) -> Connection | str:
        if reason := self._rejection_reason(accepted):
            return reason

        def on_ack(ack: Ack) -> None:
            if connection is self._connection:  # any other connection has not been sent the message
                self._on_ack(ack)

        connection = Connection(on_ack)
        asyncio.get_running_loop().call_later(PORT_CHECK_S, self._adopt, accepted, connection, on_connected)
        return connection

    def _rejection_reason(self, accepted: AcceptedConnection) -> str:
        is_working = self._connection is not None and self.is_connected and not self._connection.is_overdue
        if is_working and accepted.peer.host != self._peer_host:
            return f"{self._peer_host} is connected, and only one receiver is served"
        return ""

    def _adopt(
        self, accepted: AcceptedConnection, connection: Connection, on_connected: Callable[[], None]
    ) -> None:
        if accepted.pump is None or accepted.pump.lost.done():
            return
        if reason := self._rejection_reason(accepted):
            accepted.drop(reason)
            return
        self.drop("replaced by a new connection")
        accepted.mark_valid()
        accepted.pump.as_device()
        connection.pump = accepted.pump
        self._connection, self._peer_host = connection, accepted.peer.host
        self.addresses.clear()
        self.addresses.add(self._peer_host)
        self._connected.set()
        on_connected()
