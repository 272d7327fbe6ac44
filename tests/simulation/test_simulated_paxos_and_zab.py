"""The Raft simulation, run with Paxos and Zab."""

from __future__ import annotations

import pytest

from tests.simulation.campaign import run_seed
from tests.support.seeds import seeds


@seeds(1, of=60)
@pytest.mark.parametrize("algorithm", ["paxos", "zab"])
def test_paxos_and_zab_members_agree_despite_faults(algorithm: str, seed: int) -> None:
    run_seed(seed, algorithm=algorithm)
