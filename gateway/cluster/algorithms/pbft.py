"""Adapts PBFT to the `Algorithm` interface."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.cluster.algorithm import LogReplay
from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.pbft.messages import Sealed
from gateway.cluster.consensus.pbft.pbft import Pbft
from gateway.cluster.consensus.pbft.saved import Saved
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.strategy import Members, NodeId, Record


class PbftAlgorithm:
    """The `Algorithm` implementation for PBFT, for one member of one group."""

    name = "pbft"

    def __init__(self, settings: Settings, keys: Keys, *, wall_ms: Callable[[], int]) -> None:
        """`wall_ms` returns this member's wall-clock time."""
        self.settings: Final = settings
        self.keys: Final = keys
        self._wall_ms: Final = wall_ms
        self.encode: Final = msgspec.msgpack.Encoder().encode
        self.decode: Final = msgspec.msgpack.Decoder(Sealed).decode

    def fold(self, members: Members) -> Saved:
        """Return the initial state into which the log is replayed."""
        return Saved(members, window=self.settings.window)

    def start(self, node: NodeId, fold: LogReplay, *, seed: int, now_ns: int) -> Pbft:  # noqa: ARG002 - not random
        """Create the PBFT strategy from the replayed state."""
        assert isinstance(fold, Saved)
        return Pbft(node, fold, self.settings, self.keys, wall_ms=self._wall_ms, now_ns=now_ns)

    def quarantine(self, promise: Record | None) -> Record | None:  # noqa: ARG002 - it does not help
        """Return None: every prepared entry is a promise too, so the member counts as faulty."""
        return None
