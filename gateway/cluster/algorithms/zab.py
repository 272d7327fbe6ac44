"""Adapts Zab to the `Algorithm` interface."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.algorithm import LogReplay
from gateway.cluster.consensus.strategy import Members, NodeId, Record
from gateway.cluster.consensus.zab import messages
from gateway.cluster.consensus.zab.saved import Saved
from gateway.cluster.consensus.zab.settings import Settings
from gateway.cluster.consensus.zab.zab import Zab


class ZabAlgorithm:
    """The `Algorithm` implementation for Zab."""

    name = "zab"

    def __init__(self, settings: Settings) -> None:
        self.settings: Final = settings
        self.keys: Final = None
        self.encode: Final = msgspec.msgpack.Encoder().encode
        self.decode: Final = msgspec.msgpack.Decoder(messages.Message).decode

    def fold(self, members: Members) -> Saved:
        """Return the initial state into which the log is replayed."""
        return Saved(members, memory_bytes_max=self.settings.memory_bytes)

    def start(self, node: NodeId, fold: LogReplay, *, seed: int, now_ns: int) -> Zab:
        """Create the Zab strategy from the replayed state."""
        assert isinstance(fold, Saved)
        return Zab(node, fold, self.settings, seed=seed, now_ns=now_ns)

    def quarantine(self, promise: Record | None) -> Record | None:  # noqa: ARG002 - it does not help
        """Return None: every entry that a follower acknowledged is a promise too."""
        return None
