"""The interface through which an uplink repeats what a listener has missed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry


class ListenerQueue(Protocol):
    """The backlogs of the programs behind a broker that announce their sessions, but confirm nothing."""

    def attach(self, wake: Callable[[], None], silence_ns: int) -> None:
        """Register a new uplink. A listener that fails is reported as offline within `silence_ns`."""
        ...

    def online(self) -> None:
        """Start a connection. Each listener counts as absent until it is announced."""
        ...

    def offline(self) -> None:
        """End the connection."""
        ...

    def announce(self, listener: str, session: int | None, *, is_stored: bool = False) -> None:
        """Record the number of a listener's session, or None if it is offline.

        `is_stored` means that the broker had kept this message, perhaps across a power cut of both.
        """
        ...

    def repeat(self) -> None:
        """Send again what the listeners are not known to have, because one has reported a gap."""
        ...

    def session_of(self, listener: str) -> int | None:
        """Return the session that was announced on this connection, or None if the listener is absent."""
        ...

    def take(self) -> DeliveryEntry | None:
        """Return the next record that a present listener has missed, or None."""
        ...
