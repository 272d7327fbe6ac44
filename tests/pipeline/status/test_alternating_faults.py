"""A component that alternates between failing states has a system alarm."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.health.components import Component
from gateway.core.health.components import ComponentKind as Kind
from gateway.core.health.components import ComponentState as State
from tests.pipeline.status.status_rig import Surroundings, surroundings


def alarms_after(gateway: Surroundings, kind: Kind, name: str, state: State, seconds: int) -> set[str]:
    components = [Component(kind=kind, name=name, state=state)]
    gateway.components = lambda: iter(components)  # type: ignore[method-assign]  # only this component
    return gateway.after(seconds)


@pytest.mark.diagonal
@pytest.mark.parametrize("period_s", [1, 5, 20])
@pytest.mark.parametrize("other", [State.DOWN, State.STARTING])
@pytest.mark.parametrize(
    ("kind", "name", "alarm"),
    [
        (Kind.LINK, "plc", "link plc:degraded"),
        (Kind.SERVER, "plc", "link plc:degraded"),
        (Kind.UPLINK, "cloud", "uplink cloud:degraded"),
        (Kind.UPLINK, "removed", "gw1:removed"),
        (Kind.SITE, "south", "gw1:south"),
        (Kind.SOURCE, "lab", "gw1:lab"),
    ],
)
def test_alternating_states_raise_an_alarm(
    tmp_path: Path, kind: Kind, name: str, alarm: str, other: State, period_s: int
) -> None:
    gateway = surroundings(tmp_path, "alarms: {own: true}\n")
    for _ in range(40 // period_s):
        alarms_after(gateway, kind, name, State.DEGRADED, period_s)
        active = alarms_after(gateway, kind, name, other, period_s)
    assert active == {alarm}
    assert alarms_after(gateway, kind, name, State.OK, 40) == set()


def test_the_alarm_of_a_degraded_uplink_stays_until_its_outage_is_one(tmp_path: Path) -> None:
    gateway = surroundings(tmp_path, "alarms: {own: true}\n")
    assert alarms_after(gateway, Kind.UPLINK, "cloud", State.DEGRADED, 40) == {"uplink cloud:degraded"}
    assert alarms_after(gateway, Kind.UPLINK, "cloud", State.DOWN, 200) == {"uplink cloud:degraded"}
    assert alarms_after(gateway, Kind.UPLINK, "cloud", State.DOWN, 120) == {"uplink cloud:down"}


@pytest.mark.parametrize("section", ["alarms: {}\n", "console: {}\n"])
def test_an_empty_section_enables_system_alarms(tmp_path: Path, section: str) -> None:
    assert alarms_after(surroundings(tmp_path, section), Kind.LINK, "plc", State.DOWN, 40) == {
        "link plc:down"
    }
