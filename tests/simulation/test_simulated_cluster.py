"""Production members on faulty disks, networks and clocks must give clients a consistent view."""

from __future__ import annotations

from tests.simulation.campaign import run_seed
from tests.support.seeds import seeds


@seeds(1, of=60)
def test_members_agree_despite_faults(seed: int) -> None:
    run_seed(seed)
