"""The interface of all protocol state machines without I/O."""

from __future__ import annotations

from typing import Protocol, TypeAlias, TypeVar

Address: TypeAlias = tuple[str, int]
EventT = TypeVar("EventT")


class Session(Protocol[EventT]):
    """Bytes and time in, events and bytes out; no I/O, no clock of its own.

    `receive` raises `RemoteProtocolError` if the peer violated the protocol beyond repair; the link is then
    closed. A session's own methods raise `LocalProtocolError` if the caller violated it.

    With `ignores_sent = True`, `sent` is never called. This saves a turn of the event loop for each message.
    """

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[EventT]:
        """Take received bytes, and return their events in order."""
        ...

    def to_send(self, now_ns: int) -> list[bytes]:
        """Bytes to send now. Each item is returned once, and is one datagram over UDP."""
        ...

    def sent(self, now_ns: int) -> list[EventT]:
        """Called when everything that `to_send` returned has left the machine."""
        ...

    def lost(self, now_ns: int) -> list[EventT]:
        """Called when the connection is lost."""
        ...

    def deadline_ns(self) -> int | None:
        """Monotonic time at which `on_deadline` must be called; None for never."""
        ...

    def on_deadline(self, now_ns: int) -> list[EventT]:
        """Handle the expiry of the time returned by `deadline_ns`, and return the resulting events."""
        ...
