"""Ensures that a command or document which the gateway has given up never leaves this machine.

Closing a socket is not enough: the kernel keeps resending its unacknowledged data, for minutes, and a new
connection can overtake it. So each connection to a device or a document's destination has a `DeviceSocket`,
which sets its options, and each write is an `Attempt`:

    device_socket = DeviceSocket.of(sock)  # once it is connected
    with Attempt(timeout_s) as attempt:
        attempt.start(device_socket)
        sock.sendall(request)
        attempt.mark_written()             # only if other requests may follow before the attempt ends
        response = sock.recv(size)
        attempt.mark_answered()            # likewise
    device_socket.close()                  # with the socket, in either order

During an attempt, the kernel ends the connection if the bytes stay unacknowledged for the timeout or the
process dies. That covers a freeze and a kill. When the attempt ends, the connection is reset if its bytes are
still unacknowledged, and otherwise stays. All methods may be called from any thread. A driver with an
`Endpoint` only needs `Endpoint.attempt`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Protocol, Self

from gateway.aio.transport.keepalive import is_tcp
from gateway.aio.transport.tcp_socket import KernelConnection, TcpSocket

if TYPE_CHECKING:
    from asyncio import BaseTransport

GIVEN_UP: Final = "connection reset, so that an unacknowledged write cannot arrive late"
_POLL_S: Final = 0.001  # the first interval between checks for an acknowledgement; it doubles
_POLL_S_MAX: Final = 0.05


class HasFileno(Protocol):
    """A socket, or asyncio's wrapper of one."""

    def fileno(self) -> int:
        """Return the file descriptor."""
        ...


class DeviceSocket:
    """One TCP connection to a device or destination. It is probed while idle, so that firewalls keep it."""

    def __init__(self, kernel: KernelConnection, on_reset: Callable[[], None] | None = None) -> None:
        """`on_reset` is called after an attempt has reset the connection, in the thread that ended it."""
        self._kernel: KernelConnection | None = kernel
        self._on_reset: Final = on_reset
        self._lock: Final = threading.RLock()
        self._attempts: Final[list[Attempt]] = []
        self.was_reset = False

    @classmethod
    def of(cls, sock: HasFileno, on_reset: Callable[[], None] | None = None) -> Self:
        """Set the options of a connected TCP socket, and return its `DeviceSocket`."""
        return cls(TcpSocket(sock.fileno()), on_reset)

    @classmethod
    def of_transport(
        cls, transport: BaseTransport, on_reset: Callable[[], None] | None = None
    ) -> Self | None:
        """Like `of`, for the socket of a transport. Return None if it does not use TCP."""
        if (kernel := transport.get_extra_info("device_socket")) is not None:
            return cls(kernel, on_reset)
        sock = transport.get_extra_info("socket")
        return cls.of(sock, on_reset) if sock is not None and is_tcp(sock) else None

    def acknowledged_bytes(self) -> int:
        """Return the position in the stream up to which the peer has acknowledged; 0 once it is closed."""
        with self._lock:
            return 0 if self._kernel is None else self._kernel.acknowledged_bytes()

    def is_stalled(self) -> bool:
        """Return whether new bytes would have to wait behind some that are overdue."""
        with self._lock:
            return self._kernel is not None and self._kernel.is_stalled()

    @property
    def is_open(self) -> bool:
        """Whether the connection has been neither closed nor reset."""
        return self._kernel is not None

    def close(self) -> None:
        """Give up the open attempts, because the owner closes the connection. It may be called twice."""
        with self._lock:
            for attempt in list(self._attempts):
                if self.is_acknowledged(attempt):
                    self.remove(attempt, is_recalled=False)
            if self._attempts and self._kernel is not None:
                self._reset(self._kernel)
            self._release()

    # Called by `Attempt`

    def has(self, attempt: Attempt) -> bool:
        """Return whether an attempt is in progress on this connection."""
        return attempt in self._attempts

    def add(self, attempt: Attempt) -> None:
        """Limit the connection for an attempt."""
        with self._lock:
            if self._kernel is not None:
                self._attempts.append(attempt)
                self._apply_limit(self._kernel)

    def mark_written(self, attempt: Attempt) -> None:
        """Record where in the stream an attempt's bytes end."""
        with self._lock:
            if (kernel := self._kernel) is None or attempt not in self._attempts:
                return
            before, acknowledged, outstanding = -1, kernel.acknowledged_bytes(), 0
            while before != acknowledged:  # an acknowledgement may arrive between the two calls
                before, outstanding = acknowledged, kernel.unacknowledged_bytes()
                acknowledged = kernel.acknowledged_bytes()
            attempt.end_position = acknowledged + outstanding

    def is_acknowledged(self, attempt: Attempt) -> bool:
        """Return whether the peer has acknowledged an attempt's bytes."""
        with self._lock:
            if (kernel := self._kernel) is None or attempt not in self._attempts:
                return attempt.was_acknowledged
            if not kernel.unacknowledged_bytes():
                return True
            return attempt.end_position is not None and kernel.acknowledged_bytes() >= attempt.end_position

    def remove(self, attempt: Attempt, *, is_recalled: bool) -> None:
        """Lift an attempt's limit. With `is_recalled`, discard its bytes unless they are acknowledged."""
        with self._lock:
            if (kernel := self._kernel) is None or attempt not in self._attempts:
                return
            attempt.was_acknowledged = self.is_acknowledged(attempt)
            self._attempts.remove(attempt)
            if attempt.was_acknowledged or not is_recalled:
                self._apply_limit(kernel)
                return
            self._reset(kernel)
        if self._on_reset is not None:
            self._on_reset()

    def _apply_limit(self, kernel: KernelConnection) -> None:
        kernel.limit(min((attempt.timeout_s for attempt in self._attempts), default=None))

    def _reset(self, kernel: KernelConnection) -> None:
        for attempt in self._attempts:
            attempt.was_acknowledged = self.is_acknowledged(attempt)
        self._attempts.clear()
        kernel.reset()
        self._release()
        self.was_reset = True

    def _release(self) -> None:
        kernel, self._kernel = self._kernel, None
        if kernel is not None:
            kernel.close()


class Attempt:
    """One attempt to send a command or document. Leaving it as a context manager calls `end`."""

    __slots__ = ("_socket", "end_position", "timeout_s", "was_acknowledged")

    def __init__(self, timeout_s: float) -> None:
        """`timeout_s` is the time from `start` until the caller gives up."""
        self.timeout_s = timeout_s
        self.end_position: int | None = None  # in the stream; None: all written bytes count
        self.was_acknowledged = False  # set when it ends
        self._socket: DeviceSocket | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.end()

    def start(self, device_socket: DeviceSocket | None) -> None:
        """Limit a connection, just before the bytes are written to it. None stands for one without TCP.

        Call it again if the protocol repeats the request.
        """
        if device_socket is self._socket and device_socket is not None and device_socket.has(self):
            self.end_position = None
            return
        self.leave(is_recalled=True)
        self._socket, self.end_position, self.was_acknowledged = device_socket, None, False
        if device_socket is not None:
            device_socket.add(self)

    def mark_written(self) -> None:
        """Record that the kernel has all of the attempt's bytes, so that later ones cause no reset."""
        if self._socket is not None:
            self._socket.mark_written(self)

    def mark_answered(self) -> None:
        """End the attempt without a reset, because the peer's response proves that its bytes have arrived.

        `mark_written` alone is not enough in an event loop, where it can come after a later request.
        """
        self.end_position = 0
        self.leave(is_recalled=False)

    def is_acknowledged(self) -> bool:
        """Return whether the peer's TCP has acknowledged the bytes. Without TCP, that is always so."""
        return self._socket is None or self._socket.is_acknowledged(self)

    async def wait_acknowledged(self) -> bool:
        """Wait until the written bytes are acknowledged or the connection ends, and return which.

        A write without a response counts as sent only after this. The caller limits the time.
        """
        import asyncio  # a child process without an event loop saves its memory

        poll_s = _POLL_S
        while True:
            await asyncio.sleep(poll_s)  # first, because the event loop may still hold the bytes
            if self.is_acknowledged() or not self.is_connected:
                return self.is_acknowledged()
            poll_s = min(2 * poll_s, _POLL_S_MAX)

    def end(self) -> bool:
        """End the attempt, with or without a response. Return whether the connection had to be reset."""
        self.leave(is_recalled=True)
        return self._socket is not None and self._socket.was_reset and not self.was_acknowledged

    @property
    def is_connected(self) -> bool:
        """Whether it was started on a TCP connection that is still open."""
        return self._socket is not None and self._socket.is_open

    def leave(self, *, is_recalled: bool) -> None:
        """Leave the connection; see `DeviceSocket.remove`."""
        if self._socket is not None:
            self._socket.remove(self, is_recalled=is_recalled)
