"""The operating system process in which DICOM endpoints run: starts it, detects hangs and ends it.

Endpoints share one process. Each has its own channel to it (`process.py`). A control channel passes these
channels to the process and carries the pings of the watchdog.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import Coroutine
from typing import Any, Final, Protocol

from drivers.dicom.child.channel import MESSAGE_BYTES_MAX, encode
from gateway.aio.host.children import python_command
from gateway.core.errors import LinkError

START_TIMEOUT_S: Final = 60.0  # importing the library takes seconds on small hardware
STOP_TIMEOUT_S: Final = 3.0
PING_S: Final = 5.0
HANG_PINGS: Final = 6  # ping intervals without a response, after which the process is killed


class Endpoint(Protocol):
    """A source or destination that runs in a `ProcessHost`."""

    @property
    def is_busy(self) -> bool:
        """Whether the process may be working for this endpoint."""
        ...

    def process_died(self, reason: str, *, was_alone: bool) -> None:
        """Handle a crash or hang. `was_alone` is true if no other endpoint has ever run in the process."""
        ...


def channel_pair() -> tuple[socket.socket, socket.socket]:
    """Return the gateway's non-blocking end of a new channel and the process's end. Raises `OSError`."""
    ends = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ends[0].setblocking(False)
    for end in ends:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 * MESSAGE_BYTES_MAX)
    return ends


class ProcessHost:
    """A DICOM child process. It ends when its last endpoint detaches, and cannot be restarted."""

    def __init__(self) -> None:
        """Start the process in the background. Raises `OSError`."""
        self._loop: Final = asyncio.get_running_loop()
        self._control, child_end = channel_pair()
        self._endpoints: Final[set[Endpoint]] = set()
        self._attached_total = 0
        self._tasks: Final[set[asyncio.Task[None]]] = set()
        self._process: asyncio.subprocess.Process | None = None
        self._has_ended = False
        self._has_responded = False
        self._timer: asyncio.TimerHandle | None = None
        self._pinged_s: float | None = None  # when the unanswered ping was sent
        self._missed = 0
        self._loop.add_reader(self._control.fileno(), self._read)
        self._spawn(self._start(child_end))

    def attach(self, endpoint: Endpoint) -> socket.socket:
        """Add an endpoint and return its channel. It stops when that is closed. Raises `OSError`."""
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.detach, endpoint)
            parent_end, child_end = channel_pair()
            on_failure.callback(parent_end.close)
            with child_end:
                socket.send_fds(self._control, [encode({"tell": "attach"})], [child_end.fileno()])
            on_failure.pop_all()
        self._endpoints.add(endpoint)
        self._attached_total += 1
        return parent_end

    def detach(self, endpoint: Endpoint) -> None:
        """Remove an endpoint, and end the process if it was the last one."""
        self._endpoints.discard(endpoint)
        if not self._endpoints:
            self._close()

    def watch(self) -> None:
        """Ping the process for as long as an endpoint is busy. Call this when an endpoint becomes busy."""
        if self._timer is None and not self._has_ended:
            self._timer = self._loop.call_later(PING_S, self._check)

    def fail(self, reason: str) -> None:
        """Kill the process if it still runs, and notify all endpoints."""
        if self._has_ended:
            return
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
        self._close()
        for endpoint in list(self._endpoints):
            endpoint.process_died(reason, was_alone=self._attached_total == 1)

    async def _start(self, child_end: socket.socket) -> None:
        with child_end:
            try:
                self._process = await asyncio.create_subprocess_exec(
                    *python_command("-m", "drivers.dicom.child"),
                    stdin=child_end.fileno(),
                    start_new_session=True,
                )
            except OSError as error:
                self.fail(error.strerror or type(error).__name__)
                return
        if self._has_ended:
            await self._end(self._process)

    def _close(self) -> None:
        if self._has_ended:
            return
        self._has_ended = True
        if _SHARED.get(self._loop) is self:
            del _SHARED[self._loop]
        if self._timer is not None:
            self._timer.cancel()
        self._loop.remove_reader(self._control.fileno())
        self._control.close()  # the process exits when it sees EOF
        if self._process is not None:
            self._spawn(self._end(self._process))

    @staticmethod
    async def _end(process: asyncio.subprocess.Process) -> None:
        try:
            async with asyncio.timeout(STOP_TIMEOUT_S):
                await process.wait()
        except TimeoutError:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _read(self) -> None:
        try:
            data = self._control.recv(MESSAGE_BYTES_MAX)
        except BlockingIOError:
            return
        except OSError:  # it exited with unread messages
            data = b""
        if data:
            self._pinged_s, self._has_responded = None, True
        else:
            self.fail("unexpected exit")

    def _check(self) -> None:
        self._timer = None
        if self._pinged_s is not None:
            # Counting intervals keeps a pause of the gateway itself from looking like a hang.
            self._missed += 1
            timeout_s = HANG_PINGS * PING_S if self._has_responded else START_TIMEOUT_S
            if self._missed >= HANG_PINGS and time.monotonic() - self._pinged_s >= timeout_s:
                self.fail(f"it did not respond for {timeout_s:g} s and was killed")
        elif any(endpoint.is_busy for endpoint in self._endpoints):
            self._pinged_s, self._missed = time.monotonic(), 0
            with contextlib.suppress(OSError):  # counts as a missing response
                self._control.send(encode({"ask": "ping"}))
        else:
            return
        self.watch()


_SHARED: Final[dict[asyncio.AbstractEventLoop, ProcessHost]] = {}


def attach(endpoint: Endpoint, *, is_isolated: bool) -> tuple[ProcessHost, socket.socket]:
    """Add an endpoint to the shared process, or to a new one of its own. Raises `LinkError`.

    Return the process and the endpoint's channel.
    """
    loop = asyncio.get_running_loop()
    try:
        if is_isolated:
            host = ProcessHost()
        elif loop in _SHARED:
            host = _SHARED[loop]
        else:
            host = _SHARED[loop] = ProcessHost()
        return host, host.attach(endpoint)
    except OSError as error:
        raise LinkError(f"cannot start the DICOM process: {error.strerror}") from error
