"""An asyncio transport for serial ports: non-blocking reads and writes, and detection of the end of
transmission.
"""

from __future__ import annotations

import asyncio
import errno
import fcntl
import os
import struct
import termios
from collections.abc import Awaitable, Callable
from typing import Any, Final

from gateway.core.clock import Clock

READ_BYTES_MAX: Final = 4096  # per event loop iteration; the size of the kernel's line discipline buffer
_DRAIN_POLL_S: Final = 0.002  # poll interval while waiting for the output to drain
# the port counts as hung if bytes are still unsent this long after they were due
STALL_NS: Final = 2_000_000_000
SILENCE_NS: Final = 30_000_000_000  # a polled port is reopened if it has received nothing for this long
REOPEN_TIMEOUT_S: Final = 0.5  # limits how long a reopening delays the request, which may be a command
_UNPLUGGED: Final = frozenset({errno.EIO, errno.ENODEV, errno.ENXIO, errno.EBADF})


class SerialTransport(asyncio.Transport):
    """A serial port with the interface of asyncio's stream transports.

    Owns `fd` until `closed` is called with it.

    Output counts as drained when the kernel's queue is empty (TIOCOUTQ, tty_ioctl(4)) and its transmission
    time has elapsed, because the buffers of a UART or USB adapter cannot be queried.

    After an error on the USB, Linux stops reading from an adapter until the port is opened again. A port
    whose requests have had no response for `SILENCE_NS` is therefore reopened just before the next request,
    when the previous exchange has ended. The protocol is not notified, so its session keeps its state,
    including any guard against late responses. A port that only listens or responds is never reopened.
    """

    def __init__(
        self,
        fd: int,
        protocol: asyncio.Protocol,
        *,
        loop: asyncio.AbstractEventLoop,
        clock: Clock,
        character_ns: int,
        lead_ns: int = 0,
        closed: Callable[[int], None],
        reopen: Callable[[], Awaitable[int]] | None = None,
    ) -> None:
        """Create the transport.

        `lead_ns` is the extra time per burst, such as the RS-485 turnaround delay. `reopen` closes the
        port and returns the new descriptor; without it, the port stays open. If the transport is lost during
        that call, `closed` gets -1.
        """
        super().__init__()
        self._fd = fd
        self._protocol: Final = protocol
        self._loop: Final = loop
        self._clock: Final = clock
        self._character_ns: Final = character_ns
        self._lead_ns: Final = lead_ns
        self._closed: Final = closed
        self._reopen: Final = reopen
        self._reopening: asyncio.Task[None] | None = None
        self._unanswered_ns: int | None = None  # the first write since the last byte or reopening
        # bytes that the kernel has not accepted yet; bounded because the pump pauses
        self._waiting = bytearray()
        self._drained_ns = 0  # the time at which all written bytes will have been transmitted
        self._high, self._low = 65536, 16384
        self._is_paused = False
        self._is_closing = False
        self._is_lost = False

    def start(self) -> None:
        """Call the protocol's `connection_made`, then start reading."""
        self._protocol.connection_made(self)
        if not self._is_lost:
            self._loop.add_reader(self._fd, self._on_readable)

    # asyncio.Transport

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """For `drain_wait_s`, return a function that gives the delay until the next drain check, or 0 once
        drained.
        """
        return self._drain_wait_s if name == "drain_wait_s" else default

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the high- and low-water marks of the write buffer."""
        self._high = self._high if high is None else high
        self._low = self._high // 4 if low is None else low

    def get_write_buffer_size(self) -> int:
        """Return the number of bytes that the kernel has not accepted yet."""
        return len(self._waiting)

    def is_closing(self) -> bool:
        """Return whether the transport is closing or closed."""
        return self._is_closing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Write as much as the kernel accepts, and buffer the rest."""
        if self._is_closing or not data:
            return
        now_ns = self._clock.monotonic_ns()
        if self._unanswered_ns is None:
            self._unanswered_ns = now_ns
        elif now_ns - self._unanswered_ns >= SILENCE_NS:
            self._reopen_if_idle(now_ns)
        if self._drained_ns <= now_ns:
            self._drained_ns = now_ns + self._lead_ns
        self._drained_ns += len(data) * self._character_ns
        if not self._waiting and self._reopening is None:
            data = memoryview(data)[self._write_some(data) :]
            if not data or self._is_lost:
                return
            self._loop.add_writer(self._fd, self._on_writable)
        self._waiting += data
        if len(self._waiting) > self._high and not self._is_paused:
            self._is_paused = True
            self._protocol.pause_writing()

    def close(self) -> None:
        """Close the port after all output has been transmitted."""
        if self._is_closing:
            return
        self._is_closing = True
        if self._reopening is None:
            self._loop.remove_reader(self._fd)
        self._close_drained()

    def abort(self) -> None:
        """Close the port immediately, discarding unsent data."""
        self._is_closing = True
        self._force_close(None)

    # Internal methods

    def _reopen_if_idle(self, now_ns: int) -> None:
        if self._reopen is None or self._waiting or now_ns < self._drained_ns or self._kernel_queue_bytes():
            return
        self._unanswered_ns = now_ns
        self._loop.remove_reader(self._fd)
        self._fd = -1
        self._reopening = self._loop.create_task(self._resume(self._reopen))

    async def _resume(self, reopen: Callable[[], Awaitable[int]]) -> None:
        """Wait for the reopened port, and send what was written in the meantime."""
        try:
            async with asyncio.timeout(REOPEN_TIMEOUT_S):
                self._fd = await reopen()
        except TimeoutError:
            silence = f"nothing was received for {SILENCE_NS / 1e9:g} s"
            self._force_close(
                OSError(f"{silence}, and the port did not reopen within {REOPEN_TIMEOUT_S:g} s")
            )
            return
        except OSError as error:
            self._force_close(error)
            return
        self._reopening = None
        self._drained_ns = (
            self._clock.monotonic_ns() + self._lead_ns + len(self._waiting) * self._character_ns
        )
        if not self._is_closing:
            self._loop.add_reader(self._fd, self._on_readable)
        self._loop.add_writer(self._fd, self._on_writable)
        self._on_writable()

    def _drain_wait_s(self) -> float:
        if self._is_lost or self._reopening is not None:
            return _DRAIN_POLL_S  # not drained
        now_ns = self._clock.monotonic_ns()
        left = len(self._waiting) or self._kernel_queue_bytes()
        if left and now_ns > self._drained_ns + STALL_NS:
            detail = f"{left} bytes are still unsent {STALL_NS / 1e9:g} s after they were due"
            self._force_close(OSError(f"the port is stalled: {detail} (check flow control and the adapter)"))
            return _DRAIN_POLL_S
        if left:
            return max(_DRAIN_POLL_S, min(left, READ_BYTES_MAX) * self._character_ns / 1e9)
        return max(0, self._drained_ns - now_ns) / 1e9

    def _kernel_queue_bytes(self) -> int:
        try:
            count: int = struct.unpack("i", fcntl.ioctl(self._fd, termios.TIOCOUTQ, bytes(4)))[0]
        except OSError:  # unsupported by the driver: rely on the computed transmission time
            return 0
        return count

    def _write_some(self, data: bytes | bytearray | memoryview) -> int:
        try:
            return os.write(self._fd, data)
        except (BlockingIOError, InterruptedError):
            return 0
        except OSError as error:
            self._force_close(_readable_error(error))
            return 0

    def _on_writable(self) -> None:
        del self._waiting[: self._write_some(self._waiting)]
        if self._is_lost:
            return
        if not self._waiting:
            self._loop.remove_writer(self._fd)
        if self._is_paused and len(self._waiting) <= self._low:
            self._is_paused = False
            self._protocol.resume_writing()

    def _on_readable(self) -> None:
        try:
            data = os.read(self._fd, READ_BYTES_MAX)
        except (BlockingIOError, InterruptedError):
            return
        except OSError as error:
            self._force_close(_readable_error(error))
            return
        if data:
            self._unanswered_ns = None
            self._protocol.data_received(data)
        else:  # with VMIN 1, an empty read means a hang-up, termios(3)
            self._force_close(OSError("port disconnected: the adapter was unplugged, or hung up"))

    def _close_drained(self) -> None:
        if self._is_lost:
            return
        if wait_s := self._drain_wait_s():
            self._loop.call_later(wait_s, self._close_drained)
        else:
            self._force_close(None)

    def _force_close(self, error: OSError | None) -> None:
        if self._is_lost:
            return
        self._is_lost = self._is_closing = True
        if self._reopening is None:
            self._loop.remove_reader(self._fd)
            self._loop.remove_writer(self._fd)
        elif self._reopening is not asyncio.current_task(self._loop):
            self._reopening.cancel()
        self._waiting.clear()
        fd, self._fd = self._fd, -1
        self._closed(fd)
        self._loop.call_soon(self._protocol.connection_lost, error)


def _readable_error(error: OSError) -> OSError:
    if error.errno in _UNPLUGGED:
        return OSError(f"port disconnected: the adapter was unplugged ({os.strerror(error.errno or 0)})")
    return OSError(f"the port failed: {error.strerror or error}")
