"""Distinguishes a second instance of a member from a member that has lost its state.

Both are rejected in the handshake. It is a duplicate if an accepted instance still reports afterwards. While
that instance reports, no other is accepted even with the complete state, because it would soon be outdated.
"""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.frames import Hello

ACTIVE_NS: Final = 6_000_000_000  # an instance that runs connects or reports several times within this time


class _Rejected(msgspec.Struct):
    run: int  # the ID of its run
    host: str
    at_ns: int  # its last attempt to connect
    original_ns: int | None = None  # the last report of the accepted instance since its first attempt


class Duplicates:
    """The latest rejected instance of each member."""

    def __init__(self) -> None:
        self._rejected: Final[dict[NodeId, _Rejected]] = {}
        self._reports: Final[dict[NodeId, tuple[Hello, int]]] = {}  # each one's connection and time

    def on_rejected(self, node: NodeId, run: int, host: str, now_ns: int) -> None:
        """Record that an instance of a member was rejected for lost state."""
        rejected = self._rejected.get(node)
        if rejected is None or rejected.run != run:
            self._rejected[node] = _Rejected(run, host, now_ns)
        else:
            rejected.at_ns = now_ns

    def on_report(self, hello: Hello, now_ns: int) -> None:
        """Record a condition report from the accepted instance of a member."""
        self._reports[hello.sender] = hello, now_ns
        if (rejected := self._rejected.get(hello.sender)) is not None:
            rejected.original_ns = now_ns

    def on_closed(self, hello: Hello | None) -> None:
        """Record the end of the connection that began with this handshake."""
        if hello and self._reports.get(hello.sender, (None,))[0] is hello:
            del self._reports[hello.sender]

    def has_rival(self, hello: Hello, now_ns: int) -> bool:
        """Return whether another run of the sender is connected and reports."""
        other, at_ns = self._reports.get(hello.sender, (hello, 0))
        return other.runs[-1:] != hello.runs[-1:] and now_ns < at_ns + ACTIVE_NS

    def host_of(self, node: NodeId, now_ns: int) -> str:
        """Return the host of the rejected instance if both are running, otherwise an empty string."""
        rejected = self._rejected.get(node)
        if rejected is None or rejected.original_ns is None:
            return ""
        return rejected.host if now_ns < min(rejected.at_ns, rejected.original_ns) + ACTIVE_NS else ""
