"""Tracks the open connections of one endpoint, so that it can stop while the process keeps running."""

from __future__ import annotations

import threading
from typing import Final, Protocol


class Connection(Protocol):
    """A connection to a peer."""

    def interrupt(self) -> None:
        """Disconnect without blocking, so that the threads that use the connection end."""
        ...


class Connections:
    """The connections of one endpoint. All methods are thread-safe."""

    def __init__(self) -> None:
        self.is_closed = False
        self._open: Final[set[Connection]] = set()
        self._changed: Final = threading.Condition()

    def add(self, connection: Connection) -> None:
        """Track a connection. After `close`, it is interrupted at once."""
        with self._changed:
            self._open.add(connection)
            if self.is_closed:
                connection.interrupt()

    def discard(self, connection: Connection) -> None:
        """Stop tracking a connection. Call this before its socket is closed."""
        with self._changed:
            self._open.discard(connection)
            self._changed.notify_all()

    def close(self) -> None:
        """Interrupt all present and future connections."""
        with self._changed:
            self.is_closed = True
            for connection in self._open:
                connection.interrupt()

    def wait_until_ended(self, timeout_s: float) -> bool:
        """Block until no connection is left, and return False on a timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._open, timeout_s)
