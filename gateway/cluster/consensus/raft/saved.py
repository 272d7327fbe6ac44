"""What a Raft member finds in its log when it starts."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.replicated_log import RecoveredLog
from gateway.cluster.consensus.strategy import NOBODY, Kind, Members, NodeId, Record, Snapshot


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """The data of a STATE record; its term stands in the record."""

    voted_for: NodeId = NOBODY
    is_quarantined: bool = False  # a part of the log was lost: no votes until it is complete again
    losses: int = 0  # how often that happened


_PROMISE: Final = msgspec.msgpack.Decoder(Promise)


class Saved:
    """Feed it every record of the group, oldest first; then give it to `Raft`."""

    def __init__(self, members: Members, *, memory_bytes_max: int) -> None:
        """`members`: of a new cluster, those it begins with."""
        self.term = 0
        self.promise = Promise()
        self.log: Final = RecoveredLog(members, memory_bytes_max=memory_bytes_max)

    def add(self, record: Record) -> None:
        """One more. Raises `InvariantError` for one that cannot follow."""
        if record.kind == Kind.STATE:
            self.term = record.term
            self.promise = _PROMISE.decode(record.data)
        else:
            self.log.add(record)

    def settle(self, snapshot: Snapshot) -> None:
        """The newest durable snapshot; see `RecoveredLog.settle`."""
        self.log.settle(snapshot)
