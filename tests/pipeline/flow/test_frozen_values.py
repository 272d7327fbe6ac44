"""No value stays good while reading is paused, and all recover afterwards."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.values.overrides import mark_substituted
from gateway.pipeline.flow.values.staleness import Staleness
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.hub_rig import Rig, S
from tests.pipeline.flow.source_time_rig import LOST, SourceTimeRig
from tests.pipeline.plan.virtual_rig import STATION, ConfiguredHub

STALE = q.UNCERTAIN | q.STALE


def wait(rig: Rig, seconds: int) -> None:
    for _ in range(seconds):
        rig.run_until(rig.clock.now_ns + S)
        rig.hub.each_second()


def pause(rig: Rig, seconds: int) -> None:
    """Block the journal for a while. Like the real one, it still buffers what is appended."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rig.journal, "is_blocked", lambda: True)
        wait(rig, seconds)


def station() -> SourceTimeRig:
    site = SourceTimeRig()
    site.put((0, 1, site.now), (1, 2, site.now))
    site.wait(100)
    return site


def test_an_unchanged_value_is_marked_once_in_each_pause_and_recovers() -> None:
    site = station()
    for _ in range(2):
        pause(site.rig, 600)
        site.wait(5)
        assert site.current() == site.latest_in_history() == (1, STALE)
        site.wait(26)
        assert site.current() == site.latest_in_history() == (1, q.GOOD)
    assert [cause for *_, cause in site.stored_records()] == [BatchCause.EVENT, *[BatchCause.INTEGRITY] * 4]


def test_a_slow_disk_that_lets_readers_proceed_marks_nothing() -> None:
    site = station()
    for _ in range(5):
        pause(site.rig, 9)
        assert not site.hub.is_blocked()
    assert len(site.stored_records()) == 1


def test_a_backlog_from_before_the_mark_becomes_the_current_value() -> None:
    site = station()
    happened_ns = site.now + S
    pause(site.rig, 12)
    site.event(7, happened_ns)
    assert (site.current(), site.current(1)) == ((7, q.GOOD), (2, STALE))
    site.wait(11)
    assert site.current() == site.latest_in_history() == (7, q.GOOD)
    assert not site.warning()


@pytest.mark.parametrize(("value", "quality"), [(None, LOST), (1, STALE)])
def test_what_the_driver_reports_after_the_pause_stays(value: int | None, quality: int) -> None:
    site = station()
    pause(site.rig, 12)
    site.event(value, None, quality=quality)
    site.wait(30)
    assert site.current() == site.latest_in_history() == (value, quality)


def test_a_value_that_is_substituted_during_the_pause_returns_as_good() -> None:
    site = station()
    pause(site.rig, 12)
    site.hub.override({"d/t0": mark_substituted(9)})
    site.wait(30)
    assert site.current() == mark_substituted(9)
    site.hub.override({})
    assert site.current() == (1, q.GOOD)


def test_a_polled_value_is_stale_until_it_is_read_even_with_a_minimum_interval() -> None:
    site = SourceTimeRig(ReportPolicy(min_ns=40 * S))
    site.hub.staleness = Staleness({site.layout: 13 * S})
    site.scan(1, 2)
    pause(site.rig, 15)
    assert site.current() == site.latest_in_history() == (1, STALE)
    site.wait(30)
    assert site.current() == (1, STALE)
    site.scan(1, 2)
    assert site.current() == site.latest_in_history() == (1, q.GOOD)


def test_calculated_tags_follow_their_inputs_and_count_nothing_twice(tmp_path: Path) -> None:
    plant = ConfiguredHub(
        tmp_path,
        "double: {expr: 2 * pump-1/u}",
        "sum: {expr: prev + pump-1/u, start: 0}",
        "scanned: {expr: 3 * pump-1/u, scan: slow}",
        "peak: {expr: max(pump-1/u), every: day, so_far: true}",
        site=STATION,
    )
    assert plant.compiled.windows is not None
    now_ns = plant.clock.now_ns
    plant.hub.derived.replace_windows(
        TimeWindows(plant.compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns)
    )
    plant.read("pump-1", 5, columns=(0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT)
    wait(plant, 20)
    names = ("hall/double", "hall/sum", "hall/scanned")
    pause(plant, 30)
    assert plant.current("hall/peak")[1] & q.STALE
    wait(plant, 5)
    assert list(map(plant.current, names)) == [(10, STALE), (5, STALE), (15, STALE)]
    wait(plant, 30)
    assert list(map(plant.current, names)) == [(10, q.GOOD), (5, q.GOOD), (15, q.GOOD)]
    assert plant.current("hall/peak") == (5, q.UNCERTAIN | q.PARTIAL)


@pytest.mark.parametrize("keys", ["every: 5m", "every: 5m, late: 1m"])
@pytest.mark.parametrize("argument", ["pump-1/u", "2 * pump-1/u"])
def test_a_window_does_not_count_a_restored_value_again(tmp_path: Path, argument: str, keys: str) -> None:
    plant = ConfiguredHub(tmp_path, f"readings: {{expr: count({argument}), {keys}}}", site=STATION)
    assert plant.compiled.windows is not None
    now_ns = plant.clock.now_ns
    plant.hub.derived.replace_windows(
        TimeWindows(plant.compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns)
    )
    wait(plant, 301 - now_ns // S % 300)
    plant.read("pump-1", 5, columns=(0,), kind=BatchKind.EVENT, cause=BatchCause.EVENT)
    wait(plant, 20)
    pause(plant, 30)
    wait(plant, 260)
    assert plant.current("hall/readings") == (1, q.UNCERTAIN | q.PARTIAL)


def test_a_value_that_waited_in_its_driver_is_recorded_as_good_but_is_not_current() -> None:
    site = station()
    held = Batch(
        layout=site.layout,
        values=(7,),
        columns=(0,),
        kind=BatchKind.EVENT,
        received_ns=site.now,
        monotonic_ns=site.rig.clock.monotonic_ns(),
    )
    pause(site.rig, 60)
    site.hub.put(held)
    assert (held.quality, site.current()) == (q.GOOD, (7, STALE))
    site.wait(31)
    assert site.current() == site.latest_in_history() == (7, q.GOOD)


def station_with_held_events() -> SourceTimeRig:
    """Return a station whose driver has just passed on two events that it held during a pause."""
    site = station()
    arrived_ns = site.now
    pause(site.rig, 60)
    for value in (6, 7):
        at_ns = arrived_ns + value * S
        site.hub.put(
            Batch(
                layout=site.layout,
                values=(value,),
                columns=(0,),
                kind=BatchKind.EVENT,
                source_time_ns=at_ns,
                received_ns=at_ns,
                monotonic_ns=at_ns,
            )
        )
    return site


def test_receivers_get_one_mark_immediately_after_held_values() -> None:
    site = station_with_held_events()
    site.rig.run_until(site.now + 1)
    assert [record[:2] for record in site.stored_records()[2:]] == [(6, q.GOOD), (7, q.GOOD), (7, STALE)]


def test_a_held_value_does_not_stay_good_if_reading_pauses_again() -> None:
    site = station_with_held_events()
    pause(site.rig, 60)
    assert site.stored_records()[-1][:2] == (7, STALE)


def test_a_backlog_from_before_the_mark_of_a_held_value_becomes_the_newest_record() -> None:
    site = station_with_held_events()
    site.wait(1)
    site.event(8, site.now - 5 * S)
    site.wait(11)
    assert site.current() == site.latest_in_history() == (8, q.GOOD)


def test_a_bad_value_keeps_its_quality_when_the_rest_of_its_scan_becomes_stale() -> None:
    site = SourceTimeRig()
    site.hub.staleness = Staleness({site.layout: 13 * S})
    now = site.now
    site.hub.put(
        Batch(layout=site.layout, values=(None, 2), quality=(LOST, q.GOOD), received_ns=now, monotonic_ns=now)
    )
    site.wait(15)
    assert (site.current(), site.current(1)) == ((None, LOST), (2, STALE))
    assert [record[:2] for record in site.stored_records("t0")] == [(None, LOST)]
    assert [record[:2] for record in site.stored_records("t1")] == [(2, q.GOOD), (2, STALE)]
