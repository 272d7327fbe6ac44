"""The status never shows an outdated value as fresh."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.status.status import Status
from gateway.pipeline.status.tag_inputs import TagInputs

S = 1_000_000_000


class Clock:
    def __init__(self) -> None:
        self.now_ns = 100 * S
        self.boot_wall_ns = 1_700_000_000 * S

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return self.boot_wall_ns + self.now_ns

    def is_synchronised(self) -> bool:
        return True


class PolledPoints:
    """One point that is read every second, and one that is read every hour."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.layouts = [
            Layout(device="d", scan=scan, points=[Point(device="d", tag=scan, type=ValueType.INT)])
            for scan in ("fast", "slow")
        ]
        self.image = Image(self.layouts)
        scans = {"fast": SimpleNamespace(every_ns=S), "slow": SimpleNamespace(every_ns=3600 * S)}
        hub: Any = SimpleNamespace(image=self.image, position=(1, 0), run_id=1, manual_values={})
        site: Any = SimpleNamespace(scans=scans, name="g", site="s", version="1", devices={})
        self.status = Status(
            hub=hub, parts=dict, clock=self.clock, site=site, inputs=TagInputs(VirtualPlan(), None)
        )

    def read(self, value: int | None, quality: int = 0) -> None:
        for layout in self.layouts:
            now_ns = self.clock.now_ns
            batch = Batch(
                layout=layout, values=(value,), quality=quality, received_ns=now_ns, monotonic_ns=now_ns
            )
            self.image.update(batch)

    def current(self, since: int = 0) -> dict[str, tuple[object, str]]:
        return {point.name: (point.value, point.quality) for point in self.status.points(since)().points}


@pytest.fixture
def plant() -> Iterator[PolledPoints]:
    root = logging.getLogger()
    before = root.handlers[:]
    yield PolledPoints()
    root.handlers[:] = before


def test_value_becomes_stale_relative_to_its_own_scan_period(plant: PolledPoints) -> None:
    assert plant.current() == {"d/fast": (None, "bad/not-yet-read"), "d/slow": (None, "bad/not-yet-read")}
    plant.read(7)
    plant.clock.now_ns += 13 * S
    assert plant.current() == {"d/fast": (7, "good"), "d/slow": (7, "good")}
    counter = plant.status.points(0)().counter
    plant.clock.now_ns += S
    assert plant.current(counter) == {"d/fast": (7, "uncertain/stale")}  # it changed, though nothing was read
    counts = plant.status._board.counts(plant.image.views())
    assert (counts.good, counts.uncertain, counts.bad) == (1, 1, 0)
    plant.read(7)
    assert plant.current(counter)["d/fast"] == (7, "good")


def test_bad_stays_bad_however_old(plant: PolledPoints) -> None:
    plant.read(None, BAD | COMM_LOST)
    plant.clock.now_ns += 100_000 * S
    assert set(plant.current().values()) == {(None, "bad/comm-lost")}


def test_forward_clock_step_does_not_affect_the_uptime(plant: PolledPoints) -> None:
    """influxdata/telegraf#7018: a Raspberry Pi synchronised its clock after 30 s, and reported an uptime of a
    day and 30 s.
    """
    plant.clock.now_ns += 30 * S
    plant.clock.boot_wall_ns += 86_400 * S
    plant.status._parts = lambda: {"journal": Wires()}  # type: ignore[assignment]  # every status has one
    assert plant.status.status().uptime_s == 30


class Box(MonitoredPart):
    """A part that contributes to every section of the status."""

    bound = QueueLimit(noun="box", unit="things", what="`a` box", beyond="they fall", labels=("uplink",))

    def health(self) -> ServiceHealth:
        return ServiceHealth(reasons=("is full",), warnings=("is old",))

    def status(self) -> object:
        return {"is_open": True}

    def summary(self) -> str:
        return "1 box"

    def levels(self) -> list[QueueLevel]:
        return [self.bound.at(5, 7, 1).of("u"), self.bound.at(0, 9, 2).of("v")]

    def metrics(self) -> list[MetricFamily]:
        return [
            MetricFamily(name="gateway_lid_opens_total", help="", kind="counter", samples=(MetricSample(3),))
        ]


class Wires(MonitoredPart):
    """A part that has its own field in the status."""

    def health(self) -> ServiceHealth:
        return ServiceHealth(warnings=("a wire is cut",), names_itself=True)

    def summary(self) -> str:
        return "links 0 of 0 up"

    def status(self) -> object:
        return ()


def test_status_combines_the_reports_of_its_parts(plant: PolledPoints) -> None:
    parts = {"box": Box(), "links": Wires()}
    plant.status._parts = lambda: parts  # type: ignore[assignment]  # as a gateway with these
    health = plant.status.health()
    assert (health.ok, health.reasons) == (False, ("box: is full",))
    assert health.warnings == ("a wire is cut", "box: is old")
    assert plant.status.line() == "links 0 of 0 up, 1 box; box: is full; a wire is cut; box: is old"
    samples = {family.name: family.samples for family in plant.status.families()}
    assert samples["gateway_lid_opens_total"] == (MetricSample(3),)
    assert samples["gateway_box_things"] == (
        MetricSample(5, (("uplink", "u"),)),
        MetricSample(0, (("uplink", "v"),)),
    )
    assert [sample.value for sample in samples["gateway_box_limit_things"]] == [7, 9]
    assert [sample.value for sample in samples["gateway_box_dropped_things_total"]] == [1, 2]


def test_the_heartbeat_reuses_only_a_sample_without_findings(plant):
    parts = {}
    plant.status._parts = lambda: parts
    clean = plant.status.model.report()
    assert plant.status.recent_line() == ""
    assert plant.status.model.last_report() is clean
    parts["links"] = Wires()
    plant.status.model.report()
    assert plant.status.recent_line() == "links 0 of 0 up; a wire is cut"
    parts.clear()
    assert plant.status.recent_line() == ""
