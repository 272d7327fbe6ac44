"""A gateway that takes over continues the spans of its partner, and corrects the finished ones."""

from __future__ import annotations

import msgspec
import pytest

from gateway.core.aggregates.time_functions import FUNCTIONS, Times
from gateway.core.batch import BatchCause
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, UNCERTAIN
from gateway.pipeline.windows.held_results import HeldResults
from gateway.pipeline.windows.missing import TagHistory
from gateway.pipeline.windows.paired import PairedWindows
from gateway.pipeline.windows.partner_state import Provenance
from gateway.pipeline.windows.past_state import Past
from tests.pipeline.windows.interruption_rig import PairMember
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig


class PairedSite(WindowsRig):
    @property
    def monotonic_ns(self):
        return self.now_ns - self.wall_offset_ns

    def create_windows(self):
        windows = PairedWindows(self.compiled.windows, wall_ns=self.now_ns, monotonic_ns=self.monotonic_ns)
        windows.held = HeldResults(lambda: False)
        return windows

    def follow(self, partner):
        gaps = filter(self.windows.lacks_past, self.windows.with_past)
        message = msgspec.json.encode(partner.windows.export_past(gaps, partner.monotonic_ns))
        self.windows.follow_past(msgspec.json.decode(message, type=dict[str, Past]), self.monotonic_ns)


@pytest.mark.parametrize("started_s", [0, 3600])
@pytest.mark.parametrize("is_current_value_first", [False, True])
def test_a_correction_has_the_value_that_the_partner_would_have(tmp_path, started_s, is_current_value_first):
    names = ("mean", "delta", "count", "min", "max")
    tags = [f"{name}: {{expr: {name}(rtu/u), every: 1h, late: 2h}}" for name in names]
    active, standby = (
        PairedSite(tmp_path, *tags),
        PairedSite(tmp_path, *tags, start_ns=START + started_s * SECOND),
    )
    active.put_events(("u", 10, START))
    active.wait(1800)
    active.put_events(("u", None, active.now_ns), quality=BAD | COMM_LOST)
    active.wait(1800)
    standby.wait(3600 - started_s)
    standby.published.clear()
    standby.follow(active)
    for site in (active, standby):
        site.wait(60)
        if is_current_value_first:
            site.put_events(("u", 50, site.now_ns))
        cause = BatchCause.HISTORY if is_current_value_first else BatchCause.EVENT
        site.put_events(("u", 30, START + 1800 * SECOND), ("u", 50, START + 2700 * SECOND), cause=cause)
        site.wait(10)
    for name in {*names} - {"min"}:
        expected = active.published[f"hall/{name}"][-1][0]
        assert standby.published[f"hall/{name}"] == [(expected, UNCERTAIN | PARTIAL, START)]
    assert "hall/min" not in standby.published


@pytest.mark.parametrize("late", ["", ", late: 1h"])
def test_after_a_reload_the_history_is_not_added_to_a_span_from_the_partner(tmp_path, late):
    tag = f"readings: {{expr: count(pump-1/u), every: 1m{late}}}"
    active, standby = PairedSite(tmp_path, tag), PairedSite(tmp_path, tag, start_ns=START + 30 * SECOND)
    plan = standby.compiled.windows
    recorded = {source: range(len(source)) for source in plan.groups[0].sources}
    plan = msgspec.structs.replace(plan, recorded=recorded, recorded_each_scan=recorded)
    standby.compiled = msgspec.structs.replace(standby.compiled, windows=plan)
    standby.windows = before = standby.create_windows()
    for value in range(30):
        active.read(value, 0, True)
        active.wait(1)
    shared = active.windows.export("hall", active.monotonic_ns)
    assert not list(before.follow("hall", shared, Provenance.SNAPSHOT, standby.monotonic_ns))

    standby.windows = standby.create_windows()
    standby.windows.adopt(before, standby.monotonic_ns)
    standby.wait(5)
    for value in range(30, 35):
        standby.read(value, 0, True)
        standby.wait(1)
    first_ten = FUNCTIONS["count"].of(tuple(range(10)), Times((1.0,) * 10), tuple(range(10)))
    (missing,) = standby.windows.missing(100)
    missing.put({0: TagHistory([first_ten], [10 * SECOND])})
    standby.wait(30)
    assert standby.published["hall/readings"][-1][0] == 35


def started_pair(directory, tags, standby_s, until_s, *, is_shared):
    """Return two gateways that read a meter 0.5 s apart. It counts 10 a second."""
    active, standby = PairMember(directory, tags), PairMember(directory, tags)
    standby.is_standby = True
    standby.start(standby_s)
    for second in range(until_s):
        read(active, second + 0.2)
        if second >= standby_s:
            read(standby, second + 0.7) if is_shared else standby.wait_until(second + 0.7)
            active.wait_until(second + 0.7)
            standby.follow(active)
    standby.forget_results()
    return active, standby


def read(site, at_s):
    site.wait_until(at_s)
    site.read("a", {"energy": round(50_000 + 10 * at_s)})


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_window_of_spans_is_marked_until_the_new_gateway_has_all_of_them(tmp_path, is_shared):
    tags = {"a/part": "expr: delta(energy), every: 10s", "a/rolling": "expr: sum(part), over: 40s"}
    _, standby = started_pair(tmp_path, tags, 52, 56, is_shared=is_shared)
    standby.take_over()
    for second in range(56, 125):
        read(standby, second + 0.7)
    results = standby.series("a/rolling")
    assert {value for _, value, quality in results if not quality} <= {400, 405}  # their scans differ
    assert (results[0][2], results[-1][1:]) == (UNCERTAIN | PARTIAL, (400, 0))


@pytest.mark.parametrize("is_shared", [False, True])
def test_the_second_result_of_a_span_adds_up_with_the_next_ones(tmp_path, is_shared):
    tags = {"a/part": "expr: delta(energy), every: 10s"}
    active, standby = started_pair(tmp_path, tags, 12, 29, is_shared=is_shared)
    read(active, 29.2)
    active.wait_until(30)  # it publishes, and fails before its partner knows
    for second in range(29, 52):
        if second == 33:
            standby.take_over()
        read(standby, second + 0.7) if is_shared or second >= 33 else standby.wait_until(second + 0.7)
    assert [active.series("a/part")[-1][0], standby.series("a/part")[0][0]] == [20, 20]
    latest = {start: value for site in (active, standby) for start, value, _ in site.series("a/part")}
    assert sum(latest.values()) == 497 - 2
    assert is_shared or [quality for _, _, quality in standby.series("a/part")] == [
        UNCERTAIN | PARTIAL
    ] * 2 + [0]
