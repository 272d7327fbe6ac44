"""Runs a journal's long file operations in the background, one at a time for each lane."""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable
from typing import TypeVar

from gateway.aio.environment import RunningThread, current_environment
from gateway.disk.writer import Notify

T = TypeVar("T")


class WriteMode(enum.Enum):
    """The thread on which file I/O runs."""

    THREAD = "thread"  # one thread per lane, and another for each running job
    CALLER = "caller"  # the caller of `commit`; for tests and virtual time


class Jobs:
    """Runs background jobs. Call `submit`, `step` and `close` only on the owner's thread."""

    def __init__(self, writing: WriteMode, notify: Notify) -> None:
        self._writing = writing
        self._notify = notify
        self._waiting: deque[Callable[[], None]] = deque()
        self._threads: list[RunningThread] = []
        self._environment = current_environment()
        self._is_closing = False

    @property
    def has_threads(self) -> bool:
        """Whether jobs run in the background, and not within `step`."""
        return self._writing is WriteMode.THREAD

    def is_closing(self) -> bool:
        """Return whether jobs that can be repeated later should stop now. Thread-safe."""
        return self._is_closing

    def submit(
        self, work: Callable[[], T], *, done: Callable[[T], None], failed: Callable[[Exception], None]
    ) -> None:
        """Run `work`, then call exactly one of the callbacks on the owner's thread."""

        def run() -> None:
            try:
                result = work()
            except Exception as error:  # noqa: BLE001 - every error is passed to the owner
                reason = error
                self._notify(lambda: failed(reason))
            else:
                self._notify(lambda: done(result))

        if self._writing is WriteMode.CALLER:
            self._waiting.append(run)
            return
        self._threads = [thread for thread in self._threads if thread.is_alive()]
        self._threads.append(self._environment.start_thread("journal-job", run))

    def step(self) -> None:
        """Run the queued jobs. Only `WriteMode.CALLER` queues any."""
        for _ in range(len(self._waiting)):
            self._waiting.popleft()()

    def close(self) -> None:
        """Signal running jobs through `is_closing`, and wait for them to finish."""
        self._is_closing = True
        self.step()
        for thread in self._threads:
            thread.join()
