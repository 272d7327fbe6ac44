"""Spans that a restart or an outage interrupts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.core.aggregates.time_functions import FUNCTIONS, Times
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, UNCERTAIN
from gateway.pipeline.windows.committed import committed_layouts
from gateway.pipeline.windows.engine import TimeWindows
from gateway.pipeline.windows.missing import TagHistory
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

PARTIAL_QUALITY = UNCERTAIN | PARTIAL
LATE = pytest.mark.parametrize("late", ["", ", late: 1h"])


class CommittingRig(WindowsRig):
    def create_windows(self, **more: Any) -> TimeWindows:
        return super().create_windows(committed=committed_layouts(self.compiled.windows), **more)


def run(site: WindowsRig, seconds: int, value: int) -> None:
    for _ in range(seconds):
        site.read(value, 0, True)
        site.wait(1)


@LATE
@pytest.mark.parametrize("off_s", [12, 3600])
def test_a_span_that_ends_during_a_restart_is_reported(tmp_path: Path, late: str, off_s: int) -> None:
    site = WindowsRig(tmp_path, f"used: {{expr: delta(pump-1/u), every: 1m{late}}}")
    run(site, 20, 1000)
    run(site, 30, 1040)
    site.restart(off_s)
    run(site, 60, 1047)
    assert site.published["hall/used"][0] == (40, PARTIAL_QUALITY, START)
    assert site.published["hall/used"][1][:2] == (7, PARTIAL_QUALITY), (
        "nothing that the counter counted is lost"
    )


def test_an_outer_span_gets_the_inner_one_that_ended_with_it(tmp_path: Path) -> None:
    site = WindowsRig(
        tmp_path, "minute: {expr: max(pump-1/u), every: 1m}", "peak: {expr: max(minute), every: 2m}"
    )
    run(site, 70, 5)
    run(site, 40, 90)
    site.restart(30)
    run(site, 110, 5)
    assert [result[0] for result in site.published["hall/peak"]] == [90, 5]


def crash_and_restart(site: WindowsRig, *, unsaved_s: int, value: int, off_s: int) -> None:
    """Save, run for `unsaved_s` more seconds, lose power, and restart with history enabled."""
    saved = tuple(site.windows.states_to_save(lambda: site.now_ns - site.wall_offset_ns))
    site.windows.take_unsaved()
    run(site, unsaved_s, value)
    saved += tuple(site.windows.take_unsaved())
    plan = site.windows.plan
    recorded = {source: range(len(source)) for source in plan.groups[0].sources}
    site.compiled = msgspec.structs.replace(
        site.compiled, windows=msgspec.structs.replace(plan, recorded=recorded)
    )
    stopped_ns = site.now_ns
    site.now_ns += off_s * SECOND
    site.windows = site.create_windows(counts=saved, stopped_ns=stopped_ns)
    site.wait(0)


@LATE
def test_an_old_saved_state_does_not_replace_a_published_result(tmp_path: Path, late: str) -> None:
    site = WindowsRig(tmp_path, f"peak: {{expr: max(pump-1/u), every: 1m{late}}}")
    run(site, 40, 5)
    crash_and_restart(site, unsaved_s=25, value=90, off_s=5)
    assert site.published["hall/peak"] == [(90, 0, START)]


@LATE
def test_a_superseded_result_is_not_published_again(tmp_path: Path, late: str) -> None:
    site = WindowsRig(tmp_path, f"peak: {{expr: max(pump-1/u), every: 1m{late}}}")
    run(site, 100, 5)
    crash_and_restart(site, unsaved_s=25, value=90, off_s=5)
    assert site.published["hall/peak"] == [(5, 0, START), (90, 0, START + 60 * SECOND)]


@LATE
def test_a_span_that_ends_during_a_restart_requests_a_save(tmp_path: Path, late: str) -> None:
    site = CommittingRig(tmp_path, f"peak: {{expr: max(pump-1/u), every: day{late}}}")
    run(site, 5, 90)
    assert site.windows.pop_finished_ns() == 0
    site.restart(86_400)
    site.wait(0)
    assert site.windows.pop_finished_ns() == 86_400 * SECOND
    assert site.windows.pop_finished_ns() == 0
    crash_and_restart(site, unsaved_s=15, value=5, off_s=5)
    first, repeated = site.published["hall/peak"]
    assert first == repeated
    assert repeated[:2] == (90, PARTIAL_QUALITY)


@LATE
def test_the_history_completes_the_span_of_a_crash(tmp_path: Path, late: str) -> None:
    site = WindowsRig(tmp_path, f"peak: {{expr: max(pump-1/u), every: 1m{late}}}")
    run(site, 20, 5)
    crash_and_restart(site, unsaved_s=25, value=90, off_s=30)
    [missing] = site.windows.missing(100)
    assert (missing.from_ns, missing.to_ns) == (START + 20 * SECOND, START + 60 * SECOND)
    missing.put({0: TagHistory([FUNCTIONS["max"].of((90,), Times((25.0,)), ())], [25 * SECOND])})
    site.wait(1)
    assert site.published["hall/peak"] == [(5, PARTIAL_QUALITY, START), (90, PARTIAL_QUALITY, START)]


def outage(directory: Path, keys: str, *, stored_first: bool, as_scan: bool = False) -> dict[str, Any]:
    """Simulate a station that is offline from second 10 to 40.

    It buffered 100 at second 10, and 0 at second 25.
    """
    names = ("mean", "max", "count", "delta", "last")
    tags = [f"{name}: {{expr: {name}(rtu/u), {keys}}}" for name in names]
    site = WindowsRig(directory, *tags, f"starts: {{expr: starts(rtu/on), {keys}}}")
    [station] = [layout for layout in site.compiled.layouts if layout.device == "rtu"]

    def current(value: int | None, second: int) -> None:
        quality, time_ns = BAD | COMM_LOST if value is None else 0, START + second * SECOND
        if as_scan:
            values = tuple([value if point.tag == "u" else None for point in station.points])
            site.put(
                Batch(layout=station, values=values, quality=quality, received_ns=site.now_ns,
                      monotonic_ns=site.now_ns - site.wall_offset_ns, kind=BatchKind.SCAN,
                      cause=BatchCause.INTERROGATION)
            )  # fmt: skip
        else:
            site.put_events(("u", value, time_ns), quality=quality)
        site.put_events(("on", value and value > 50, time_ns), quality=quality)

    current(0, 0)
    site.wait(10)
    current(None, 10)
    site.wait(30)
    if stored_first:
        current(100, 10)
        current(0, 25)
    current(0, 40)
    if not stored_first:
        site.wait(3)
        # aggregates the values received so far
        tuple(site.windows.states_to_save(lambda: site.now_ns - site.wall_offset_ns))
        for value, at_ns in ((100, START + 10 * SECOND), (0, START + 25 * SECOND)):
            site.put_events(("u", value, at_ns), ("on", value > 50, at_ns), cause=BatchCause.HISTORY)
    site.wait((START + 60 * SECOND - site.now_ns) / SECOND)
    return {name: site.published[f"hall/{name}"][0][0] for name in (*names, "starts")}


@LATE
@pytest.mark.parametrize(("stored_first", "as_scan"), [(True, False), (False, False), (False, True)])
def test_stored_events_fill_the_gap_in_either_order(
    tmp_path: Path, late: str, *, stored_first: bool, as_scan: bool
) -> None:
    results = outage(tmp_path, f"every: 1m{late}", stored_first=stored_first, as_scan=as_scan)
    assert results == {"mean": 25, "max": 100, "count": 4, "delta": 100, "last": 0, "starts": 1}


def test_stored_events_correct_a_finished_span(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "mean: {expr: mean(rtu/u), every: 1m, late: 1h}")
    site.put_events(("u", 0, START))
    site.wait(40)
    site.put_events(("u", None, site.now_ns), quality=BAD | COMM_LOST)  # noticed 10 s after the change
    site.wait(20)
    site.wait(30)
    site.put_events(("u", 100, site.now_ns))
    site.put_events(("u", 100, START + 30 * SECOND), cause=BatchCause.HISTORY)
    site.wait(5)
    site.wait(25)
    assert site.published["hall/mean"] == [
        (0, PARTIAL_QUALITY, START),
        (50, 0, START),
        (100, 0, START + 60 * SECOND),
    ]


@LATE
def test_first_and_last_of_a_value_that_does_not_change(tmp_path: Path, late: str) -> None:
    site = WindowsRig(
        tmp_path, *(f"{name}: {{expr: {name}(rtu/u), every: 1m{late}}}" for name in ("first", "last"))
    )
    site.put_events(("u", 7, START))
    site.wait(60)
    site.wait(60)
    assert site.published["hall/first"][1][:2] == site.published["hall/last"][1][:2] == (7, 0)


@LATE
@pytest.mark.parametrize("unsaved_s", [5, 25])
@pytest.mark.parametrize("saved_value", [0, 4000])
def test_a_dropout_is_remembered_after_a_crash(tmp_path, late, unsaved_s, saved_value):
    site = WindowsRig(tmp_path, f"used: {{expr: delta(pump-1/u), every: 1m{late}}}")
    run(site, 20, 4000)
    run(site, 20, saved_value)
    crash_and_restart(site, unsaved_s=unsaved_s, value=0, off_s=30)
    run(site, 120, 0)
    run(site, 60, 4002)
    assert site.published["hall/used"][-1][:2] == (2, PARTIAL_QUALITY)


@LATE
def test_a_reading_that_was_saved_with_a_wrong_date_does_not_precede_the_backfill(tmp_path, late):
    tag = f"used: {{expr: delta(pump-1/u), every: 1m{late}}}"
    behind = WindowsRig(tmp_path, tag, start_ns=START - 86_400 * SECOND)
    run(behind, 5, 1421)
    saved = tuple(behind.windows.states_to_save(lambda: behind.now_ns - behind.wall_offset_ns))
    site = WindowsRig(tmp_path, tag, start_ns=START + 30 * SECOND)
    plan = site.windows.plan
    recorded = {source: range(len(source)) for source in plan.groups[0].sources}
    site.compiled = msgspec.structs.replace(
        site.compiled, windows=msgspec.structs.replace(plan, recorded=recorded)
    )
    site.windows = site.create_windows(counts=saved, stopped_ns=START + 2 * SECOND)
    run(site, 5, 1427)
    earlier = FUNCTIONS["delta"].of((1000, 1001), Times((1.0, 1.0)), ())
    for missing in site.windows.missing(100):
        if missing.span_ns == START < missing.to_ns < START + 60 * SECOND:
            missing.put({0: TagHistory([earlier], [2 * SECOND])})
    run(site, 30, 1427)
    assert site.published["hall/used"][-1] == (427, PARTIAL_QUALITY, START)
