"""Alarms about the gateway itself: late enough to be true, and one for what flaps."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.api.management.wire import SitesState, SiteState, StorageState
from gateway.cluster.storage.components import SiteProgress, storage_components
from gateway.config.load import load
from gateway.core.alarms import Fault
from gateway.core.components import JOURNAL_NAME, Component
from gateway.core.components import ComponentKind as Kind
from gateway.core.components import ComponentState as State
from gateway.core.service import Part, ServiceHealth
from gateway.features.alarms.own_alarms import OwnAlarms
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.model import HealthModel

S = 1_000_000_000
SITE = """
version: 1
gateway: {name: gw1, site: hall}
links: {plc: {driver: modbus, host: 127.0.0.1}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b"}}
"""


class Surroundings(Part):
    """A gateway whose parts say what the test wants; its clock moves when it is told to."""

    def __init__(self, site: Any) -> None:
        self.now_ns = 0
        self.is_clock_right = True
        self.link, self.uplink = "up", "up"
        self.journal = Component(kind=Kind.JOURNAL, name=JOURNAL_NAME)
        self.others: list[Component] = []
        self.warnings: list[str] = []
        self.sites = SitesState()
        self.reported: dict[tuple[str, str], set[str]] = {}
        model = HealthModel(parts=lambda: [("surroundings", self)], crashes=tuple, clock=self)
        self.own = OwnAlarms(
            site=lambda: site,
            report=model.report,
            service=lambda name: SimpleNamespace(sites=self.sites) if name == "storage" else None,
            alarms=lambda: self,
            clock=self,
        )

    def components(self) -> Iterator[Component]:
        states = {"up": State.OK, "down": State.DOWN, "connecting": State.STARTING}
        yield Component(kind=Kind.LINK, name="plc", state=states[self.link], reason="no answer")
        yield Component(kind=Kind.UPLINK, name="cloud", state=states[self.uplink])
        yield from (self.journal, *self.others)
        yield from storage_components(StorageState(sites=self.sites), None, SiteProgress())

    def health(self) -> ServiceHealth:
        return ServiceHealth(warnings=tuple(self.warnings))

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        self.reported[device, part] = {fault.code for fault in faults}

    def active_faults(self, device: str, *, part: str = "") -> list[Fault]:
        return [Fault(code=code, text=code) for code in self.reported.get((device, part), ())]

    def lost(self, device: str) -> None:
        raise AssertionError(device)

    def wall_ns(self) -> int:
        return self.now_ns

    monotonic_ns = wall_ns

    def is_synchronised(self) -> bool:
        return self.is_clock_right

    def after(self, seconds: int) -> set[str]:
        """What is an alarm then."""
        for _ in range(seconds):
            self.now_ns += S
            self.own.each_second()
        return {f"{source}:{code}" for (source, _), codes in self.reported.items() for code in codes}


def surroundings(tmp_path: Path, more: str) -> Surroundings:
    (tmp_path / "gateway.yaml").write_text(SITE + more)
    return Surroundings(compile_site(load(tmp_path, kinds())).site)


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
