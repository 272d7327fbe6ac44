"""The same worlds as for Raft, with members that agree by another algorithm."""

from __future__ import annotations

import pytest

from tests.seeds import seeds
from tests.simulation.campaign import run_seed


@seeds(2, of=60)
@pytest.mark.parametrize("algorithm", ["paxos", "zab"])
def test_they_agree_whatever_fails(algorithm: str, seed: int) -> None:
    run_seed(seed, algorithm=algorithm)
