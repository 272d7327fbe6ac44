"""Production members on faulty disks, networks and clocks must give clients a consistent view."""

from __future__ import annotations

from tests.seeds import seeds
from tests.simulation.campaign import run_seed


@seeds(1, of=60)
def test_members_agree_despite_faults(seed: int) -> None:
    run_seed(seed)
