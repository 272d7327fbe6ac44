"""A simulated day with every outage once in two hours. For months, run `script/torture --soak MONTHS`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.torture.soak import WARM_UP, Sample, Soak, growth

pytestmark = pytest.mark.simulation


@pytest.mark.integration
def test_six_cycles_of_outages_cause_no_leak_or_loss(tmp_path: Path) -> None:
    soaked = Soak(tmp_path, seed=3, cycle_hours=0.5, scan="30s").run(cycles=6)
    assert not soaked.faults, "\n".join(soaked.faults)
    assert len(soaked.outages) == 8
    assert min(soaked.outages.values()) == 6
    assert soaked.values > 375


@pytest.mark.long
def test_day_of_outages_causes_no_leak_or_loss(tmp_path: Path) -> None:
    soaked = Soak(tmp_path, seed=3, cycle_hours=2, scan="30s").run(cycles=12)
    print(soaked.line())
    assert not soaked.faults, "\n".join(soaked.faults)
    assert len(soaked.outages) == 8
    assert min(soaked.outages.values()) == 12
    assert soaked.values > 3_000


def test_growth_is_detected() -> None:
    flat = [Sample(hour, {"tasks": 9 + hour % 2, "objects": 50_000 + 100 * (hour % 3)}) for hour in range(12)]
    assert growth(flat) == []
    leaking = [Sample(hour, {"tasks": 9 + hour // 2, "objects": 50_000 + 400 * hour}) for hour in range(12)]
    assert [leak.split()[0] for leak in growth(leaking)] == ["tasks", "objects"]
    assert "too few" in growth(flat[: WARM_UP + 2])[0]
