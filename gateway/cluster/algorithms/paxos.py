"""Adapts Multi-Paxos to the `Algorithm` interface."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.algorithm import LogReplay
from gateway.cluster.consensus.paxos import messages
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import Saved
from gateway.cluster.consensus.strategy import Members, NodeId, Record


class PaxosAlgorithm:
    """The `Algorithm` implementation for Multi-Paxos."""

    name = "paxos"

    def __init__(self, settings: Settings) -> None:
        self.settings: Final = settings
        self.keys: Final = None
        self.encode: Final = msgspec.msgpack.Encoder().encode
        self.decode: Final = msgspec.msgpack.Decoder(messages.Message).decode

    def fold(self, members: Members) -> Saved:
        """Return the initial state into which the log is replayed."""
        return Saved(members, window=self.settings.window)

    def start(self, node: NodeId, fold: LogReplay, *, seed: int, now_ns: int) -> MultiPaxos:
        """Create the Multi-Paxos strategy from the replayed state."""
        assert isinstance(fold, Saved)
        return MultiPaxos(node, fold, self.settings, seed=seed, now_ns=now_ns)

    def quarantine(self, promise: Record | None) -> Record | None:  # noqa: ARG002 - it does not help
        """Return None: every accepted entry is a promise too, and no other member knows all of them."""
        return None
