"""The job queues of workers on the real machine."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from typing import Final


class ThreadQueue(ThreadPoolExecutor):
    """A `JobQueue` with one thread."""

    def __init__(self, name: str) -> None:
        super().__init__(max_workers=1, thread_name_prefix=name)

    @property
    def waiting(self) -> int:
        """The number of jobs that have not started."""
        return self._work_queue.qsize()

    def close(self) -> None:
        """Cancel the queued jobs, and block until the running one has ended."""
        self.shutdown(wait=True, cancel_futures=True)


class DaemonQueue:
    """A `DetachedQueue` with one daemon thread, which starts with the first job."""

    def __init__(self, name: str) -> None:
        self._name: Final = name
        self._calls: Final[SimpleQueue[Callable[[], None] | None]] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def submit(self, job: Callable[[], None], /) -> None:
        """Queue a job."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._work, name=self._name, daemon=True)
            self._thread.start()
        self._calls.put(job)

    def close(self) -> None:
        """Let the thread end after the queued jobs, without waiting for it."""
        self._calls.put(None)

    def _work(self) -> None:
        while (call := self._calls.get()) is not None:
            call()
