"""Consensus algorithms with short timeouts and small limits, so that simulations reach every limit."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.algorithms.zab import ZabAlgorithm
from gateway.cluster.consensus.paxos.settings import Settings as PaxosSettings
from gateway.cluster.consensus.zab.settings import Settings as ZabSettings
from tests.cluster.consensus.invariants import Invariants, RaftInvariants
from tests.cluster.consensus.paxos_invariants import WINDOW, PaxosInvariants
from tests.cluster.consensus.pbft.pbft_invariants import PbftInvariants
from tests.cluster.consensus.zab_invariants import COUNTER_MAX, ZabInvariants

_MS: Final = 1_000_000

LAWS: dict[str, Callable[[str], Invariants]] = {
    "raft": RaftInvariants,
    "paxos": PaxosInvariants,
    "pbft": PbftInvariants,
    "zab": ZabInvariants,
}
"""Invariant checkers by algorithm name."""


def paxos(**settings: Any) -> Algorithm:
    fast = {"heartbeat_ns": 50 * _MS, "election_ns": 300 * _MS, "message_bytes": 600, "window": WINDOW}
    return PaxosAlgorithm(PaxosSettings(**(fast | settings)))


def zab(**settings: Any) -> Algorithm:
    fast = {"heartbeat_ns": 50 * _MS, "election_ns": 300 * _MS, "settle_ns": 60 * _MS, "message_bytes": 600,
            "in_flight_max": 4, "memory_bytes": 3000, "counter_max": COUNTER_MAX}  # fmt: skip
    return ZabAlgorithm(ZabSettings(**(fast | settings)))
