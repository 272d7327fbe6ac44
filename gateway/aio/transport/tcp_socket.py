"""The kernel's side of a TCP connection: its limits, its progress and its reset. See tcp(7)."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import struct
import termios
from typing import Final, Protocol

from gateway.aio.transport import keepalive

_RTO_AND_BYTES_ACKED: Final = struct.Struct("8xI108xQ")  # tcpi_rto in µs and tcpi_bytes_acked, linux/tcp.h
_INT: Final = struct.Struct("i")
_LINGER: Final = struct.Struct("ii")
_UNSPECIFIED_ADDRESS: Final = bytes(16)  # a `struct sockaddr` with the family AF_UNSPEC


class KernelConnection(Protocol):
    """One connection in the kernel. A simulated transport offers its own as extra info `device_socket`."""

    def limit(self, timeout_s: float | None) -> None:
        """End the connection if data stays unacknowledged for `timeout_s`, or if the process closes it.

        With None, an idle connection is probed, a dead peer is given up after a minute, and sent data
        outlives a close.
        """
        ...

    def unacknowledged_bytes(self) -> int:
        """Return how many of the written bytes the peer has not acknowledged."""
        ...

    def acknowledged_bytes(self) -> int:
        """Return the position in the stream up to which the peer has acknowledged."""
        ...

    def reset(self) -> None:
        """End the connection now, and discard its unacknowledged data."""
        ...

    def finish_sending(self) -> None:
        """Queue the end of the stream behind the written data."""
        ...

    def close(self) -> None:
        """Release this handle. The connection is closed once its owner has closed it too."""
        ...


class TcpSocket:
    """Implements `KernelConnection` with a duplicate of a socket, so that its owner may close it first."""

    def __init__(self, fileno: int) -> None:
        self._fileno: Final = os.dup(fileno)
        self._socket: Final = socket.socket(fileno=self._fileno)
        keepalive.start_probing(self._socket)

    def limit(self, timeout_s: float | None) -> None:
        """As `KernelConnection.limit`."""
        timeout_ms = keepalive.DEAD_PEER_MS
        if timeout_s is not None:
            # Linux counts from the first retransmission, which is at least one RTO after the write.
            timeout_ms = max(1, round(timeout_s * 1000) - self._info()[0] // 1000)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, timeout_ms)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(timeout_s is not None, 0))

    def unacknowledged_bytes(self) -> int:
        """As `KernelConnection.unacknowledged_bytes`."""
        return int(_INT.unpack(fcntl.ioctl(self._fileno, termios.TIOCOUTQ, bytes(_INT.size)))[0])

    def acknowledged_bytes(self) -> int:
        """As `KernelConnection.acknowledged_bytes`."""
        return self._info()[1]

    def _info(self) -> tuple[int, int]:
        size = _RTO_AND_BYTES_ACKED.size
        try:
            info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)
        except OSError:  # qemu-user lacks TCP_INFO; all unacknowledged bytes then count as an attempt's
            return 0, 0
        return _RTO_AND_BYTES_ACKED.unpack(info.ljust(size, b"\0"))

    def reset(self) -> None:
        """As `KernelConnection.reset`. Another thread that waits on the socket gets an error."""
        import ctypes

        # A close would reset only when the last duplicate is gone, which a library's thread can delay.
        # connect(2) with AF_UNSPEC resets at once, and Python's sockets cannot express that address.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(1, 0))
        if ctypes.CDLL(None).connect(self._fileno, _UNSPECIFIED_ADDRESS, len(_UNSPECIFIED_ADDRESS)):
            with contextlib.suppress(OSError):  # not connected any more
                self._socket.shutdown(socket.SHUT_RDWR)  # makes the owner close it

    def finish_sending(self) -> None:
        """As `KernelConnection.finish_sending`."""
        with contextlib.suppress(OSError):  # not connected any more
            self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """As `KernelConnection.close`."""
        self._socket.close()
