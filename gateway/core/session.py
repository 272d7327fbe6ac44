"""The interface of all protocol state machines without I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, TypeAlias, TypeVar

Address: TypeAlias = tuple[str, int]
EventT = TypeVar("EventT")


class Session(Protocol[EventT]):
    """A sans-I/O protocol state machine: it receives bytes and the time, and returns events and bytes to
    send.

    `receive` raises `RemoteProtocolError` if the peer violated the protocol beyond repair; the link is then
    closed. A session's own methods raise `LocalProtocolError` if the caller violated it.

    An optional method `sent(now_ns)` is called when everything that `to_send` returned has left the machine,
    and returns events. It costs one event loop iteration per message, unless `ignores_sent` is true.
    """

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[EventT]:
        """Process received bytes, and return the resulting events in order."""
        ...

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the bytes to send now. Each item is returned once, and is one datagram over UDP."""
        ...

    if not TYPE_CHECKING:  # subclasses inherit it, but other sessions need not have it

        def sent(self, now_ns: int) -> list[EventT]:  # noqa: ARG002 - for subclasses
            """Called when everything that `to_send` returned has left the machine."""
            return []

    def lost(self, now_ns: int) -> list[EventT]:
        """Called when the connection is lost."""
        ...

    def deadline_ns(self) -> int | None:
        """Return the monotonic time at which `on_deadline` must be called, or None if there
        is no deadline.
        """
        ...

    def on_deadline(self, now_ns: int) -> list[EventT]:
        """Handle the expiry of the time returned by `deadline_ns`, and return the resulting events."""
        ...
