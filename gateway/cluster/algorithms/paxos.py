"""Multi-Paxos, as a group decides by it."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.algorithm import Fold
from gateway.cluster.consensus.paxos import messages
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import Saved
from gateway.cluster.consensus.strategy import Members, NodeId, Record


class PaxosAlgorithm:
    """Multi-Paxos with these settings."""

    name = "paxos"

    def __init__(self, settings: Settings) -> None:
        self.settings: Final = settings
        self.keys: Final = None
        self.encode: Final = msgspec.msgpack.Encoder().encode
        self.decode: Final = msgspec.msgpack.Decoder(messages.Message).decode

    def fold(self, members: Members) -> Saved:
        """As `Algorithm.fold`."""
        return Saved(members, window=self.settings.window)

    def start(self, node: NodeId, fold: Fold, *, seed: int, now_ns: int) -> MultiPaxos:
        """As `Algorithm.start`."""
        assert isinstance(fold, Saved)
        return MultiPaxos(node, fold, self.settings, seed=seed, now_ns=now_ns)

    def quarantine(self, promise: Record | None) -> Record | None:  # noqa: ARG002 - it does not help
        """None: what an acceptor accepted is a promise too, and nobody else knows all of it."""
        return None
