"""The interface of a consensus algorithm. The implementations are in `gateway.cluster.algorithms`."""

from __future__ import annotations

from typing import Any, Protocol

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import Members, NodeId, Record, Snapshot, Strategy


class LogReplay(Protocol):
    """Rebuilds a group's state from the log and the snapshot when a member starts."""

    def add(self, record: Record) -> None:
        """Apply one log record. Records are added oldest first."""
        ...

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot. Called after the last record."""
        ...


class Algorithm(Protocol):
    """A consensus algorithm: how to start it and how to encode its messages."""

    name: str

    @property
    def keys(self) -> Keys | None:
        """This member's keys, or None if the members trust each other."""
        ...

    def fold(self, members: Members) -> LogReplay:
        """Return a `LogReplay` for a starting member. `members` is the group's initial membership."""
        ...

    def start(self, node: NodeId, fold: LogReplay, *, seed: int, now_ns: int) -> Strategy:
        """Create the strategy that resumes from the state in `fold`."""
        ...

    def quarantine(self, promise: Record | None) -> Record | None:
        """Return the initial state record for a member that lost part of its log.

        Such a member must not vote until its log is complete. `promise` is its newest `Kind.STATE` record, or
        None if that is lost too. Returns None if the member can no longer participate.
        """
        ...

    def encode(self, message: Any, /) -> bytes:
        """Encode a message for transmission."""
        ...

    def decode(self, data: bytes, /) -> Any:
        """Decode a message. Raises one of `DECODE_ERRORS`."""
        ...
