"""Raft state recovered from a member's log at startup."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.replicated_log import RecoveredLog
from gateway.cluster.consensus.strategy import NOBODY, Kind, Members, NodeId, Record, Snapshot


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """The data of a STATE record. The term is stored in the record itself."""

    voted_for: NodeId = NOBODY
    # part of the log was lost; the member does not vote until it is complete again
    is_quarantined: bool = False
    losses: int = 0  # number of times part of the log was lost


_PROMISE: Final = msgspec.msgpack.Decoder(Promise)


class Saved:
    """Recovered Raft state. Add every record of the group, oldest first, then pass it to `Raft`."""

    def __init__(self, members: Members, *, memory_bytes_max: int) -> None:
        """Initialise an empty state. `members` is the initial membership of a new cluster."""
        self.term = 0
        self.promise = Promise()
        self.log: Final = RecoveredLog(members, memory_bytes_max=memory_bytes_max)

    def add(self, record: Record) -> None:
        """Replay one record. Raise `InvariantError` if it cannot follow the previous ones."""
        if record.kind == Kind.STATE:
            self.term = record.term
            self.promise = _PROMISE.decode(record.data)
        else:
            self.log.add(record)

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot. See `RecoveredLog.apply_snapshot`."""
        self.log.apply_snapshot(snapshot)
