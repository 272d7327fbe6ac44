"""Windowed tags, compared with a direct calculation and with the aggregates of the history."""

from __future__ import annotations

import math
import random
import statistics
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from gateway.config.load import ConfigErrors
from gateway.core.aggregates.time_spans import Every
from gateway.core.batch import Batch
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, UNCERTAIN
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import Spans, Track
from tests.pipeline.plan.virtual_rig import compile_config
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(10))
def test_results_match_the_history(tmp_path: Path, seed: int) -> None:
    names = ("mean", "min", "max", "count", "first", "last")
    site = WindowsRig(tmp_path, *(f"{name}: {{expr: {name}(pump-1/u), every: 5m}}" for name in names))
    dice, every_ns = random.Random(seed), 300 * SECOND
    point = next(layout for layout in site.compiled.layouts if layout.device == "pump-1").points[0]
    track = Track(Spans(START, START + 12 * every_ns, every_ns), point)
    for number in range(700):
        is_bad = dice.random() < 0.02
        value, quality = (None, BAD | COMM_LOST) if is_bad else (dice.randrange(100), 0)
        site.read(value, 0, True, quality={"u": quality})
        track.add_sample(
            Sample(
                key=(1, number, 0), point=point, time_ns=site.now_ns, is_device_time=False,
                received_ns=site.now_ns, monotonic_ns=site.now_ns - site.wall_offset_ns, value=value,
                quality=quality, time_quality=0,
            )
        )  # fmt: skip
        site.wait(dice.choice([0.5, 1, 4, 9]))
    count = len(site.published["hall/mean"])
    assert count > 5
    for index in range(count):
        bucket = track.bucket(index)
        expected = (bucket.mean, bucket.minimum, bucket.maximum, bucket.count, bucket.first, bucket.last)
        assert [site.published[f"hall/{name}"][index][0] for name in names] == pytest.approx(expected)


def test_nan_is_counted_and_never_summed(tmp_path: Path) -> None:
    """vespa-engine/vespa#37850: one NaN made sum, average and deviation of its whole group NaN."""
    names = ("mean", "min", "max", "std", "count", "last", "delta", "total")
    site = WindowsRig(
        tmp_path,
        "level: {expr: pump-1/u * 1}",
        *(f"{name}: {{expr: {name}(level), every: 1m}}" for name in names),
    )
    [layout] = [candidate for candidate in site.compiled.layouts if "level" in candidate.index]
    for number in range(121):
        monotonic_ns = site.now_ns - site.wall_offset_ns
        value = math.nan if number in {0, 7, 8, 59} else float(number % 60)
        site.put(Batch(layout=layout, values=(value,), received_ns=site.now_ns, monotonic_ns=monotonic_ns))
        site.wait(1)
    valid = [number for number in range(60) if number not in {0, 7, 8, 59}]
    results = {name: site.published[f"hall/{name}"][0][:2] for name in names}
    partly = UNCERTAIN | PARTIAL
    assert results["count"] == (60.0, partly)
    assert results["mean"] == (pytest.approx(statistics.fmean(valid)), partly)
    assert results["std"] == (pytest.approx(statistics.pstdev(valid)), partly)
    assert results["total"] == (pytest.approx(sum(valid) / 3600), partly)
    assert [results[name] for name in ("min", "max", "last", "delta")] == [
        (1.0, partly),
        (58.0, partly),
        (58.0, partly),
        (57.0, partly),
    ]
    assert {site.published[f"hall/{name}"][1][1] for name in names} == {0}


def test_day_has_the_highest_quarter_hour_and_counts_each_once(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path,
        "quarter: {expr: mean(pump-1/u), every: 15m}",
        "demand: {expr: max(quarter), every: day}",
        "quarters: {expr: count(quarter), every: day}",
    )
    for hour in range(36):
        for _ in range(360):
            site.read(hour, 0, True)
            site.wait(10)
    first, second = START, int(datetime(2026, 3, 29, tzinfo=ZoneInfo("Europe/Berlin")).timestamp()) * SECOND
    assert [result[0] for result in site.published["hall/demand"]] == [11.0, 34.0], "the night has 23 hours"
    assert [result[0] for result in site.published["hall/quarters"]] == [48.0, 92.0]
    assert site.published["hall/demand"][1][1:] == (0, second)
    assert first < second


def test_nested_spans_are_evaluated_from_the_innermost(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path,
        "hours: {expr: count(hour), every: day}",  # declared before its input
        "hour: {expr: max(quarter), every: 1h}",
        "quarter: {expr: mean(pump-1/u), every: 15m}",
    )
    for _ in range(13 * 360):
        site.read(5, 0, True)
        site.wait(10)
    assert [result[0] for result in site.published["hall/hours"]] == [12.0]


def test_span_is_complete_even_if_its_end_is_noticed_late(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "mean: {expr: mean(pump-1/u), every: 5m}")
    site.now_ns += SECOND // 3  # so each span ends before the scan after which its end is noticed
    for second in range(1200):
        site.now_ns += SECOND
        site.read(1 if second % 300 < 299 else 100, 0, True)  # the last value belongs to the next span
        if second % 64 < 32:
            tuple(
                site.windows.states_to_save(lambda: site.now_ns - site.wall_offset_ns)
            )  # as when it is saved
        site.wait(0)
    assert [result[:2] for result in site.published["hall/mean"][1:]] == [
        (pytest.approx(1 + 99 / 300), 0)
    ] * 3


def test_span_continues_after_a_restart_and_is_marked_partial(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "high: {expr: max(pump-1/u), every: 1h}")
    site.wait(3600)
    site.read(90, 0, True)
    site.wait(600)
    saved = tuple(site.windows.states_to_save(lambda: site.now_ns - site.wall_offset_ns))
    site.windows = site.create_windows(counts=saved)
    for _ in range(300):
        site.wait(10)
        site.read(10, 0, True)
    assert site.published["hall/high"][-1][:2] == (90.0, UNCERTAIN | PARTIAL)


def test_clock_step_ends_the_span(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "high: {expr: max(pump-1/u), every: 1h}")
    site.read(10, 0, True)
    for _ in range(400):
        site.wait(10)
        site.read(10, 0, True)
    site.now_ns += 1800 * SECOND
    site.wall_offset_ns += 1800 * SECOND
    site.wait(0)
    assert site.published["hall/high"][-1] == (10.0, UNCERTAIN | PARTIAL, START + 3600 * SECOND)


def test_no_values_are_invented_for_an_unresponsive_device(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path,
        "mean: {expr: mean(pump-1/u), every: 15m}",
        "now: {expr: max(pump-1/u), every: day, so_far: true}",
    )
    site.read(10, 0, True)
    site.wait(899)
    site.wait(1)
    assert site.published["hall/mean"][-1][:2] == (10.0, UNCERTAIN | PARTIAL)
    site.wait(900)
    assert site.published["hall/mean"][-1][0] is None
    assert site.published["hall/now"][-1] == (10.0, UNCERTAIN | PARTIAL, None), "of this moment"


def test_days_and_months_follow_the_time_zone() -> None:
    berlin = ZoneInfo("Europe/Berlin")

    def hours(every: Every, *moment: int) -> float:
        begin_ns, end_ns = every.bounds_ns(int(datetime(*moment, tzinfo=berlin).timestamp()) * SECOND, berlin)
        return (end_ns - begin_ns) / 3600 / SECOND

    assert hours(Every("day"), 2026, 3, 28, 5) == 24
    assert hours(Every("day"), 2026, 3, 29, 5) == 23
    assert hours(Every("day"), 2026, 10, 25, 0) == 25
    assert hours(Every("month"), 2026, 2, 28, 23) == 28 * 24
    assert hours(Every("month"), 2026, 3, 1) == 31 * 24 - 1
    assert hours(Every("step", 6 * 3600), 2026, 10, 25, 23) == 6, "from 18:00 on the wall"


@pytest.mark.parametrize(
    ("tag", "found"),
    [
        ("a: {expr: sum(pump-1/u), every: 1h}", "use total or delta instead of sum"),
        ("a: {expr: mean(pump-1/u) + 1, every: 1h}", "expected a single time window function"),
        (
            "a: {expr: mean(pump-1/u), every: 7m}",
            "found '7m', expected a duration that divides a day evenly, such as 15m",
        ),
        ("a: {expr: mean(pump-1/on), every: 1h}", "mean of pump-1/on, which is bool"),
        (
            "a: {expr: \"mean('on' if pump-1/on else 'off')\", every: 1h}",
            "returns a string, expected a number",
        ),
        ("a: {expr: hours(pump-1/u), every: 1h}", "expected boolean values"),
        ("a: {expr: max(a), every: 1h}", "a cycle: hall/a depends on itself"),
        ("a: {expr: max(pump-1/u), every: 1h, over: 1h}", "every and over, expected only one of them"),
        ("a: {expr: max(pump-1/u), every: 1h, scan: fast}", "scan on a time window tag"),
        ("a: {expr: pump-1/u, so_far: true}", "so_far without every"),
        ("a: {expr: pump-1/u, late: 1h}", "late without every"),
        ("a: {expr: max(pump-1/u), over: 1h, late: 1h}", "late with over, expected every, or no late"),
        ("a: {expr: max(pump-1/u), every: 1h, late: 1h, so_far: true}", "late with so_far"),
        (
            "a: {expr: max(pump-1/u), every: 1m, late: 31d}",
            "late covering 44640 periods, expected at most 1000",
        ),
        (
            "a: {expr: max(pump-1/u), while: pump-1/u}",
            "found pump-1/u, which is int, expected a boolean condition",
        ),
        ("a: {expr: max(pump-1/u), while: pump-1/x}", "the name 'pump-1/x'"),
        ("a: {expr: percentile(pump-1/u), every: 1h}", "expected percentile(level, 95), with a number"),
        (
            'a: {expr: "percentile(pump-1/u, 950)", every: 1h}',
            "expected percentile(level, 95), with a number",
        ),
        ("a: {expr: until(pump-1/u), over: 1h}", "with the target value"),
        ("a: {expr: max(pump-1/u), every: 1h, result: int}", "result on a time window tag"),
        ("a: {expr: max(pump-1/x), every: 1h}", "the name 'pump-1/x'"),
    ],
)
def test_errors_are_reported_at_load_with_their_location(tmp_path: Path, tag: str, found: str) -> None:
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, tag)
    [error] = caught.value.errors
    assert found in error
    assert ":23:" in error
