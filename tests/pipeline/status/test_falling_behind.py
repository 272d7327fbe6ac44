"""A component that progresses more slowly than its work arrives is degraded."""

from __future__ import annotations

import pytest

from gateway.core.health.components import ComponentState as State
from tests.pipeline.status.status_rig import S, ScriptedPart, uplink


def work(plant: ScriptedPart, seconds: int, *, pending: int, age_s: int) -> dict[str, str]:
    """Complete some work every 10 s, while the backlog and its age change by these steps."""
    for _ in range(seconds // 10):
        facts = plant.facts["cloud"]
        plant.now_ns += 10 * S
        plant.change(
            "cloud",
            progress=facts.progress + 1,
            pending=facts.pending + pending,
            pending_age_ns=facts.pending_age_ns + age_s * S,
        )
    return plant.after(0)


def test_a_growing_backlog_is_degraded_from_two_minutes_until_it_shrinks() -> None:
    plant = ScriptedPart(uplink(progress=0, unit="batches"))
    assert work(plant, 120, pending=20, age_s=10) == {}
    assert work(plant, 10, pending=20, age_s=10) == {"uplink/cloud": "degraded"}
    assert "falling behind" in plant.last.warnings[0]
    assert work(plant, 120, pending=-1, age_s=10) == {}


def test_a_shrinking_backlog_after_a_burst_is_healthy() -> None:
    plant = ScriptedPart(uplink(progress=0, pending=10_000))
    assert work(plant, 600, pending=-10, age_s=10) == {}


def test_growth_during_an_outage_does_not_count_afterwards() -> None:
    plant = ScriptedPart(uplink(progress=0, state=State.DOWN))
    work(plant, 600, pending=20, age_s=10)
    plant.change("cloud", state=State.OK)
    assert work(plant, 10, pending=-10, age_s=-5) == {}


def test_a_slight_overload_is_reported_when_values_are_half_a_minute_late() -> None:
    plant = ScriptedPart(uplink(progress=0))
    assert work(plant, 140, pending=20, age_s=2) == {}
    assert work(plant, 10, pending=20, age_s=2) == {"uplink/cloud": "degraded"}


@pytest.mark.parametrize("delay_s", [0, 10, 20, 30])
def test_a_burst_or_a_released_backlog_during_a_drain_is_healthy(delay_s: int) -> None:
    plant = ScriptedPart(uplink(progress=0, pending=10_000, pending_age_ns=600 * S))
    work(plant, 120 + delay_s, pending=-10, age_s=10)
    for change in [5_000] * 4 + [-10] * 20:
        assert work(plant, 10, pending=change, age_s=10) == {}


def test_a_backlog_at_its_size_limit_stays_degraded() -> None:
    plant = ScriptedPart(uplink(progress=0))
    work(plant, 130, pending=20, age_s=10)
    for change in [-1, 0, 1] * 4:
        assert work(plant, 40, pending=change, age_s=0) == {"uplink/cloud": "degraded"}


def test_brief_reconnections_do_not_hide_the_growth() -> None:
    plant = ScriptedPart(uplink(progress=0))
    for _ in range(3):
        plant.change("cloud", state=State.STARTING)
        work(plant, 10, pending=20, age_s=10)
        plant.change("cloud", state=State.OK)
        result = work(plant, 40, pending=20, age_s=10)
    assert result == {"uplink/cloud": "degraded"}
