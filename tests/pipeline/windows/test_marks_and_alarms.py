"""A span that may be wrong is marked, and its alarm follows what the readings prove."""

from __future__ import annotations

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.pipeline.windows.missing import TagHistory
from tests.pipeline.windows.span_rig import CommittingSite, SpanSite
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

MARKED = UNCERTAIN | PARTIAL


@pytest.mark.parametrize("is_saved", [False, True])
@pytest.mark.parametrize(("call", "right"), [("delta(rtu/u)", 100), ("starts(rtu/on)", 5)])
def test_a_backlog_after_a_kill_gives_no_wrong_and_good_span(tmp_path, call, right, is_saved):
    site = WindowsRig(tmp_path, f"w: {{expr: {call}, every: 10s}}")

    def send(second):
        at_ns = START + second * SECOND
        site.put_events(("u", 5000 + 10 * second, at_ns), ("on", second % 2 == 1, at_ns))

    for second in range(60):
        if second == 3:
            saved = tuple(site.windows.states_to_save(lambda: site.now_ns - site.wall_offset_ns))
        if second == 42:
            site.windows = site.create_windows(counts=saved * is_saved, stopped_ns=START + 23 * SECOND)
            for missed in range(23, 42):
                send(missed)
        if 23 <= second < 42:
            site.now_ns += SECOND
        else:
            send(second)
            site.wait(1)
    assert [result[1] for result in site.published["hall/w"][-2:]] == [MARKED, 0]
    assert site.published["hall/w"][-1][0] == right


def test_a_count_that_a_kill_left_without_a_state_is_marked(tmp_path):
    site = WindowsRig(tmp_path, "w: {expr: count(rtu/u), every: 1m}", start_ns=START + 30 * SECOND)
    site.windows = site.create_windows(stopped_ns=START + 20 * SECOND)
    site.put_events(("u", 1, START))  # sent again, unlike those that followed it
    site.wait(30)
    assert site.published["hall/w"] == [(1, MARKED, START)]


@pytest.mark.parametrize("late", ["", ", late: 1m"])
@pytest.mark.parametrize("jump", [2000, 20_000, 100_000, 500_000])
def test_a_too_fast_rise_marks_a_sum_as_it_marks_its_meter(tmp_path, jump, late):
    arguments = {"x/alone": "a/energy", "x/sum": "a/energy + b/energy", "x/tag": "both"}
    tags = {name: f"expr: delta({text}), every: 10s{late}" for name, text in arguments.items()}
    site = SpanSite(tmp_path, tags | {"x/both": "expr: a/energy + b/energy"})
    for second in range(40):
        small = 80_000 + 10 * second + jump * (second >= 24)
        site.run(1, a={"energy": small}, b={"energy": 900_000 + 10 * second})
    mark = MARKED if jump > 2000 else 0
    assert site.series("x/alone")[1:] == [(10, 100, 0), (20, 100 + jump, mark), (30, 100, 0)]
    for name in ("x/sum", "x/tag"):
        assert site.series(name)[1:] == [(10, 200, 0), (20, 200 + jump, mark), (30, 200, 0)]


@pytest.mark.parametrize("away_s", [3, 9, 10, 11, 14, 37])
@pytest.mark.parametrize("leak", [0, 200])
def test_a_sliding_delta_alarms_after_an_outage_only_with_proof(tmp_path, away_s, leak):
    site = SpanSite(tmp_path, {"a/used": "expr: delta(energy), over: 10s, alarm: {high: 140}"})
    leak_s = 24 + away_s + 2
    for second in range(leak_s + 15):
        energy = 50_000 + 10 * second + leak * (second >= leak_s)
        site.run(1, a=None if 24 <= second < 24 + away_s else {"energy": energy})
    assert [at_s for at_s, _ in site.alarm_changes][:1] == ([leak_s + 1] if leak else [])


@pytest.mark.parametrize("span", ["every: 10s", "over: 10s", "every: 1m, so_far: true"])
@pytest.mark.parametrize(("call", "limit", "peak"), [("max", "high: 200", 300), ("min", "low: 10", 5)])
def test_an_extreme_includes_the_bound_that_its_input_showed(tmp_path, span, call, limit, peak):
    other = "min" if call == "max" else "max"
    site = SpanSite(
        tmp_path,
        {
            "x/group": f'expr: "{call}(a/load, b/load)", alarm: {{{limit}}}',
            "x/same": f"expr: {call}(group), {span}, alarm: {{{limit}}}",
            "x/other": f"expr: {other}(group), {span}",
        },
    )
    for second in range(30):
        site.run(1, a={"load": peak if 22 <= second < 25 else 20}, b={"load": 20} if second < 5 else None)
    assert site.current("x/same") == (peak, MARKED)
    assert site.alarms.get(f"x/same:{limit.partition(':')[0]}").state.is_active
    assert site.current("x/other")[0] in {None, 20}


def test_the_history_of_a_restart_hides_no_earlier_gap(tmp_path):
    site = WindowsRig(tmp_path, "w: {expr: count(rtu/u), every: 1m}", start_ns=START + 20 * SECOND)
    site.put_events(("u", 1, site.now_ns))
    site.wait(10)
    site.restart(10)
    site.put_events(("u", 2, START + 31 * SECOND))
    for group in site.windows._groups:
        for missing in group.missing():
            missing.put({0: TagHistory([(0,)], [missing.to_ns - missing.from_ns])})
    site.wait(20)
    assert site.published["hall/w"] == [(2, MARKED, START)]


@pytest.mark.parametrize("saved_s", [None, 5, 25, 45, 62])
@pytest.mark.parametrize("off_s", [1, 14, 30])
def test_a_sum_of_meters_with_the_same_spans_costs_a_peak_no_inner_span(tmp_path, saved_s, off_s):
    meters = "expr: delta(a/energy + b/energy), every: "
    tags = {
        "x/short": meters + "10s",
        "x/pair": meters + "40s",
        "x/mean": "expr: mean(a/load), every: 10s",
        "x/top": "expr: max(mean), every: 40s",
        "x/added": "expr: sum(short), every: 40s",
    }
    site, file = CommittingSite(tmp_path, tags), []
    while (second := int(site.now_s)) < 160:
        if second == saved_s:
            file = site.saved()
            site.windows.take_unsaved()
        if second == 63:
            site.stopped_ns = site.clock.wall_ns()
            site.start(second + off_s, [*file, *site.windows.take_unsaved()])
            continue
        load = 104 if 40 <= second < 50 else 20
        site.run(1, a={"energy": 50_000 + second, "load": load}, b={"energy": 90_000 + second})
    assert {value for start, value, _ in site.series("x/top") if start == 40} == {104}
    assert all(40 <= value <= 80 for start, value, _ in site.series("x/added") if start == 40)
    for name, right in (("x/short", 20), ("x/pair", 80), ("x/added", 80)):
        assert {value for start, value, quality in site.series(name) if start and not quality} == {right}
