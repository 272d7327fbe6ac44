"""Calls for the owner's thread that wait until there is an owner."""

from __future__ import annotations

import threading
from collections.abc import Callable

from gateway.disk.writer import Notify


class DeferredNotify:
    """A `Notify` for what is opened on another thread than it is used on."""

    def __init__(self, notify: Notify) -> None:
        self._notify = notify
        self._waiting: list[Callable[[], None]] | None = []
        self._lock = threading.Lock()

    def __call__(self, call: Callable[[], None]) -> None:
        """From any thread."""
        with self._lock:
            if self._waiting is not None:
                self._waiting.append(call)
                return
        self._notify(call)

    def begin(self) -> None:
        """It is open: whatever waits is called soon, and the rest as it comes."""
        with self._lock:
            calls, self._waiting = self._waiting or [], None
        for call in calls:
            self._notify(call)
