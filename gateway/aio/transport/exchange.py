"""The client policy for blocking sockets: one deadline for a whole exchange, and a cap on the response.

A socket timeout applies to each read, so it never ends an exchange with a peer that trickles.
"""

from __future__ import annotations

import contextlib
import io
import ipaddress
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any, Final

_SEND_BYTES: Final = 65_536
_READ_AHEAD_BYTES: Final = 8192  # counts towards the cap; the default of Python 3.14 is 128 KiB


class ResponseTooLargeError(OSError):
    """The peer sent more than the client accepts."""

    def __init__(self, bytes_max: int) -> None:
        super().__init__(f"response exceeds the limit of {bytes_max:,} bytes")


class Exchange:
    """The time and the bytes that remain for one exchange.

    The methods raise `TimeoutError` after the deadline and `ResponseTooLargeError` above the cap.
    """

    def __init__(
        self, *, timeout_s: float, bytes_max: int, framing_bytes: int = 0, bytes_per_s_min: float = 0
    ) -> None:
        """Start the clock. `framing_bytes` are allowed on the wire in addition to `bytes_max`.

        `bytes_per_s_min` is for large transfers over slow lines: the exchange may then fall behind that rate
        by `timeout_s`, so it ends at the latest after `timeout_s` plus the time of its bytes at that rate.
        """
        self.timeout_s: Final = timeout_s
        self._bytes_per_s_min: Final = bytes_per_s_min
        self.bytes_max = bytes_max  # a new value applies from the next `restart`
        self.framing_bytes = framing_bytes  # a new value applies from the next `restart`
        self.on_receive: Callable[[int, float], None] | None = None
        """Called after each read with its size and the seconds it waited. It may sleep to limit the rate."""
        self.restart()

    def restart(self) -> None:
        """Begin the next exchange, or the next block of a stream."""
        self._deadline_s = time.monotonic() + self.timeout_s
        self._bytes_left = self.bytes_max + self.framing_bytes

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Stop the clock while the client itself causes a delay."""
        began_s = time.monotonic()
        try:
            yield
        finally:
            self._deadline_s += time.monotonic() - began_s

    def remaining_s(self) -> float:
        """Return the time until the deadline, which is always positive."""
        remaining_s = self._deadline_s - time.monotonic()
        if remaining_s <= 0:
            raise self._timeout()
        return remaining_s

    def connect(self, host: str, port: int) -> socket.socket:
        """Resolve `host` and connect. Each address gets an equal share of the remaining time.

        The socket's timeout is the time that then remains, which bounds a TLS handshake as a whole.
        """
        addresses = self._resolve(host, port)
        while True:
            timeout_s = self.remaining_s() / len(addresses)
            try:
                sock = socket.create_connection((addresses.pop(0), port), timeout_s)
            except OSError:
                if not addresses:
                    raise
            else:
                self._arm(sock)
                return sock

    def send(self, sock: socket.socket, data: bytes | bytearray | memoryview) -> None:
        """Send all of `data` before the deadline."""
        rest = memoryview(data).cast("B")
        while rest:
            sock.settimeout(self.remaining_s())
            try:
                size_bytes = sock.send(rest[:_SEND_BYTES])
            except TimeoutError:
                raise self._timeout() from None
            rest = rest[size_bytes:]
            self._extend(size_bytes)

    def reader(self, sock: socket.socket) -> io.BufferedReader:
        """Return a replacement for `sock.makefile("rb")` that enforces the deadline and the cap."""
        return io.BufferedReader(_Reader(sock, self), _READ_AHEAD_BYTES)

    def receive(self, sock: socket.socket, stream: io.RawIOBase, buffer: Any) -> int:
        """Read once from `stream`, the unbuffered file of `sock`."""
        began_s = time.monotonic()
        sock.settimeout(self.remaining_s())
        try:
            size_bytes = stream.readinto(buffer) or 0
        except TimeoutError:
            raise self._timeout() from None
        if self.on_receive is not None:
            with self.paused():
                self.on_receive(size_bytes, time.monotonic() - began_s)
        self._bytes_left -= size_bytes
        if self._bytes_left < 0:
            raise ResponseTooLargeError(self.bytes_max)
        self._extend(size_bytes)
        self._arm(sock)  # a TLS handshake may follow: STARTTLS, or a proxy's tunnel
        return size_bytes

    def _extend(self, size_bytes: int) -> None:
        if self._bytes_per_s_min:
            earned_s = size_bytes / self._bytes_per_s_min
            self._deadline_s = min(self._deadline_s + earned_s, time.monotonic() + self.timeout_s)

    def _arm(self, sock: socket.socket) -> None:
        sock.settimeout(max(self._deadline_s - time.monotonic(), 0.001))

    def _timeout(self) -> TimeoutError:
        return TimeoutError(f"timed out: no complete response within {self.timeout_s:g} s")

    def _resolve(self, host: str, port: int) -> list[str]:
        """Resolve a host name. `getaddrinfo` has no timeout, so it runs in a thread that can be abandoned."""
        if is_address(host):
            return [host]
        result: Future[list[str]] = Future()

        def resolve() -> None:
            try:
                address_infos = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
                result.set_result(list(dict.fromkeys(str(address[0]) for *_, address in address_infos)))
            except UnicodeError as error:
                result.set_exception(OSError(f"{host!r} is not a valid host name: {error}"))
            except Exception as error:  # noqa: BLE001 - raised again by `result` in the calling thread
                result.set_exception(error)

        threading.Thread(target=resolve, name=f"lookup of {host}", daemon=True).start()
        try:
            return result.result(self.remaining_s())
        except TimeoutError:
            raise TimeoutError(f"timed out: {host} was not resolved within {self.timeout_s:g} s") from None


def is_address(host: str) -> bool:
    """Return whether `host` is an IP address rather than a name."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


class _Reader(io.RawIOBase):
    def __init__(self, sock: socket.socket, exchange: Exchange) -> None:
        self._sock: Final = sock
        self._stream: Final = sock.makefile("rb", buffering=0)  # keeps the socket open until it is closed
        self._exchange: Final = exchange

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._exchange.receive(self._sock, self._stream, buffer)

    def close(self) -> None:
        self._stream.close()
        super().close()
