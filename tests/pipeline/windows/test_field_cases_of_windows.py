"""Problems that users of other programs met with time windows.

Restarts and clocks have their own test files.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.batch import BatchCause, BatchKind
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.windows.window_rig import WindowPlant
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig, at


def test_a_value_that_is_too_old_for_its_window_is_still_published(tmp_path: Path) -> None:
    """influxdata/telegraf#18257: a ten-minute aggregator silently dropped an older value."""
    plant = WindowPlant(tmp_path, "peak: {expr: max(pump-1/u), every: 10m}")
    plant.run_until(7_200 * S)
    plant.watch()
    plant.run(5, 1, 0, False)
    plant.read(
        "pump-1", 99, columns=(0,), source_time_ns=60 * S, kind=BatchKind.EVENT, cause=BatchCause.HISTORY
    )
    plant.run(600, 1, 0, False)
    rows = [row for batch in plant.records("pump-1") for row in batch.rows()]
    assert [time for _, value, _, time in rows if value == 99] == [60 * S]
    assert [value for value, _, _ in plant.published("peak")] == [1.0], "it is not of these ten minutes"


def test_old_events_that_arrive_together_are_each_reported_in_their_span(tmp_path: Path) -> None:
    """redpanda-data/connect#1581: two events from a file were older than the clock, and no window closed."""
    site = WindowsRig(tmp_path, "count: {expr: count(rtu/u), every: 1m, late: 1h}")
    for _ in range(10):
        site.wait(60)
    site.put_events(("u", 17, START + 47 * SECOND), ("u", 26, START + 116 * SECOND))
    site.wait(10)
    counts = {time: value for value, _, time in site.published["hall/count"] if value}
    assert counts == {START: 1.0, START + 60 * SECOND: 1.0}


@pytest.mark.parametrize(("cause", "expected"), [(BatchCause.HISTORY, [2, 1]), (BatchCause.EVENT, [None, 3])])
def test_event_from_the_future_does_not_cause_older_events_to_be_dropped(tmp_path, cause, expected) -> None:
    """lf-edge/ekuiper#530: after one event from the future, all older ones were dropped until a restart."""
    site = WindowsRig(tmp_path, "count: {expr: count(rtu/u), every: 5m, late: 1h}")
    site.wait(300)
    site.wait(10)
    site.put_events(("u", 1, START + 86_400 * SECOND))
    site.put_events(("u", 2, START + 100 * SECOND), ("u", 3, START + 200 * SECOND), cause=cause)
    site.wait(290)
    counts = {time: value for value, _, time in site.published["hall/count"]}
    assert [counts[START], counts[START + 300 * SECOND]] == expected


def test_start_of_summer_time_does_not_create_a_one_hour_month(tmp_path: Path) -> None:
    """home-assistant/core#114721: March 2024 ended at 23:00 and again at midnight."""
    site = WindowsRig(tmp_path, "energy: {expr: delta(rtu/u), every: month}", start_ns=at(2024, 3, 30))
    reported_at = []
    for hour in range(50):
        site.put_events(("u", hour, site.now_ns))
        site.wait(3600)
        reported_at += [site.now_ns] * (len(site.published.get("hall/energy", [])) - len(reported_at))
    assert reported_at == [at(2024, 4, 1)]
    assert [(value, time) for value, _, time in site.published["hall/energy"]] == [(46.0, at(2024, 3, 1))]


def test_counter_reset_never_gives_a_negative_rise(tmp_path: Path) -> None:
    """influxdata/telegraf#10668: the device was restarted, and its counter restarted from zero."""
    site = WindowsRig(tmp_path, "rise: {expr: delta(rtu/u), every: 1m}")
    for counter in (1_000, 1_010, 1_020, 3, 13, 23):
        site.put_events(("u", counter, site.now_ns))
        site.wait(10)
    assert site.published["hall/rise"][0][0] == 20 + 23
