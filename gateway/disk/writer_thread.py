"""The thread of a log's writer. It only waits: the writer decides for what, and for how long."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from typing import Final, TypeAlias

Waits: TypeAlias = Iterator[float | None]
"""A routine that yields None to wait for `wake`, or the most seconds to wait for `hurry`."""


class WriterThread:
    """Runs one routine. The owner's thread calls `start`, `wake`, `hurry` and `join`."""

    def __init__(self) -> None:
        # Held while there is no wake-up; the owner releases it. An `Event` would cost a dozen calls on each
        # side for every write.
        self._idle_lock: Final = threading.Lock()
        self._idle_lock.acquire()
        self._urgent: Final = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def is_woken(self) -> bool:
        """Whether a wake-up is pending."""
        return not self._idle_lock.locked()

    def monotonic_ns(self) -> int:
        """Return the time of the clock that measures the waits."""
        return time.monotonic_ns()

    def start(self, name: str, routine: Waits) -> None:
        """Run `routine` until it ends."""
        self._thread = threading.Thread(target=self._run, args=(routine,), name=name, daemon=True)
        self._thread.start()

    def wake(self) -> None:
        """End the current or next wait that has no timeout."""
        if self._idle_lock.locked():
            self._idle_lock.release()

    def hurry(self) -> None:
        """End every wait that has a timeout, until `clear_hurry` is called."""
        self._urgent.set()

    def clear_wake(self) -> None:
        """Discard a pending wake-up."""
        self._idle_lock.acquire(blocking=False)

    def clear_hurry(self) -> None:
        """Make waits with a timeout last again."""
        if self._urgent.is_set():
            self._urgent.clear()

    def join(self) -> None:
        """Block until the routine has ended."""
        if self._thread is not None:
            self._thread.join()

    def _run(self, routine: Waits) -> None:
        for timeout_s in routine:
            if timeout_s is None:
                self._idle_lock.acquire()
            else:
                self._urgent.wait(timeout_s)
