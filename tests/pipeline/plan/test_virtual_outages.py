"""Calculated tags across outages, and with devices that report only changes."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.batch import BatchCause, BatchKind
from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, UNCERTAIN
from gateway.pipeline.flow.calculated.detection import DetectorSettings
from gateway.pipeline.flow.calculated.detectors import DetectorRunner
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import INTEGRALS, LOST, SITE, STATION, ConfiguredHub, station, wait


def report(plant: ConfiguredHub, value: int, column: int = 0) -> None:
    plant.read("pump-1", value, columns=(column,), kind=BatchKind.EVENT, cause=BatchCause.EVENT)


@pytest.mark.parametrize("expr", INTEGRALS)
@pytest.mark.parametrize("is_reported", [True, False], ids=["bad", "stale"])
def test_an_accumulator_excludes_an_outage(tmp_path: Path, expr: str, is_reported: bool) -> None:
    plant = ConfiguredHub(tmp_path, f"energy: {{expr: {expr}, start: 0}}")
    for _ in range(3):
        wait(plant, 1)
        plant.read("pump-1", 10, 0, True)
    if is_reported:
        plant.read("pump-1", None, None, None, quality=LOST)
    wait(plant, 100)
    plant.read("pump-1", 500, 0, True)
    assert plant.current("hall/energy") == (20.0, UNCERTAIN | PARTIAL)
    wait(plant, 1)
    plant.read("pump-1", 500, 0, True)
    assert plant.current("hall/energy") == (520.0, 0)


def test_a_product_with_dt_restarts_after_an_outage_and_a_rate_spans_it(tmp_path: Path) -> None:
    site = SITE.replace('i: {at: "hr:1"}', 'i: {at: "hr:1", expr: value * dt / 2}')
    tags = [
        "slice: {expr: pump-1/u * dt / 2}",
        "rate: {expr: (pump-1/u - prev(pump-1/u)) / dt * 60}",
        "smooth: {expr: prev / 2 + (pump-1/u - prev(pump-1/u)) / dt, start: 0}",
    ]
    plant = ConfiguredHub(tmp_path, *tags, site=site)
    plant.hub._convert(plant.compiled.expressions.blocks)
    plant.read("pump-1", 10, 10, True)
    plant.read("pump-1", None, None, None, quality=LOST)
    wait(plant, 5)
    plant.read("pump-1", 20, 20, True)
    assert plant.current("hall/slice") == plant.current("pump-1/i") == (None, BAD | NOT_YET_READ)
    assert plant.current("hall/rate") == (120.0, 0)
    wait(plant, 1)
    plant.read("pump-1", 22, 22, True)
    assert plant.current("hall/slice") == plant.current("pump-1/i") == (11.0, 0)
    assert plant.current("hall/smooth") == (2.0, UNCERTAIN | PARTIAL)


@pytest.mark.parametrize("expr", INTEGRALS)
def test_the_time_before_an_event_counts_with_the_value_before_it(tmp_path: Path, expr: str) -> None:
    plant = station(tmp_path, 0, f"energy: {{expr: {expr}, start: 0}}")
    wait(plant, 15)
    report(plant, 100)
    assert plant.current("hall/energy") == (0.0, 0)
    wait(plant, 1)
    report(plant, 7)
    assert plant.current("hall/energy") == (100.0, 0)
    wait(plant, 10)
    plant.read("pump-1", None, None, None, quality=LOST)
    wait(plant, 50)
    plant.read("pump-1", 9, 0, True, cause=BatchCause.INTERROGATION)
    assert plant.current("hall/energy") == (170.0, UNCERTAIN | PARTIAL)


def test_an_expression_that_counts_events_is_evaluated_once_for_each(tmp_path: Path) -> None:
    plant = station(tmp_path, 0, "slow: {expr: prev + (1 if dt < 5 and pump-1/u >= 0 else 0), start: 0}")
    for value in (1, 2):
        wait(plant, 1)
        report(plant, value)
    assert plant.current("hall/slow") == (3.0, 0)


def test_despike_follows_a_step_that_is_reported_once(tmp_path: Path) -> None:
    tags = "clean: {expr: despike(pump-1/u)}", "twice: {expr: clean * 2}", "other: {expr: pump-1/i}"
    plant = station(tmp_path, 5, *tags)
    wait(plant, 30)
    report(plant, 99)
    for value in range(1, 6):  # events of another point do not confirm the spike
        report(plant, value, column=1)
    wait(plant, 1)
    assert plant.current("hall/clean") == (5.0, 0)
    report(plant, 5)
    wait(plant, 30)
    report(plant, 80)
    wait(plant, 12)
    assert (plant.current("hall/clean"), plant.current("hall/twice")) == ((80.0, 0), (160.0, 0))
    plant.read("pump-1", None, None, None, quality=LOST)
    wait(plant, 12)
    assert plant.current("hall/clean") == (None, LOST)


def test_despike_does_not_repeat_a_polled_value(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "clean: {expr: despike(pump-1/u)}", site=STATION)
    for value in (5, 5, 5, 5, 5, 5, 99):
        plant.read("pump-1", value, 0, True)
        wait(plant, 20)
    assert plant.current("hall/clean") == (5.0, 0)


@pytest.mark.parametrize("usual", [0, 50])
def test_an_outlier_of_a_quiet_station_is_detected_and_clears(tmp_path: Path, usual: int) -> None:
    plant = station(tmp_path, usual, "odd: {expr: outlier(pump-1/u), learn: 1h}")
    wait(plant, 3700)
    assert plant.current("hall/odd") == (0.0, 0)
    report(plant, 1000)
    wait(plant, 0.5)
    report(plant, usual)
    assert plant.current("hall/odd")[0] > 1
    wait(plant, 100)
    assert plant.current("hall/odd")[0] < 1


@pytest.mark.parametrize("function", ["outlier", "season"])
def test_the_first_change_of_a_tag_that_was_always_zero_is_unusual(function: str) -> None:
    detector = DetectorRunner(DetectorSettings(function, 86_400, 0.0))
    times = range(0, 4 * 86_400 * S, 600 * S)
    assert [detector.evaluate((0.0,), now_ns, now_ns) for now_ns in times][-1] == (0.0, 0)
    assert detector.evaluate((1000.0,), times.stop, times.stop)[0] > 1
