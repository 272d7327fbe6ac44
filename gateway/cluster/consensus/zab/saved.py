"""Zab state recovered from a member's log at startup."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.replicated_log import RecoveredLog
from gateway.cluster.consensus.strategy import NOBODY, Kind, Members, NodeId, Record, Snapshot


class Accepted(msgspec.Struct, frozen=True, array_like=True):
    """The data of a STATE record: the leader of the accepted epoch."""

    leader: NodeId = NOBODY


class Saved:
    """Recovered Zab state. Add every record of the group, oldest first, then pass it to `Zab`."""

    def __init__(self, members: Members, *, memory_bytes_max: int) -> None:
        self.accepted = 0
        self.accepted_leader = NOBODY
        self.log: Final = RecoveredLog(members, memory_bytes_max=memory_bytes_max)

    def add(self, record: Record) -> None:
        """Replay one record. Raise `InvariantError` if it cannot follow the previous ones."""
        if record.kind == Kind.STATE:
            self.accepted = record.term
            self.accepted_leader = msgspec.msgpack.decode(record.data, type=Accepted).leader
        else:
            self.log.add(record)

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot. See `RecoveredLog.apply_snapshot`."""
        self.log.apply_snapshot(snapshot)
