"""A connection that a `Listener` has accepted, as its owner and the listener policy see it."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable, Hashable
from typing import Final, Protocol

import msgspec

from gateway.aio.endpoint import STOPPING
from gateway.aio.transport.closing import POLL_S
from gateway.aio.transport.pump import Owner, Pump, Traffic
from gateway.aio.transport.tcp import socket_address
from gateway.core.clock import Clock
from gateway.core.health.admission import Phase

_CLOSE_TIMEOUT_S: Final = 1.0
_RESPONSE_GRACE_S: Final = 0.2  # when the listener stops, for the response to a request in progress
_TCP_BYTES_RECEIVED: Final = struct.Struct("128xQ")  # tcpi_bytes_received of `struct tcp_info`, linux/tcp.h


class Peer(msgspec.Struct, frozen=True):
    """The remote end of a connection.

    With TLS, `certificate` is its verified DER certificate and `names` its DNS names.
    """

    host: str
    port: int
    certificate: bytes | None = None
    names: tuple[str, ...] = ()

    def __str__(self) -> str:
        return socket_address(self.host, self.port)


class ConnectionPolicy(Protocol):
    """What a connection needs from its listener."""

    def validate(self, connection: Connection) -> None:
        """Record the first valid request of a connection."""
        ...

    def release(self, connection: Connection) -> None:
        """Free the slot of a connection that is being closed."""
        ...

    def is_log_due(self, host: str, topic: Hashable) -> bool:
        """Return whether an event that a peer caused may be logged."""
        ...


class Connection:
    """One peer's connection.

    Its owner takes part in the listener policy with two optional methods. `link_phase() -> Phase` says
    whether a request is in progress. An owner that has it either calls `mark_valid` or also has
    `link_is_valid() -> bool`, which is called after each read and `wake` until it returns True. For an owner
    without `link_phase`, the first bytes count as a valid request.
    """

    def __init__(self, peer: Peer, now_ns: int, policy: ConnectionPolicy | None = None) -> None:
        self.peer = peer  # the TLS handshake adds the certificate before an owner sees it
        self.traffic: Final = Traffic()
        self.last_read_ns = now_ns  # monotonic time of the last read
        self.longest_pause_ns = 0  # between two reads
        self.is_valid = False
        self.handshake: socket.socket | None = None  # the raw socket, until a pump is attached
        self.reported_bytes = 0  # how much of `traffic.bytes_received` was reported to the connection table
        self._policy: Final = policy
        self._pump: Pump | None = None
        self._phase: Callable[[], Phase] | None = None
        self._has_valid_request: Callable[[], bool] = lambda: False

    @property
    def phase(self) -> Phase:
        """What the connection is doing now."""
        if self.handshake is not None:
            return Phase.RECEIVING if _has_received(self.handshake) else Phase.IDLE
        phase = Phase.IDLE if self._phase is None else self._phase()
        if phase is Phase.IDLE and self._pump is not None and self._pump.unsent_bytes:
            return Phase.RECEIVING  # a response in transit has the same bounded protection as a request
        return phase

    @property
    def pump(self) -> Pump | None:
        """The pump that carries the connection, once it has an owner."""
        return self._pump

    @property
    def unsent_bytes(self) -> int:
        """The number of bytes in the transport's write buffer."""
        return 0 if self._pump is None else self._pump.unsent_bytes

    def start(self, owner: Owner, clock: Clock) -> Pump:
        """Create the pump that carries the connection for `owner`."""
        self._phase = getattr(owner, "link_phase", None)
        self._has_valid_request = getattr(
            owner, "link_is_valid", lambda: self._phase is None and bool(self.traffic.bytes_received)
        )
        pump = _WatchedPump(owner, self, clock)
        self.adopt(pump)
        return pump

    def adopt(self, pump: Pump) -> None:
        """Attach the pump that carries the connection."""
        self._pump, self.handshake = pump, None

    def check_valid(self) -> None:
        """Call `mark_valid` if the owner has seen a valid request by now."""
        if self._has_valid_request():
            self.mark_valid()

    def mark_valid(self) -> None:
        """Record that the peer has sent a valid request. Further calls do nothing."""
        if not self.is_valid:
            self.is_valid = True
            if self._policy is not None:
                self._policy.validate(self)

    def is_log_due(self, topic: Hashable) -> bool:
        """Return whether to log an event that this peer caused: once an hour per host and topic."""
        return self._policy is None or self._policy.is_log_due(self.peer.host, topic)

    def wake(self) -> None:
        """Send the session's queued data in this event loop iteration."""
        if not self.is_valid:
            self.check_valid()
        if self._pump is not None:
            self._pump.wake()

    def flush(self) -> None:
        """Send the session's queued data immediately."""
        if self._pump is not None:
            self._pump.flush()

    def pause_reading(self) -> None:
        """Stop reading from the socket; see `Pump.pause_reading`."""
        if self._pump is not None:
            self._pump.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading from the socket; see `Pump.resume_reading`."""
        if self._pump is not None:
            self._pump.resume_reading()

    def drop(self, reason: str) -> None:
        """Close the connection immediately and free its slot, so that a replacement connection evicts no
        other.
        """
        if self._policy is not None:
            self._policy.release(self)
        if self._pump is not None:
            self._pump.drop(reason)
        elif self.handshake is not None:
            with contextlib.suppress(OSError):  # the peer has closed it already
                self.handshake.shutdown(socket.SHUT_RDWR)  # the transport notices, and closes the socket

    async def close(self) -> None:
        """Send what is queued, then close."""
        if self._pump is not None:
            await self._pump.close(STOPPING, timeout_s=_CLOSE_TIMEOUT_S)

    async def stop(self) -> None:
        """Close because the listener stops. Send the response that is due, but wait for no idle peer."""
        pump = self._pump
        if pump is None:
            return
        clock_s = asyncio.get_running_loop().time
        deadline_s = clock_s() + _RESPONSE_GRACE_S
        try:
            while not (pump.lost.done() or pump.unsent_bytes) and self.phase is Phase.ANSWERING:
                if clock_s() >= deadline_s:
                    break
                pump.pause_reading()  # accept no further request
                await asyncio.wait([pump.lost], timeout=POLL_S)
            await pump.close(STOPPING, timeout_s=_CLOSE_TIMEOUT_S, promptly=True)
        finally:
            pump.drop(STOPPING)  # in case this is cancelled


class _WatchedPump(Pump):
    """Records the time of each read, and the first valid request."""

    def __init__(self, owner: Owner, connection: Connection, clock: Clock) -> None:
        super().__init__(owner, clock=clock, loop=asyncio.get_running_loop(), traffic=connection.traffic)
        self._connection: Final = connection

    def data_received(self, data: bytes) -> None:
        connection = self._connection
        now_ns = self._clock.monotonic_ns()
        connection.longest_pause_ns = max(connection.longest_pause_ns, now_ns - connection.last_read_ns)
        connection.last_read_ns = now_ns
        Pump.data_received(self, data)
        if not connection.is_valid and not self._reason:
            connection.check_valid()

    def _turn_priority(self) -> int | None:
        """Admitted clients wait behind the devices, in order of arrival."""
        return 0 if self._is_tcp and self._connection.is_valid else None


def _has_received(sock: socket.socket) -> bool:
    """Return whether the kernel has received any bytes.

    During a TLS handshake the transport does not report reads.
    """
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_BYTES_RECEIVED.size)
        return bool(_TCP_BYTES_RECEIVED.unpack(info)[0])
    except (OSError, struct.error):  # closed meanwhile, or a kernel without this counter
        return False
