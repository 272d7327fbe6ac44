"""Members as they ship, on disks, networks and clocks that fail; clients that must never see two truths."""

from __future__ import annotations

from tests.seeds import seeds
from tests.simulation.campaign import run_seed


@seeds(3, of=60)
def test_members_agree_whatever_fails(seed: int) -> None:
    run_seed(seed)
