"""After a reload, restart or takeover at any moment, a result is that of an uninterrupted run, or marked."""

from __future__ import annotations

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.windows.interruption_rig import Kill, Run, readings
from tests.pipeline.windows.span_rig import SpanSite

pytestmark = pytest.mark.slow

EVENTS = ["reload", "restart", "takeover", "cold takeover"]
MOMENTS = range(28, 43)  # around the end of each kind of span
NEAREST = (29, 30, 39)
CALCULATED = {
    "double": "expr: load * 2",
    "added": "expr: prev + load, start: 0",
    "highest": 'expr: "max(prev, load)", start: 0',
    "step": "expr: energy - prev(energy)",
    "rate": "expr: (energy - prev(energy)) / dt",
    "rise": "expr: prev + energy - prev(energy), start: 0",
    "edges": 'expr: "prev + (1 if running and not prev(running) else 0)", start: 0',
    "integral": "expr: prev + load * dt, start: 0",
    "smooth": "expr: despike(load)",
    "used": "expr: delta(energy), every: 10s",
    "cost": "expr: used * 3",
    "billed": "expr: prev + used, start: 0",
    "growth": "expr: used - prev(used)",
    "nested": "expr: sum(used), every: 30s",
    "top": "expr: max(used), over: 30s",
}
CALLS = {
    **dict.fromkeys(("mean", "std", "min", "max", "count", "first", "last"), "load"),
    **dict.fromkeys(("total", "slope", "stuck"), "load"),
    **dict.fromkeys(("hours", "share", "starts"), "running"),
    "delta": "energy",
    "percentile": "load, 50",
}
SPANS = {
    "every": "every: 10s",
    "over": "over: 10s",
    "so-far": "every: 30s, so_far: true",
    "late": "every: 10s, late: 20s",
    "while": "while: running",
}
WINDOWS = {
    f"{function}-{kind}": f'expr: "{function}({argument})", {span}'
    for function, argument in CALLS.items()
    for kind, span in SPANS.items()
}
WITH_GAP = ["restart", "cold takeover"]  # an integral omits that time, so the law applies to its steps


def check_law(directory, tags, event, moments, seed=0):
    tags, scans = {f"a/{name}": keys for name, keys in tags.items()}, readings(seed)
    expected = Run(directory, tags, scans).shown
    for at in moments:
        shown = Run(directory, tags, scans, event, at).shown
        for name in tags:
            for second, (results, right) in enumerate(zip(shown, expected, strict=True)):
                value, quality = results[name]
                if not quality or event == "reload":  # a reload needs no mark
                    is_same = value == right[name][0] or value == pytest.approx(right[name][0])
                    assert is_same, f"{name} in second {second}, after a {event} in second {at}"
            assert shown[-1][name][1] == expected[-1][name][1], f"{name} stays marked, from second {at}"


def sound_tags(event):
    return {n: keys for n, keys in (CALCULATED | WINDOWS).items() if n != "integral" or event not in WITH_GAP}


@pytest.mark.parametrize("moments", [NEAREST, pytest.param(MOMENTS, marks=pytest.mark.long)])
@pytest.mark.parametrize("event", EVENTS)
def test_a_result_is_that_of_an_uninterrupted_run_or_marked(tmp_path, event, moments):
    check_law(tmp_path, sound_tags(event), event, moments)


@pytest.mark.long
@pytest.mark.parametrize("event", EVENTS)
def test_the_same_with_other_readings_and_moments(tmp_path, event):
    check_law(tmp_path, sound_tags(event), event, range(2, 58), seed=1)


@pytest.mark.parametrize("event", WITH_GAP)
def test_each_step_of_an_integral_is_that_of_an_uninterrupted_run_or_marked(tmp_path, event):
    tags, scans = {f"a/{name}": CALCULATED[name] for name in ("integral", "used")}, readings(0)
    right = [results["a/integral"][0] for results in Run(tmp_path, tags, scans).shown]
    for at in MOMENTS[::5]:
        shown = Run(tmp_path, tags, scans, event, at).shown
        values, marks = zip(*[results["a/integral"] for results in shown], strict=True)
        assert [second for second, mark in enumerate(marks) if mark == UNCERTAIN | PARTIAL] == [at + 1]
        for start, end in ((1, at - 1), (at + 1, len(scans) - 1)):
            assert values[end] - values[start] == pytest.approx(right[end] - right[start])
        assert right[at] <= values[at + 1] <= right[at + 1]


FINISHED = {
    "a/plain": "expr: max(load), every: 10s",
    "a/corrected": "expr: max(peak), every: 20s, late: 20s",
    "a/batch": "expr: delta(energy), while: running",
}
RISING = {  # within the first two minutes
    "a/today": "expr: delta(energy), every: day, so_far: true",
    "a/batches": "expr: count(batch), every: day, so_far: true",
    "a/short": "expr: delta(energy), every: 2s",
    "b/of-short": "expr: sum(a/short), every: 10m, so_far: true",
    "b/sliding": "expr: sum(a/plain), over: 2m",
    "c/of-late": "expr: sum(a/corrected), every: day, so_far: true",
}


@pytest.mark.parametrize("name", FINISHED)
@pytest.mark.parametrize("commits", [False, True])
def test_a_kill_takes_back_no_finished_span(tmp_path, name, commits):
    """Without its commit, a window may repeat a span as partial, and need not show its last result."""
    for at in MOMENTS:
        run = Kill(tmp_path, {name: FINISHED[name]}, at, commits=commits)
        last = max(reversed(run.before[name]), key=lambda result: result.time_s)
        repeated = [result for result in run.after[name] if result.time_s <= last.time_s]
        assert all(result[:3] == last[:3] or result.quality for result in repeated), f"second {at}"
        if commits and name != "a/plain":
            assert [result[:3] for result in repeated] == [last[:3]], f"second {at}"


def test_a_kill_takes_back_no_delivered_count(tmp_path):
    for at in MOMENTS:
        run = Kill(tmp_path, FINISHED | RISING, at, commits=True)
        for name in RISING.keys() - {"a/short"}:
            values = [result.value for result in run.after[name] if result.value is not None]
            assert min(values) >= run.before[name][-1].value, f"{name}, after a kill in second {at}"


def alarm_after_an_outage(directory, event, *, later_load, keys="every: 40s", at=55):
    """Return whether a sum raises its alarm in the span from 40 s, whose first part ends a long outage."""
    tags = {
        "a/part": "expr: delta(energy), every: 10s",
        "a/whole": f"expr: sum(part), {keys}, alarm: {{high: 450}}",
    }
    loads = [10] * 60 + [later_load] * 20 + [10] * 10
    scans = [None if 15 <= n < 43 else {"energy": 50_000 + sum(loads[:n])} for n in range(len(loads))]
    run = Run(directory, tags, scans, event, at if event else None)
    assert max(shown["a/whole"][0] or 0 for shown in run.shown) > 450
    return bool(run.alarm_changes)


@pytest.mark.parametrize("keys", ["every: 40s", "every: 40s, so_far: true"])
@pytest.mark.parametrize("later_load", [10, 30])
@pytest.mark.parametrize("event", [None, *EVENTS])
def test_a_sum_remembers_that_it_contains_an_earlier_outage(tmp_path, event, later_load, keys):
    assert alarm_after_an_outage(tmp_path, event, later_load=later_load, keys=keys) is (later_load == 30)


@pytest.mark.parametrize("event", [None, "takeover", "cold takeover"])
def test_the_partner_gets_the_proven_value_of_an_estimate(tmp_path, event):
    scans = [None if 15 <= second < 43 else {"energy": 50_000 + 10 * second} for second in range(58)]
    run = Run(tmp_path, {"a/used": CALCULATED["used"]}, scans, event, 55 if event else None)
    assert run.site.current("a/used")[0] == 350
    assert run.site.hub.derived.proven_value("a/used", 350) == pytest.approx(100, abs=20)


def test_a_standby_that_started_later_learns_of_the_outage(tmp_path):
    assert not alarm_after_an_outage(tmp_path, "takeover", later_load=10, at=65)


@pytest.mark.parametrize("event", ["restart", "takeover"])
def test_a_sum_with_late_remembers_the_outage(tmp_path, event):
    assert not alarm_after_an_outage(tmp_path, event, later_load=10, keys="every: 40s, late: 1m")


def test_a_corrected_unit_label_leaves_a_total_unconverted(tmp_path):
    tags = {"a/used": CALCULATED["used"], "a/added": "expr: prev + load / 1, start: 0.0, unit: Wh"}
    site = SpanSite(tmp_path, tags)
    site.run(3, a={"load": 1000})
    corrected = tags["a/added"].replace("Wh", "kWh, corrected_unit: {from: Wh, to: kWh}")
    site.reload(tags | {"a/added": corrected})
    site.run(1, a={"load": 1000})
    assert site.current("a/added") == (4000, 0)


@pytest.mark.parametrize("edit", [SpanSite.reload, SpanSite.edit_while_stopped])
@pytest.mark.parametrize(("keys", "step"), [("", 5), (", scale: 10", 0)])
def test_a_total_keeps_the_step_when_its_input_is_renamed(tmp_path, edit, keys, step):
    def tags(name, keys=""):
        total = f"expr: prev + {name} - prev({name}), start: 0"
        meter = f'at: "hr:20", type: uint16{keys}'
        return {"a/used": CALCULATED["used"], f"a/{name}": meter, "a/rise": total}

    site = SpanSite(tmp_path, tags("water"))
    site.run(2, a={"water": 100})
    edit(site, tags("mains", keys))
    site.run(2, a={"mains": 105})
    assert site.current("a/rise") == (step, 0 if step else UNCERTAIN | PARTIAL)
