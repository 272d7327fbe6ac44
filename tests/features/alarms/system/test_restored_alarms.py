"""A system alarm from the previous run stays active until its component is healthy for the hold time."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.health.components import JOURNAL_NAME, Component
from gateway.core.health.components import ComponentKind as Kind
from gateway.core.health.components import ComponentState as State
from tests.pipeline.status.status_rig import S, Surroundings, surroundings

COMPONENTS = pytest.mark.parametrize(
    ("source", "part", "code", "kind", "name", "failing"),
    [
        ("link plc", "", "degraded", Kind.LINK, "plc", State.DEGRADED),
        ("link plc", "", "down", Kind.SERVER, "plc", State.DOWN),
        ("uplink cloud", "line", "degraded", Kind.UPLINK, "cloud", State.DEGRADED),
        ("uplink cloud", "line", "down", Kind.UPLINK, "cloud", State.DOWN),
        ("gw1", "", "disk", Kind.JOURNAL, JOURNAL_NAME, State.DOWN),
        ("gw1", "destination", "lab lis", Kind.DESTINATION, "lab/lis", State.DOWN),
    ],
)


def restart_gateway(tmp_path: Path, source: str, part: str, *codes: str) -> Surroundings:
    gateway = surroundings(tmp_path, "alarms: {own: true}\n")
    gateway.reported[source, part] = set(codes)
    return gateway


def active_throughout(gateway: Surroundings, seconds: int, *components: Component) -> set[str]:
    """Return the alarms that stay active for all of `seconds` with only these components."""
    gateway.components = lambda: iter(components)
    return set.intersection(*[gateway.after(1) for _ in range(seconds)])


@COMPONENTS
def test_restored_alarm_stays_while_the_component_fails_again(
    tmp_path: Path, source: str, part: str, code: str, kind: Kind, name: str, failing: State
) -> None:
    gateway, alarm = restart_gateway(tmp_path, source, part, code), {f"{source}:{code}"}
    assert active_throughout(gateway, 40) == alarm  # not in the model yet
    assert active_throughout(gateway, 10, Component(kind=kind, name=name, state=State.STARTING)) == alarm
    assert active_throughout(gateway, 20, Component(kind=kind, name=name)) == alarm
    assert active_throughout(gateway, 400, Component(kind=kind, name=name, state=failing)) == alarm
    assert active_throughout(gateway, 40, Component(kind=kind, name=name)) == set()


@COMPONENTS
def test_restored_alarm_clears_after_the_hold_time(
    tmp_path: Path, source: str, part: str, code: str, kind: Kind, name: str, failing: State
) -> None:
    gateway = restart_gateway(tmp_path, source, part, code)
    assert active_throughout(gateway, 29, Component(kind=kind, name=name)) == {f"{source}:{code}"}
    assert gateway.after(6) == set()


@pytest.mark.parametrize(("is_synchronised", "left"), [(True, set()), (False, {"gw1:clock"})])
def test_alarms_of_one_group_clear_separately(tmp_path: Path, is_synchronised: bool, left: set[str]) -> None:
    gateway = restart_gateway(tmp_path, "gw1", "", "clock", "certificate", "disk")
    gateway.is_clock_right = is_synchronised
    assert gateway.after(35) == left
    assert all(gateway.after(5) == left for _ in range(200))


def test_pending_work_without_progress_does_not_clear_the_alarm(tmp_path: Path) -> None:
    gateway = restart_gateway(tmp_path, "link plc", "", "degraded")
    server = Component(kind=Kind.SERVER, name="plc", pending=3, progress=1, stall_ns=300 * S)
    assert active_throughout(gateway, 400, server) == {"link plc:degraded"}


def test_slow_progress_clears_the_alarm(tmp_path: Path) -> None:
    gateway = restart_gateway(tmp_path, "link plc", "", "degraded")
    for progress in range(3):
        active_throughout(gateway, 20, Component(kind=Kind.LINK, name="plc", pending=3, progress=progress))
    assert gateway.after(1) == set()


def test_new_alarm_of_the_component_replaces_the_restored_one(tmp_path: Path) -> None:
    gateway = restart_gateway(tmp_path, "uplink cloud", "line", "degraded")
    gateway.uplink = "down"
    assert gateway.after(295) == {"uplink cloud:degraded"}
    assert gateway.after(10) == {"uplink cloud:down"}


def test_the_alarm_of_a_removed_component_clears(tmp_path: Path) -> None:
    assert restart_gateway(tmp_path, "gw1", "destination", "removed").after(95) == set()
