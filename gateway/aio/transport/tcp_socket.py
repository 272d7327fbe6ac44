"""The kernel's side of a TCP connection: its limits, its progress and its reset. See tcp(7)."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import struct
import termios
from typing import Final, NamedTuple, Protocol

from gateway.aio.transport import keepalive

_TCP_INFO: Final = struct.Struct("2xBxB3xI32xI72xQ")  # the fields of `_Info`, linux/tcp.h
_INT: Final = struct.Struct("i")
_LINGER: Final = struct.Struct("ii")
_UNSPECIFIED_ADDRESS: Final = bytes(16)  # a `struct sockaddr` with the family AF_UNSPEC


class KernelConnection(Protocol):
    """One connection in the kernel. A simulated transport offers its own as extra info `device_socket`."""

    def limit(self, timeout_s: float | None) -> None:
        """End the connection if data stays unacknowledged for `timeout_s`, or if the process closes it.

        The time for which older data had been lost when a limit began does not count. With None, an idle
        connection is probed, a dead peer is given up after a minute, and sent data outlives a close.
        """
        ...

    def unacknowledged_bytes(self) -> int:
        """Return how many of the written bytes the peer has not acknowledged."""
        ...

    def acknowledged_bytes(self) -> int:
        """Return the position in the stream up to which the peer has acknowledged."""
        ...

    def is_stalled(self) -> bool:
        """Return whether an acknowledgement is overdue, by the round-trip time of this connection."""
        ...

    def reset(self) -> None:
        """End the connection now, and discard its unacknowledged data."""
        ...

    def close(self) -> None:
        """Release this handle. The connection is closed once its owner has closed it too."""
        ...


class _Info(NamedTuple):
    """The fields of `struct tcp_info` that are used here."""

    retransmits: int  # of the oldest unacknowledged segment; each has doubled the RTO
    backoff: int  # also counts the attempts to send while there is no route, or the peer's window is closed
    rto_us: int
    last_data_sent_ms: int  # ago
    bytes_acked: int

    @property
    def first_rto_ms(self) -> int:
        """The time from a segment's transmission to its first retransmission."""
        return (self.rto_us >> self.retransmits) // 1000

    @property
    def lost_ms(self) -> int:
        """The age of the oldest unacknowledged segment, or 0 if it has not been retransmitted."""
        if not self.retransmits:
            return 0
        rto_ms = self.rto_us // 1000
        return rto_ms - self.first_rto_ms + min(self.last_data_sent_ms, rto_ms)


class TcpSocket:
    """Implements `KernelConnection` with a duplicate of a socket, so that its owner may close it first."""

    def __init__(self, fileno: int) -> None:
        self._fileno: Final = os.dup(fileno)
        self._socket: Final = socket.socket(fileno=self._fileno)
        self._earlier_loss_ms: int | None = None  # before the present limit began; None without a limit
        keepalive.start_probing(self._socket)

    def limit(self, timeout_s: float | None) -> None:
        """As `KernelConnection.limit`."""
        if timeout_s is None:
            timeout_ms, self._earlier_loss_ms = keepalive.DEAD_PEER_MS, None
        else:
            # Linux counts from the first retransmission of the oldest segment, which may be a lost read.
            info = self._info()
            if self._earlier_loss_ms is None or info.lost_ms < self._earlier_loss_ms:
                self._earlier_loss_ms = info.lost_ms
            timeout_ms = max(1, self._earlier_loss_ms + round(timeout_s * 1000) - info.first_rto_ms)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(timeout_s is not None, 0))

    def unacknowledged_bytes(self) -> int:
        """As `KernelConnection.unacknowledged_bytes`."""
        return int(_INT.unpack(fcntl.ioctl(self._fileno, termios.TIOCOUTQ, bytes(_INT.size)))[0])

    def acknowledged_bytes(self) -> int:
        """As `KernelConnection.acknowledged_bytes`."""
        return self._info().bytes_acked

    def is_stalled(self) -> bool:
        """As `KernelConnection.is_stalled`."""
        info = self._info()
        # The backoff outlasts a recovery, until new data is acknowledged.
        return bool(info.retransmits or (info.backoff and self.unacknowledged_bytes()))

    def end_output(self) -> None:
        """Send the end of the stream, which the owner's close does not while this handle is open."""
        with contextlib.suppress(OSError):  # the connection has ended
            self._socket.shutdown(socket.SHUT_WR)

    def _info(self) -> _Info:
        size = _TCP_INFO.size
        try:
            info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)
        except OSError:  # qemu-user lacks TCP_INFO; all unacknowledged bytes then count as an attempt's
            info = b""
        return _Info(*_TCP_INFO.unpack(info.ljust(size, b"\0")))

    def reset(self) -> None:
        """As `KernelConnection.reset`. Another thread that waits on the socket gets an error."""
        import ctypes

        # A close would reset only when the last duplicate is gone, which a library's thread can delay.
        # connect(2) with AF_UNSPEC resets at once, and Python's sockets cannot express that address.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(1, 0))
        if ctypes.CDLL(None).connect(self._fileno, _UNSPECIFIED_ADDRESS, len(_UNSPECIFIED_ADDRESS)):
            with contextlib.suppress(OSError):  # not connected any more
                self._socket.shutdown(socket.SHUT_RDWR)  # makes the owner close it

    def close(self) -> None:
        """As `KernelConnection.close`."""
        self._socket.close()
