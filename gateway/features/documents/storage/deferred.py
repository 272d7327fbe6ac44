"""Buffers callbacks for the owner's thread until that thread is ready to run them."""

from __future__ import annotations

import threading
from collections.abc import Callable

from gateway.disk.writer import Notify


class DeferredNotify:
    """A `Notify` that buffers calls until `release`, for an object that is opened on one thread and used on
    another.
    """

    def __init__(self, notify: Notify) -> None:
        self._notify = notify
        self._waiting: list[Callable[[], None]] | None = []
        self._lock = threading.Lock()

    def __call__(self, call: Callable[[], None]) -> None:
        """Schedule `call`, or buffer it if `release` has not been called yet. Thread-safe."""
        with self._lock:
            if self._waiting is not None:
                self._waiting.append(call)
                return
        self._notify(call)

    def release(self) -> None:
        """Schedule the buffered calls and stop buffering."""
        with self._lock:
            calls, self._waiting = self._waiting or [], None
        for call in calls:
            self._notify(call)
