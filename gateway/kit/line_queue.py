"""The queue of requests for a line that devices share: a serial port, a routed network or a connection."""

from __future__ import annotations

import asyncio
import enum
from collections import deque
from contextvars import ContextVar
from typing import Final

import msgspec

from gateway.core.clock import Clock

NAMED_READS_IN_ROW: Final = 4  # then a waiting scan sends one request


class Urgency(enum.IntEnum):
    """The order in which waiting requests are sent. Requests of equal urgency keep their order."""

    COMMAND = 0
    NAMED_READ = 1  # a read-back or a record
    SCAN = 2


URGENCY: Final[ContextVar[Urgency]] = ContextVar("urgency", default=Urgency.SCAN)
"""The urgency of the current task's requests. The kit sets it before it calls a driver."""


class WithdrawnError(Exception):
    """A command expired or was inhibited before it was sent."""


class QueueDeadline(msgspec.Struct):
    """The monotonic time at which `task` stops waiting for a line. Tasks that it starts are not affected."""

    task: object
    at_ns: int


QUEUE_DEADLINE: Final[ContextVar[QueueDeadline | None]] = ContextVar("queue_deadline", default=None)


class LineQueue:
    """Limits the requests in progress on one line.

    Put `async with line:` around one request and its response, and start the timeout inside the block. Time
    in the queue is then never charged to a device.
    """

    def __init__(self, name: str, clock: Clock, *, at_once: int = 1) -> None:
        self.name: Final = name  # as shown in the status, such as "network 2001"
        self.created_ns: Final = clock.monotonic_ns()
        self._clock: Final = clock
        self._at_once: Final = at_once
        self._active = 0
        self._waiting: Final = tuple(deque[asyncio.Future[None]]() for _ in Urgency)
        self._full_since_ns = 0
        self._busy_ns = 0
        self._overtaken = 0  # named reads that were sent while the first scan in the queue waited

    def busy_ns(self, now_ns: int) -> int:
        """Return the total time during which the line could not take another request."""
        return self._busy_ns + (now_ns - self._full_since_ns if self._active == self._at_once else 0)

    async def acquire(self) -> None:
        """Wait until a request may be sent. Raises `WithdrawnError` at the task's `QUEUE_DEADLINE`."""
        if self._active < self._at_once:
            self._active += 1
            self._full_since_ns = self._clock.monotonic_ns()
            return
        deadline = QUEUE_DEADLINE.get()
        if deadline is None or deadline.task is not asyncio.current_task():
            await self._wait()
            return
        try:
            async with asyncio.timeout((deadline.at_ns - self._clock.monotonic_ns()) / 1e9):
                await self._wait()
        except TimeoutError:
            raise WithdrawnError from None

    def release(self) -> None:
        """End a request, and let the most urgent waiting one start."""
        commands, named, scans = self._waiting
        is_scan_due = self._overtaken >= NAMED_READS_IN_ROW
        for queue in (commands, scans, named) if is_scan_due else self._waiting:
            while queue:
                turn = queue.popleft()
                if not turn.done():
                    if queue is not commands:
                        self._overtaken = self._overtaken + 1 if queue is named and scans else 0
                    turn.set_result(None)
                    return
        self._busy_ns = self.busy_ns(self._clock.monotonic_ns())
        self._active -= 1

    __aenter__ = acquire

    async def __aexit__(self, *_: object) -> None:
        self.release()

    async def _wait(self) -> None:
        turn = asyncio.get_running_loop().create_future()
        queue = self._waiting[URGENCY.get()]
        queue.append(turn)
        try:
            await turn
        except asyncio.CancelledError:
            if not turn.cancelled():  # the turn had already been granted
                self.release()
            elif turn in queue:
                queue.remove(turn)
            raise
