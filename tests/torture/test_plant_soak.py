"""Nine hours of the whole plant in virtual time; a week is `script/torture --plant 7`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.torture.plant_soak import PlantSoak

pytestmark = [pytest.mark.simulation, pytest.mark.long, pytest.mark.timeout(1200)]


# pynetdicom, the simulated scanner, leaves its socket open where the gateway is not there.
@pytest.mark.filterwarnings(
    "ignore:Exception ignored in. <socket.socket:pytest.PytestUnraisableExceptionWarning"
)
def test_outages_of_everything_lose_nothing(tmp_path: Path) -> None:
    """It is too short to judge growth: history and caches still fill."""
    soak = PlantSoak(tmp_path, seed=2, cycle_hours=3)
    soaked = soak.run(cycles=3, say=print)
    assert not soaked.faults, "\n".join(soaked.faults)
    assert len(soaked.outages) == 7
    assert soaked.values > 2000
    assert soak.checker.items.right > 150
    assert soak.checker.bridged.right > 30
