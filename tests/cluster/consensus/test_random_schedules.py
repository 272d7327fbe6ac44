"""In any order of events, no promise is broken and no committed entry changes."""

from __future__ import annotations

import pytest

from gateway.cluster.consensus.pbft import clients
from tests.cluster.consensus.pbft.liar_schedule import LiarSchedule
from tests.cluster.consensus.random_schedule import ALGORITHMS, RandomSchedule
from tests.cluster.consensus.steps import REMEMBERED, SEEDS, STEPS
from tests.support.seeds import seeds


@seeds(2, of=SEEDS)
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_invariants_hold_in_any_order_of_events(algorithm: str, seed: int) -> None:
    RandomSchedule(seed, algorithm, members=3 if seed % 3 else 5).run(STEPS)


@seeds(2, of=60)
def test_invariants_hold_with_one_byzantine_member(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients, "TIMESTAMPS_KEPT", REMEMBERED)
    LiarSchedule(seed).run(1000)
