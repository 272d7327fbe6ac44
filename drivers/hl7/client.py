"""An MLLP client connection to a receiver of HL7 messages. It is opened on demand and kept open."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from drivers.hl7.wire.acks import Ack, read_ack
from drivers.hl7.wire.mllp import MllpSession
from drivers.hl7.wire.receipts import COMMIT, is_receipt
from gateway.aio.tls import TlsFiles
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.pump import Pump
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.kit.one_shot import connect

_log = logging.getLogger("gateway.documents")

# Limit (HL7): One acknowledgement from a receiver.
# Beyond: The connection is closed. The message stays queued and is retried.
ACK_BYTES_MAX: Final = 1_000_000


class MllpClient:
    """MLLP client for one receiver."""

    def __init__(
        self, host: HostPort, tls: TlsFiles | None, *, on_ack: Callable[[Ack], None], clock: Clock
    ) -> None:
        """Create a client.

        `on_ack` is called with each acknowledgement. `tls` is None for an unencrypted connection.
        """
        # the receiver's addresses, including those that its name resolved to
        self.addresses: Final = {host.host}
        self._host: Final = host
        self._tls: Final = tls
        self._on_ack: Final = on_ack
        self._clock: Final = clock
        self._connection: Connection | None = None

    @property
    def peer_name(self) -> str:
        """The receiver's address, for messages."""
        return str(self._host)

    def mark_overdue(self) -> None:
        """Record that an acknowledgement has timed out on the current connection."""
        if self._connection is not None:
            self._connection.is_overdue = True

    @property
    def pump(self) -> Pump | None:
        """The pump of the most recent connection, which may have been lost."""
        return None if self._connection is None else self._connection.pump

    def take_unreadable(self) -> bool:
        """Return whether anything but acknowledgements and receipts has arrived since the last call."""
        return self._connection is not None and self._connection.take_unreadable()

    @property
    def is_connected(self) -> bool:
        """Whether the last connection is still open, as far as is known."""
        connection = self._connection
        return connection is not None and connection.pump is not None and not connection.pump.lost.done()

    async def send(self, message: bytes, attempt: Attempt | None = None) -> Pump:
        """Start `attempt`, send a message and return its pump. Raises `LinkError` if connecting fails."""
        connection = self._connection
        if connection is None or not self.is_connected:
            connection = await self.connect()
        assert connection.pump is not None
        if attempt is not None:
            attempt.start(connection.pump.as_device())
        connection.session.send(message)
        connection.pump.flush()
        return connection.pump

    async def connect(self) -> Connection:
        """Open a new connection. Raises `LinkError`."""
        connection = self._connection = Connection(self._on_ack)
        connection.pump = await connect(self._host, self._tls, connection, clock=self._clock)
        connection.pump.as_device()
        if address := connection.pump.peer_address:
            self.addresses.add(address)
        return connection

    def drop(self, reason: str) -> None:
        """Close the connection, if there is one."""
        if self._connection is not None and self._connection.pump is not None:
            self._connection.pump.drop(reason)
            self._connection = None  # `pump.lost` is set only in a later iteration of the loop


class Connection:
    """One connection to the receiver. It is the `Owner` of its pump."""

    def __init__(self, on_ack: Callable[[Ack], None]) -> None:
        self.session: Final = MllpSession(size_max=ACK_BYTES_MAX)
        self.pump: Pump | None = None
        self.is_overdue = False  # an acknowledgement has timed out, and none has arrived since
        self._on_ack: Final = on_ack
        self._has_unreadable_frame = False

    def take_unreadable(self) -> bool:
        """See `MllpClient.take_unreadable`."""
        is_unreadable = self._has_unreadable_frame or not is_receipt(self.session.noise_sample)
        self._has_unreadable_frame, self.session.noise_sample = False, b""
        return is_unreadable

    def link_up(self) -> None:
        """Do nothing when the connection opens."""

    def link_events(self, events: list[bytes]) -> None:
        """Parse the received messages as acknowledgements and pass them to the callback."""
        for message in events:
            try:
                ack = read_ack(message)
            except ValueError:
                ack = None
            if ack is not None:
                self.is_overdue = False
                self._on_ack(ack)
            elif message != COMMIT:
                self._has_unreadable_frame |= not is_receipt(message)
                _log.warning("an HL7 receiver sent a message that is not an acknowledgement")

    def link_down(self, reason: str) -> None:
        """Do nothing: callers that wait for an acknowledgement watch `pump.lost`."""
