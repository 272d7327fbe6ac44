"""An environment whose threads take turns in the event loop, so that they follow virtual time.

A job runs as one step after a delay: in order within a thread, and in any order between threads.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Final

from gateway.aio.environment import Environment, RunningThread
from gateway.core.clock import Clock
from gateway.disk.filesystem import FileSystem
from gateway.disk.writer_thread import Waits, WriterThread

_JOIN_STEPS_MAX: Final = 10


class LoopEnvironment(Environment):
    """The real network, with seeded random numbers and without threads."""

    def __init__(
        self, *, seed: int | str = 0, clock: Clock | None = None, filesystem: FileSystem | None = None
    ) -> None:
        super().__init__(clock=clock, filesystem=filesystem)
        self.chance: Final = random.Random(seed)
        self.busy: Final[dict[LoopThread, None]] = {}  # the threads that have a step scheduled

    def delay_s(self, thread: LoopThread) -> float:
        """Return how long the next step of a thread takes."""
        return 0

    def is_hung(self, thread: LoopThread) -> bool:
        """Return whether the step that is due is put off for another second."""
        return False

    def random(self) -> random.Random:
        return random.Random(self.chance.getrandbits(64))

    def random_bytes(self, size: int) -> bytes:
        return self.chance.randbytes(size)

    def is_in_memory(self, directory: Path) -> bool:
        return False  # wherever the files of the test are

    def trim_heap(self) -> None:
        """Do nothing: the heap is that of the test."""

    def busy_ns(self) -> int:
        return 0

    def job_queue(self, name: str) -> LoopQueue:
        return LoopQueue(name, self)

    def detached_queue(self, name: str) -> DetachedLoopQueue:
        return DetachedLoopQueue(name, self)

    def start_thread(self, name: str, work: Callable[[], None]) -> RunningThread:
        thread = LoopQueue(name, self)
        thread.submit(work)
        return thread

    def writer_thread(self) -> LoopWriterThread:
        return LoopWriterThread(self)


class SocketEnvironment(LoopEnvironment):
    """For peers on real sockets. A blocking call gets a real thread, because its peer runs in the loop."""

    def start_thread(self, name: str, work: Callable[[], None]) -> RunningThread:
        kind = LoopEnvironment if name == "journal-job" else Environment
        return kind.start_thread(self, name, work)


class LoopThread:
    """Schedules the next step of a thread."""

    def __init__(self, name: str, environment: LoopEnvironment) -> None:
        self.name = name
        self._environment: Final = environment
        self._next: asyncio.Handle | None = None

    def step(self) -> None:
        """Do the next piece of work now."""
        raise NotImplementedError

    def _schedule(self) -> None:
        if self._next is None:
            loop, delay_s = asyncio.get_running_loop(), self._environment.delay_s(self)
            self._next = loop.call_later(delay_s, self._on_due) if delay_s else loop.call_soon(self._on_due)
            self._environment.busy[self] = None

    def _on_due(self) -> None:
        if self._environment.is_hung(self):
            self._next = asyncio.get_running_loop().call_later(1, self._on_due)
        else:
            self.step()

    def _unschedule(self) -> None:
        if self._next is not None:
            self._next.cancel()
            self._next = None
            del self._environment.busy[self]


class LoopQueue(LoopThread):
    """A `JobQueue`, and with one job a `RunningThread`."""

    def __init__(self, name: str, environment: LoopEnvironment) -> None:
        super().__init__(name, environment)
        self._jobs: Final[deque[tuple[Callable[[], None], Future[None]]]] = deque()
        self._is_closed = False

    @property
    def waiting(self) -> int:
        return max(0, len(self._jobs) - 1)

    def submit(self, job: Callable[[], None]) -> Future[None]:
        if self._is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")
        future: Future[None] = Future()
        self._jobs.append((job, future))
        if len(self._jobs) == 1:
            self._start_next()
        return future

    def _start_next(self) -> None:
        """Start the oldest job. As in a thread, it cannot be cancelled from now on."""
        while self._jobs and not self._jobs[0][1].set_running_or_notify_cancel():
            self._jobs.popleft()
        if self._jobs:
            self._schedule()

    def step(self) -> None:
        self._unschedule()
        job, future = self._jobs[0]
        try:
            job()
        finally:
            self._jobs.popleft()
            self._start_next()
            future.set_result(None)

    def is_alive(self) -> bool:
        return bool(self._jobs)

    def join(self) -> None:
        while self._jobs:
            self.step()

    def close(self) -> None:
        self._is_closed = True
        for _, future in self._jobs:
            future.cancel()
        self.join()


class DetachedLoopQueue(LoopQueue):
    def close(self) -> None:
        """Let the queued jobs run."""


class LoopWriterThread(LoopThread, WriterThread):
    """Runs the routine of the shipped log writer, with timers for its waits."""

    def __init__(self, environment: LoopEnvironment) -> None:
        LoopThread.__init__(self, "", environment)
        WriterThread.__init__(self)
        self._routine: Waits | None = None
        self._is_asleep = False
        self._timeout: asyncio.TimerHandle | None = None
        self._loop: Final = asyncio.get_running_loop()

    def monotonic_ns(self) -> int:
        return round(self._loop.time() * 1e9)

    def start(self, name: str, routine: Waits) -> None:
        self.name, self._routine = name, routine
        self.step()

    def wake(self) -> None:
        super().wake()
        self._resume_if_due()

    def hurry(self) -> None:
        super().hurry()
        self._resume_if_due()

    def step(self) -> None:
        self._unschedule()
        assert self._routine is not None
        try:
            timeout_s = next(self._routine)
        except StopIteration:
            self._routine = None
            return
        except BaseException:
            self._routine = None
            raise
        if timeout_s is None:
            self._is_asleep = True
        else:
            self._timeout = self._loop.call_later(timeout_s, self._end_wait)
        self._resume_if_due()

    def _resume_if_due(self) -> None:
        if self._is_asleep and self.is_woken:
            self.clear_wake()
            self._end_wait()
        elif self._timeout is not None and self._urgent.is_set():
            self._end_wait()

    def _end_wait(self) -> None:
        if self._timeout is not None:
            self._timeout.cancel()
        self._is_asleep, self._timeout = False, None
        self._schedule()

    def join(self) -> None:
        for _ in range(_JOIN_STEPS_MAX):
            if self._routine is None:
                return
            assert not self._is_asleep, f"{self.name} is joined, but nothing wakes it"
            self._end_wait()
            self.step()
        raise AssertionError(f"{self.name} is joined, but does not end")
