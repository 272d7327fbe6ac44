"""A span that may be wrong is marked, and its alarm follows what the readings prove."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from gateway.core.aggregates.time_functions import FUNCTIONS, Times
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


@pytest.mark.parametrize(
    "span", ["every: 10s", "over: 10s", "every: 1m, so_far: true", "every: 10s, late: 1m"]
)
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
    assert site.current("x/other") in {(20, MARKED), (peak, MARKED)}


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


@pytest.mark.parametrize("interruption", ["restart", "kill", "outage"])
@pytest.mark.parametrize("per_s", [3, 8, 100])
@pytest.mark.parametrize("span", ["every: 10s", "over: 10s"])
def test_a_backlog_gives_no_wrong_and_good_span_and_no_alarm(tmp_path, interruption, per_s, span):
    site, queue, leak_s = (
        SpanSite(tmp_path, {"a/used": f"expr: delta(energy), {span}, alarm: {{high: 140}}"}),
        [],
        143,
    )
    for second in range(155):
        queue.append((second, 50_000 + 10 * second + 200 * (second >= leak_s)))
        if second == 23:
            saved = site.saved() if interruption == "restart" else ()
            site.read("a", None)
        if 23 <= second < 77:
            if interruption == "outage":
                site.wait_until(second + 1)
            continue
        if second == 77 and interruption != "outage":
            site.start(second, saved)
            site.wait_until(second)
        for _ in range(min(per_s, len(queue))):
            site.report("a", *queue.pop(0))
        site.wait_until(second + 1)
    before_leak = [result for result in site.results()["a/used"] if result.published_s <= leak_s]
    assert max(result.value for result in before_leak if not result.quality) == 100
    assert before_leak[-1][1:3] == (100, 0)
    assert site.alarm_changes[0][0] == (150 if "every" in span else leak_s + 1), site.series("a/used")


def test_a_meter_that_is_always_late_has_good_spans_again(tmp_path):
    site = SpanSite(tmp_path, {"a/used": "expr: delta(energy), every: 10s"})
    for second in range(60):
        site.report("a", second - 15, 50_000 + 10 * second)
        site.wait_until(second + 1)
    assert site.series("a/used")[2:] == [(start, 100, 0) for start in (20, 30, 40, 50)]


@pytest.mark.parametrize("event", ["reload", "restart"])
@pytest.mark.parametrize(("jump", "mark"), [(2000, 0), (100_000, MARKED)])
def test_a_too_fast_rise_marks_a_sum_before_its_meter_has_shown_a_pace(tmp_path, event, jump, mark):
    tags = {"x/sum": "expr: delta(a/energy + b/energy), every: 10s"}
    site = SpanSite(tmp_path, tags)
    for second in range(40):
        if second == 22:
            site.reload(tags) if event == "reload" else site.restart()
        site.run(1, a={"energy": 80_000 + jump * (second >= 24)}, b={"energy": 900_000 + 10 * second})
    assert site.series("x/sum")[-2:] == [(20, 100 + jump, mark), (30, 100, 0)]


@pytest.mark.parametrize(
    "keys",
    [
        'expr: "max(prev, used)", start: 0, alarm: {high: 140}',
        "expr: used + prev(used), alarm: {high: 280}",
        "expr: prev or used > 140, start: false, alarm: {when: true}",
    ],
)
@pytest.mark.parametrize("event", [None, "reload", "restart"])
def test_a_tag_with_prev_alarms_after_an_outage_only_with_proof(tmp_path, keys, event):
    tags = {"a/used": "expr: delta(energy), every: 10s", "a/figure": keys}
    site = SpanSite(tmp_path, tags)
    for second in range(115):
        if event and second == 75:
            site.reload(tags) if event == "reload" else site.restart()
        energy = 50_000 + 10 * second + 100 * (second >= 103)
        site.run(1, a=None if 24 <= second < 65 else {"energy": energy})
    assert [at_s for at_s, _ in site.alarm_changes][:1] == [110]


@pytest.mark.parametrize("saved_s", [None, 5, 25, 45, 62, 78])
@pytest.mark.parametrize(
    ("killed_s", "off_s"), [(79, 3), (79, 14), (83, 1), (83, 14), (83, 30), (93, 1), (93, 50)]
)
def test_a_sum_of_inner_spans_alarms_after_a_crash_only_with_proof(tmp_path, saved_s, killed_s, off_s):
    tags = {
        "x/short": "expr: delta(a/energy + b/energy), every: 10s",
        "x/added": "expr: sum(short), every: 40s, alarm: {high: 85}",
    }
    site, file = CommittingSite(tmp_path, tags), []
    while (second := int(site.now_s)) < 245:
        if second == saved_s:
            file = site.saved()
            site.windows.take_unsaved()
        if second == killed_s:
            site.stopped_ns = site.clock.wall_ns()
            site.start(second + off_s, [*file, *site.windows.take_unsaved()])
            continue
        site.run(1, a={"energy": 50_000 + second + 10 * (second > 210)}, b={"energy": 90_000 + second})
    assert [at_s for at_s, _ in site.alarm_changes][:1] == [240], (
        site.series("x/short"),
        site.series("x/added"),
    )


@pytest.mark.parametrize("query_s", [1, 7])
@pytest.mark.parametrize("leak", [0, 1000])
def test_a_span_that_the_history_completes_after_a_crash_knows_of_its_outage(tmp_path, query_s, leak):
    tags = {
        "a/used": "expr: delta(energy), every: 10s, alarm: {high: 140}",
        "a/added": "expr: sum(used), every: 1m, alarm: {high: 700}",
    }
    site = SpanSite(tmp_path, tags)
    for second in range(68):
        if second == 66:
            saved = site.saved()
        site.run(1, a=None if 24 <= second < 63 else {"energy": 50_000 + 10 * second})
    site.stopped_ns = site.clock.wall_ns()
    end_ns = site.stopped_ns + 2 * SECOND
    plan = site.compiled.windows
    plan = replace(plan, recorded={source: range(len(source)) for source in plan.groups[0].sources})
    site.compiled = replace(site.compiled, windows=plan)
    site.start(75, saved)
    for second in range(75, 121):
        if second == 75 + query_s:
            [request] = [gap for gap in site.windows.missing(1000) if gap.to_ns == end_ns]
            stored = FUNCTIONS["delta"].of((50_660, 50_670 + leak), Times(()), ())
            request.put({0: TagHistory([stored], [2 * SECOND])})
        site.run(1, a={"energy": 50_000 + 10 * second + leak})
    assert (60, 440 + leak, MARKED) in site.series("a/used")
    assert site.alarms.get("a/added:high").state.is_active is bool(leak)
    assert leak or not site.alarm_changes
