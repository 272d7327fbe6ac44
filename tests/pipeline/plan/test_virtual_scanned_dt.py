"""Calculated tags that use `dt` and have a scan class, with inputs that carry a device time."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.batch import BatchCause, BatchKind
from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import INTEGRALS, LOST, STATION, ConfiguredHub, station, wait

TRAPEZOID = "prev + (pump-1/u + prev(pump-1/u)) / 2 * dt"


def report(plant: ConfiguredHub, value: int) -> None:
    now_ns = plant.clock.wall_ns()
    plant.read(
        "pump-1", value, columns=(0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT, source_time_ns=now_ns
    )


def run_to(plant: ConfiguredHub, second: float) -> None:
    """Run to the next time that is `second` seconds after a scan of the class `slow`."""
    wait(plant, (second - plant.clock.now_ns / S) % 10 or 10)


@pytest.mark.parametrize("expr", [*INTEGRALS, TRAPEZOID])
def test_an_accumulator_advances_at_scans_and_counts_events_between_them(tmp_path: Path, expr: str) -> None:
    plant = station(tmp_path, 0, f"energy: {{expr: {expr}, start: 0, scan: slow}}")
    report(plant, 0)
    wait(plant, 20)
    run_to(plant, 4)
    report(plant, 100)
    wait(plant, 17)
    assert plant.current("hall/energy") == (1600.0, 0)
    report(plant, 1000)
    wait(plant, 2)
    report(plant, 0)
    wait(plant, 30)
    assert plant.current("hall/energy") == (3700.0, 0)


@pytest.mark.parametrize("expr", INTEGRALS)
@pytest.mark.parametrize("outage_s", [2, 32])
@pytest.mark.parametrize("cause", [BatchCause.INTERROGATION, BatchCause.CYCLIC])
def test_only_the_outage_is_excluded(tmp_path: Path, expr: str, outage_s: int, cause: BatchCause) -> None:
    plant = ConfiguredHub(tmp_path, f"energy: {{expr: {expr}, start: 0, scan: slow}}", site=STATION)
    plant.read("pump-1", 10, 0, True, cause=cause, source_time_ns=plant.clock.wall_ns())
    run_to(plant, 0)
    wait(plant, 13)
    plant.read("pump-1", None, None, None, quality=LOST)
    wait(plant, outage_s)
    plant.read("pump-1", 10, 0, True, cause=cause)
    wait(plant, 6)
    assert plant.current("hall/energy") == (180.0, UNCERTAIN | PARTIAL)


def test_products_rates_and_counters_see_the_period_of_the_scan(tmp_path: Path) -> None:
    plant = station(
        tmp_path,
        5,
        "slice: {expr: pump-1/u * dt, scan: slow}",
        "rate: {expr: (pump-1/u - prev(pump-1/u)) / dt, scan: slow}",
        "scans: {expr: prev + (1 if dt < 60 and pump-1/u > 0 else 0), start: 0, scan: slow}",
    )
    report(plant, 5)
    run_to(plant, 0)
    wait(plant, 21)
    assert (plant.current("hall/slice"), plant.current("hall/rate")) == ((50.0, 0), (0.0, 0))
    report(plant, 25)
    wait(plant, 10)
    assert (plant.current("hall/rate"), plant.current("hall/scans")) == ((2.0, 0), (4.0, 0))


def test_a_trapezoid_without_a_scan_holds_the_value_between_events(tmp_path: Path) -> None:
    plant = station(tmp_path, 0, f"energy: {{expr: {TRAPEZOID}, start: 0}}")
    for seconds, value in ((20, 100), (10, 0)):
        wait(plant, seconds)
        report(plant, value)
    assert plant.current("hall/energy") == (1000.0, 0)
