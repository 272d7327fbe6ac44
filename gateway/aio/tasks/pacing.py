"""Time slicing that keeps a loop over input from blocking the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import Final, TypeVar
from weakref import WeakKeyDictionary, WeakValueDictionary

from gateway.aio.environment import current_environment
from gateway.core.tasks import RunInThread

T = TypeVar("T")

SLICE_NS: Final = 5_000_000
"""How long a loop over input runs before it yields to other callbacks."""
LONG_READ_NS: Final = 500_000
"""Shorter reads are not counted, so that ordinary scans schedule no extra callback."""
_TURN_NS: Final = 4 * SLICE_NS


class Pacer:
    """Call `await pacer.pause()` in each iteration of a loop whose length a peer controls."""

    __slots__ = ("_due_ns", "_monotonic_ns")

    def __init__(self) -> None:
        self._monotonic_ns: Final = current_environment().clock.monotonic_ns
        self._due_ns = self._monotonic_ns() + SLICE_NS

    async def pause(self) -> None:
        """Yield to the event loop if the time slice is used up."""
        if self._monotonic_ns() >= self._due_ns:
            await asyncio.sleep(0)
            self._due_ns = self._monotonic_ns() + SLICE_NS


async def run_in_turns(steps: Iterator[None]) -> None:
    """Run a job that yields every few milliseconds. All such jobs share one step per event loop iteration."""
    turn = _step_locks.setdefault(asyncio.get_running_loop(), asyncio.Lock())
    while True:
        async with turn:
            await asyncio.sleep(0)
            if next(steps, True):
                return


def in_portions(run_in_thread: RunInThread, jobs: int) -> RunInThread:
    """Return a `RunInThread` that keeps the order, but gives the thread only so many jobs at a time.

    Otherwise all results of a burst could resume their tasks in one event loop iteration.
    """
    slots = asyncio.Semaphore(jobs)

    async def run(work: Callable[[], T], /) -> T:
        async with slots:
            return await run_in_thread(work)

    return run


class ReadTurns:
    """Keeps the reads of many connections, which may all be ready at once, from adding up to a long pause.

    When an iteration of the event loop has used its time, further reads wait in a queue. Each iteration then
    gives the same time to that queue and to new reads.
    """

    __slots__ = ("_order", "_spent_ns", "_waiting", "is_over")

    def __init__(self) -> None:
        self.is_over = False
        self._spent_ns = 0
        self._waiting: Final[list[tuple[int, int, Callable[[], None]]]] = []
        self._order: Final = count()

    @staticmethod
    def of(loop: asyncio.AbstractEventLoop) -> ReadTurns:
        """Return the turns that all connections of an event loop share."""
        return _turns.setdefault(loop, ReadTurns())

    def add(self, took_ns: int) -> None:
        """Count a read that took at least `LONG_READ_NS`."""
        if not self._spent_ns:
            asyncio.get_running_loop().call_soon(self._next_turn)
        self._spent_ns += took_ns
        self.is_over = self._spent_ns >= _TURN_NS

    def defer(self, read: Callable[[], None], priority: int) -> None:
        """Queue a read. The highest priority goes first. Call this only while `is_over`."""
        heappush(self._waiting, (-priority, next(self._order), read))

    def _next_turn(self) -> None:
        self._spent_ns, self.is_over = 1, False  # not 0, so that `add` schedules nothing
        while self._waiting and not self.is_over:
            heappop(self._waiting)[-1]()
        self._spent_ns, self.is_over = 0, False
        if self._waiting:
            self.add(1)


_turns: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, ReadTurns]] = WeakKeyDictionary()
_step_locks: Final[WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock]] = WeakValueDictionary()
