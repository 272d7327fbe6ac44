"""The shape of an algorithm that a group can decide by. Each is in `gateway.cluster.algorithms`."""

from __future__ import annotations

from typing import Any, Protocol

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import Members, NodeId, Record, Snapshot, Strategy


class Fold(Protocol):
    """What a member finds of a group when it starts."""

    def add(self, record: Record) -> None:
        """One record of the log, oldest first."""
        ...

    def settle(self, snapshot: Snapshot) -> None:
        """The newest durable snapshot, after the last record."""
        ...


class Algorithm(Protocol):
    """How to begin, and what travels."""

    name: str

    @property
    def keys(self) -> Keys | None:
        """Of this member, where members do not trust each other."""
        ...

    def fold(self, members: Members) -> Fold:
        """For a member that starts; `members`: those that the group began with."""
        ...

    def start(self, node: NodeId, fold: Fold, *, seed: int, now_ns: int) -> Strategy:
        """Take part again."""
        ...

    def quarantine(self, promise: Record | None) -> Record | None:
        """What a member that lost a part of its log starts with: it must not vote until the log is whole.

        `promise`: its newest `Kind.STATE`, None where that is lost too. None where it cannot take part any
        more.
        """
        ...

    def encode(self, message: Any, /) -> bytes:
        """A message as it travels."""
        ...

    def decode(self, data: bytes, /) -> Any:
        """The other way. Raises one of `DECODE_ERRORS`."""
        ...
