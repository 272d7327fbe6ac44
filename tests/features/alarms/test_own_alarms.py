"""Alarms about the gateway itself: late enough to be true, and one for what flaps."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.api.management.wire import SitesState, SiteState
from gateway.core.components import JOURNAL_NAME, Component
from gateway.core.components import ComponentKind as Kind
from gateway.core.components import ComponentState as State
from tests.pipeline.status.status_rig import surroundings


def test_a_link_that_stays_down_is_an_alarm_until_it_has_been_well_for_a_while(tmp_path: Path) -> None:
    one = surroundings(tmp_path, "console: {}\nalarms: {flood: 20}\n")
    assert one.after(20) == set()
    one.link = "down"
    assert one.after(25) == set()
    assert one.after(20) == {"link plc:down"}
    for _ in range(10):  # it flaps
        one.link = "up"
        assert one.after(10) == {"link plc:down"}
        one.link = "down"
        assert one.after(10) == {"link plc:down"}
    one.link = "up"
    assert one.after(45) == set()


def test_a_short_pause_is_none_and_a_full_disk_is_one_at_once(tmp_path: Path) -> None:
    one = surroundings(tmp_path, "alarms: {flood: 20}\n")
    one.uplink = "down"
    assert one.after(200) == set()
    one.uplink = "up"
    assert one.after(60) == set()
    one.journal = Component(kind=Kind.JOURNAL, name=JOURNAL_NAME, state=State.DOWN, reason="no space left")
    one.warnings = ["link plc: the certificate /a.pem runs out in 3 days, on 2026-01-01"]
    assert one.after(10) == {"gw1:disk", "gw1:certificate"}
    one.is_clock_right = False
    assert one.after(1000) == {"gw1:disk", "gw1:certificate", "gw1:clock"}


def test_other_sites_that_are_away_and_what_is_wrong_between_them(tmp_path: Path) -> None:
    one = surroundings(tmp_path, "alarms: {flood: 20}\n")
    away = SiteState(name="south", is_reached=False, trouble="refused")
    one.sites = SitesState(own="hall", others=(away,), troubles=("3 keys of recipes/* are in conflict",))
    assert one.after(60) == {"site hall:# keys of recipes/* are in conflict"}
    one.sites = SitesState(own="hall", others=(away,), troubles=("4 keys of recipes/* are in conflict",))
    assert one.after(300) == {"site hall:# keys of recipes/* are in conflict", "site south:not reached"}
    one.sites = SitesState(own="hall", others=(SiteState(name="south", is_reached=True),))
    assert one.after(60) == set()


@pytest.mark.parametrize("more", ["", "alarms: {own: false}\n"])
def test_who_wants_none_gets_none(tmp_path: Path, more: str) -> None:
    one = surroundings(tmp_path, more)
    one.link = "down"
    assert one.after(100) == set()
    assert not one.reported


def test_any_component_that_stalls_raises_an_alarm(tmp_path: Path) -> None:
    plant = surroundings(tmp_path, "alarms: {flood: 20}\n")
    plant.others = [Component(kind=Kind.DESTINATION, name="lis", pending=3, progress=7)]
    assert plant.after(55) == set()
    assert plant.after(10) == {"gw1:lis"}
    assert plant.reported["gw1", "destination"] == {"lis"}
    plant.others = [Component(kind=Kind.DESTINATION, name="lis", progress=10)]
    assert plant.after(40) == set()


def test_a_link_that_never_finishes_connecting_raises_an_alarm(tmp_path: Path) -> None:
    plant = surroundings(tmp_path, "alarms: {flood: 20}\n")
    plant.link = "connecting"
    assert plant.after(35) == {"link plc:down"}


def test_a_recipient_gets_no_second_alarm(tmp_path: Path) -> None:
    plant = surroundings(tmp_path, "alarms: {flood: 20}\n")
    plant.others = [Component(kind=Kind.RECIPIENT, name="duty", state=State.DOWN, reason="refused")]
    assert plant.after(100) == set()
