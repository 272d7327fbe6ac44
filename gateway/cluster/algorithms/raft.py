"""Adapts Raft to the `Algorithm` interface."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.algorithm import LogReplay
from gateway.cluster.consensus.raft import messages
from gateway.cluster.consensus.raft.raft import Raft
from gateway.cluster.consensus.raft.saved import Promise, Saved
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import Kind, Members, NodeId, Record


class RaftAlgorithm:
    """The `Algorithm` implementation for Raft."""

    name = "raft"

    def __init__(self, settings: Settings) -> None:
        self.settings: Final = settings
        self.keys: Final = None
        self.encode: Final = msgspec.msgpack.Encoder().encode
        self.decode: Final = msgspec.msgpack.Decoder(messages.Message).decode

    def fold(self, members: Members) -> Saved:
        """Return the initial state into which the log is replayed."""
        return Saved(members, memory_bytes_max=self.settings.memory_bytes)

    def start(self, node: NodeId, fold: LogReplay, *, seed: int, now_ns: int) -> Raft:
        """Create the Raft strategy from the replayed state."""
        assert isinstance(fold, Saved)
        return Raft(node, fold, self.settings, seed=seed, now_ns=now_ns)

    def quarantine(self, promise: Record | None) -> Record | None:
        """Return the promise marked as quarantined, or None if it is lost, because the member could then vote
        twice.
        """
        if promise is None:
            return None
        before = msgspec.msgpack.decode(promise.data, type=Promise)
        data = Promise(before.voted_for, is_quarantined=True, losses=before.losses + 1)
        return Record(Kind.STATE, 0, promise.term, msgspec.msgpack.encode(data))
