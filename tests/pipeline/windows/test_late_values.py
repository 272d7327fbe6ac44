"""Values that arrive late, early, or out of order."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.batch import BatchCause
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, UNCERTAIN
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

HOUR = 3600 * SECOND


@pytest.mark.parametrize("cause", [BatchCause.EVENT, BatchCause.HISTORY])
def test_values_buffered_by_a_device_during_an_outage_fill_the_gap(tmp_path: Path, cause: BatchCause) -> None:
    site = WindowsRig(tmp_path, "mean: {expr: mean(rtu/u), every: 1h, late: 1h}")
    site.put_events(("u", 10, START))
    site.wait(1800)
    site.put_events(("u", None, site.now_ns), quality=BAD | COMM_LOST)
    site.wait(1800)
    assert site.published["hall/mean"] == [(10.0, UNCERTAIN | PARTIAL, START)]
    site.wait(60)
    site.put_events(("u", 30, START + 1800 * SECOND), ("u", 50, START + 2700 * SECOND), cause=cause)
    site.wait(10)
    assert site.published["hall/mean"][1:] == [(25.0, 0, START)]


def test_span_is_final_once_late_has_passed(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "peak: {expr: max(rtu/u), every: 15m, late: 30m}")
    site.put_events(("u", 10, START))
    for _ in range(5):
        site.wait(900)
    site.published.clear()
    site.put_events(("u", 99, START + SECOND))
    site.wait(10)
    assert site.published["hall/peak"] == [(99, 0, START + span * 900 * SECOND) for span in (2, 3, 4)]


def test_values_from_a_device_history_count_in_their_own_span(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path,
        "count: {expr: count(rtu/u), every: 1h, late: 1h}",
        "peak: {expr: max(rtu/u), every: 1h}",
    )
    site.put_events(("u", 10, START))
    site.wait(3600)
    site.put_events(("u", 99, START + 60 * SECOND), ("u", 98, START + 90 * SECOND), cause=BatchCause.HISTORY)
    site.wait(10)
    assert [result[0] for result in site.published["hall/count"]] == [1.0, 3.0]
    site.wait(3600)
    assert [result[0] for result in site.published["hall/peak"]] == [10.0, 10.0], (
        "history does not affect the current span"
    )


@pytest.mark.parametrize("late", ["", ", late: 10m"])
def test_future_device_time_closes_no_span_and_makes_no_value_late(tmp_path: Path, late: str) -> None:
    """One value is dated tomorrow and the later ones are correct. None of them is dropped."""
    site = WindowsRig(tmp_path, f"mean: {{expr: mean(rtu/u), every: 5m{late}}}")
    site.put_events(("u", 10, START + 86_400 * SECOND))
    site.wait(150)
    assert "hall/mean" not in site.published
    site.put_events(("u", 30, site.now_ns))
    site.wait(150)
    assert site.published["hall/mean"] == [(20.0, 0, START)]


def test_values_of_a_device_with_a_slow_clock_still_count(tmp_path: Path) -> None:
    """Its timestamps fall in spans that are already published, but its latest value holds now."""
    site = WindowsRig(
        tmp_path, "mean: {expr: mean(rtu/u), every: 5m}", "count: {expr: count(rtu/u), every: 5m}"
    )
    for number in range(4):
        site.put_events(("u", number, site.now_ns - 7200 * SECOND))
        site.wait(300)
    assert [result[0] for result in site.published["hall/mean"]] == [0.0, 1.0, 2.0, 3.0]
    assert [result[0] for result in site.published["hall/count"]] == [0.0, 0.0, 0.0, 0.0], (
        "none happened in them"
    )


def test_nested_span_uses_the_latest_result_of_each_inner_span(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path,
        "quarter: {expr: mean(rtu/u), every: 15m, late: 1h}",
        "peak: {expr: max(quarter), every: 1h, late: 1h}",
        "number: {expr: count(quarter), every: 1h}",
    )
    site.put_events(("u", 100, START))
    for _ in range(4):
        site.wait(900)
    assert site.published["hall/peak"] == [(100.0, 0, START)]
    site.put_events(("u", 20, START + SECOND))  # it was 100 for a second only
    for _ in range(3):
        site.wait(10)
    assert site.published["hall/quarter"][-1][0] == 20.0
    assert site.published["hall/peak"][-1][0] == pytest.approx((100 + 899 * 20) / 900)
    assert [result[0] for result in site.published["hall/number"]] == [4.0]
