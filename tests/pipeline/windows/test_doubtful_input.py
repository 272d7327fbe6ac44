"""Delayed, repeated and incomplete input gives a right or a marked span, and the alarms that it justifies."""

from __future__ import annotations

import random

import pytest

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.kit.messages.redeliveries import mark_possible_repeats
from tests.pipeline.windows import window_model as model
from tests.pipeline.windows.generated_sites import TICK, Gateway, Message
from tests.pipeline.windows.span_rig import SpanSite
from tests.pipeline.windows.window_model import S
from tests.support.seeds import seeds

MARKED = UNCERTAIN | PARTIAL
INPUTS = {"mean": "load", "total": "load", "delta": "energy", "hours": "running", "starts": "running"}


@seeds(4, of=100)
def test_a_span_is_right_for_the_events_that_have_arrived_or_is_marked(tmp_path, seed):
    """The device stalls for less than a span, and then sends its buffer by time or tag by tag."""
    chance, arrivals, stalled_until = random.Random(seed), [], 0
    tags = {f"b/{name}": f"expr: {name}({tag}), every: 10s" for name, tag in INPUTS.items()}
    site = Gateway(tmp_path, tags)
    for second in range(120):
        if 10 < second < 90 and second > stalled_until + 2 and chance.random() < 0.15:
            stalled_until = second + chance.randint(2, 9)
        values = {"load": chance.randrange(100), "energy": 50_000 + 10 * second, "running": second % 2 == 0}
        arrivals += [(max(second, stalled_until), second, tag, value) for tag, value in values.items()]
    arrivals.sort(key=lambda event: (event[0], event[2] if seed % 2 else ""))
    for arrived, dated, tag, value in arrivals:
        site.receive(Message("b", arrived * S + TICK, events=((dated * S + TICK, {tag: value}),)), "rows")
    for name, tag in INPUTS.items():
        results = site.results()[f"b/{name}"][1:]
        assert not results[-1].quality
        for result in (result for result in results if not result.quality):
            start = round(result.time_s) * S
            readings = [
                model.Reading(value, dated * S + TICK, arrived * S + TICK)
                for arrived, dated, each, value in arrivals
                if each == tag and arrived * S < start + 10 * S
            ]
            right, _ = model.result(name, None, *model.timeline(readings), start, start + 10 * S)
            assert result.value == pytest.approx(right, abs=1e-6), (name, result)


@pytest.mark.parametrize("span", ["every: 10s", "over: 10s"])
def test_a_short_stall_raises_no_alarm(tmp_path, span):
    site = SpanSite(tmp_path, {"a/used": f"expr: delta(energy), {span}, alarm: {{high: 120}}"})
    for second in range(60):
        site.wait_until(34 if 26 <= second < 34 else second)
        site.report("a", second, 50_000 + 10 * second)
    assert not site.raised(), site.series("a/used")


def test_an_event_takes_effect_before_a_newer_one_of_another_tag(tmp_path):
    site = Gateway(tmp_path, {f"b/{tag}s": f"expr: mean({tag}), every: 10s" for tag in ("load", "peak")})
    site.read("b", {})
    for dated, tag in ((15, "peak"), (14.5, "load")):
        site.receive(Message("b", 15 * S, events=((round(dated * S), {tag: 100}),)), "rows")
    site.wait_until(20)
    assert (site.current("b/loads"), site.current("b/peaks")) == ((55, 0), (50, 0))


def test_a_meter_that_uploads_regularly_has_good_spans(tmp_path):
    site = SpanSite(tmp_path, {"a/used": "expr: delta(energy), every: 10s"})
    for second in range(60):
        site.wait_until((second + 2) // 5 * 5 + 2)
        site.report("a", second, 50_000 + 10 * second)
    assert site.series("a/used")[2:] == [(start, 100, 0) for start in (20, 30, 40, 50)]


def test_an_older_event_marks_a_sliding_window_for_as_long_as_it_counts(tmp_path):
    site = SpanSite(tmp_path, {"a/top": "expr: max(peak), over: 10s"})
    site.run(30, a={"peak": 1})
    site.late_peak("a", 22, 99)
    site.run(15, a={"peak": 1})
    assert {result[1:] for result in site.series("a/top") if result[0] > 20} == {(99, MARKED), (1, 0)}


def test_counts_of_a_possible_repeat_are_marked(tmp_path):
    calls = {"seen": "count(running)", "on": "starts(running)", "off": "count(not running)"}
    tags = {f"a/{name}": f"expr: {call}, every: 10s" for name, call in calls.items()}
    tags["a/edges"] = "expr: prev + (1 if running and not prev(running) else 0), start: 0"
    tags |= {"a/added": "expr: delta(edges), every: 10s", "a/share": "expr: share(running), every: 10s"}
    site = SpanSite(tmp_path, tags)
    site.read("a", {})
    layout, column = site.hub.image.place("a", "running")
    for second in range(1, 42):
        site.wait_until(second + 0.5)
        batch = Batch(
            layout=layout, columns=(column,), values=(second % 2 == 1,), kind=BatchKind.EVENT,
            cause=BatchCause.EVENT, received_ns=site.clock.wall_ns(), monotonic_ns=site.clock.now_ns,
        )  # fmt: skip
        mark_possible_repeats([batch] * (second in {24, 25}))
        site.hub.put(batch)
    for name in (*calls, "added"):
        assert [quality for _, _, quality in site.series(f"a/{name}")[1:]] == [0, MARKED, 0], name
    assert site.series("a/share")[2] == (20, 0.5, 0)


@pytest.mark.parametrize("span", ["every: 10s", "over: 10s", "every: 10s, late: 1m"])
@pytest.mark.parametrize("call", ["max(group)", "mean(group)", "percentile(group, 50)", "total(group)"])
@pytest.mark.parametrize(
    "group", ['"max(a/load, b/load)", alarm: {high: 200}', '"max(usable(a/load, b/load))"']
)
def test_known_inputs_raise_the_alarm_of_a_window_but_do_not_end_it(tmp_path, span, call, group):
    limit = 0.6 if call.startswith("total") else 250
    site = SpanSite(
        tmp_path, {"x/group": f"expr: {group}", "x/w": f'expr: "{call}", {span}, alarm: {{high: {limit}}}'}
    )
    for load, other, is_active in ((20, 20, False), (300, None, True), (210, None, True), (20, 20, False)):
        site.run(25, a={"load": load}, b=other and {"load": other})
        assert site.alarms.get("x/w:high").state.is_active is is_active, site.series("x/w")
        assert site.current("x/w")[1] == (0 if other else MARKED)


@pytest.mark.parametrize("span", ["every: 10s", "over: 10s"])
@pytest.mark.parametrize("is_added", [False, True])
def test_a_meter_that_reads_zero_across_an_early_crash_raises_no_alarm(tmp_path, span, is_added):
    others = {"a/other": "expr: mean(load), every: 20s"}
    tags = others | {"a/used": f"expr: delta(energy), {span}, alarm: {{high: 140}}"}
    site, file = SpanSite(tmp_path, others if is_added else tags), []
    if is_added:
        site.edit_while_stopped(tags)
    for second in range(50):
        if site.windows.pop_finished_ns() > 60 * S:  # otherwise it waits for the regular save
            file = site.saved()
        if second == 15:
            site.stopped_ns = site.clock.wall_ns()
            site.start(second, file)
        energy = 50_000 + 10 * second + 200 * (second >= 43)
        site.run(1, a={"energy": 0 if 12 <= second < 24 else energy})
    assert site.alarm_changes[0][0] == (50 if "every" in span else 44)
