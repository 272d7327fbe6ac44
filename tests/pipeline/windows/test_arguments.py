"""An expression within a window loses nothing that the window would get from a tag."""

from __future__ import annotations

import random

import pytest

from gateway.core.batch import BatchCause
from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.calculated.replay_rig import SITE, X, started
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.windows.span_rig import SpanSite
from tests.support.seeds import seeds

MARKED = UNCERTAIN | PARTIAL
HOTTEST = 'expr: "max(a/load, b/load)", alarm: {high: 200}'


@seeds(2, of=30)
@pytest.mark.parametrize("span", ["every: 10s", "every: 10s, late: 1m"])
@pytest.mark.parametrize("hottest", ["hottest", "max(a/load, b/load)"])
def test_a_condition_counts_while_the_known_inputs_settle_it(tmp_path, seed, span, hottest):
    chance = random.Random(seed)
    site = SpanSite(
        tmp_path,
        {
            "x/hottest": HOTTEST,
            "x/hot": f'expr: "hours({hottest} > 250)", {span}, alarm: {{high: {4.5 / 3600}}}',
            "x/cool": f'expr: "hours({hottest} < 250)", {span}',
        },
    )
    seconds = [(chance.choice([20, 210, 300, 300]), chance.random() < 0.6) for _ in range(40)]
    for load, is_lost in seconds:
        site.run(1, a={"load": load}, b=None if is_lost else {"load": 20})
    hot = [sum(load > 250 for load, _ in seconds[at : at + 10]) for at in range(0, 40, 10)]
    cool = [sum(load < 250 and not lost for load, lost in seconds[at : at + 10]) for at in range(0, 40, 10)]
    marks = [MARKED * any(lost for _, lost in seconds[at : at + 10]) for at in range(0, 40, 10)]
    for name, expected in (("x/hot", hot), ("x/cool", cool)):
        assert [round((value or 0) * 3600) for _, value, _ in site.series(name)] == expected
    assert [quality for _, _, quality in site.series("x/hot")][1:] == marks[1:]
    assert ("x/hot" in site.raised()) == (max(hot) > 4)


@pytest.mark.parametrize(
    ("call", "limit", "is_raised"),
    [
        ("max(hottest - 20)", "high: 250", True),
        ("mean(hottest / 2)", "high: 140", True),
        ("total(hottest * 360)", "high: 250", True),
        ("min(400 - hottest)", "low: 150", True),
        ("max(400 - hottest)", "high: 50", False),
        ("min(hottest - 20)", "low: 290", False),
        ("share(hottest < 250)", "low: 0.5", True),
        ("share(hottest < 350)", "high: 0.5", False),
    ],
)
def test_a_bound_raises_only_the_alarm_that_it_justifies(tmp_path, call, limit, is_raised):
    window = f"expr: {call}, every: 10s, alarm: {{{limit}}}"
    site = SpanSite(tmp_path, {"x/hottest": HOTTEST, "x/window": window})
    site.run(25, a={"load": 300}, b=None)
    assert ("x/window" in site.raised()) is is_raised


@pytest.mark.parametrize("argument", ["x/u > 0", "x/u > 0 or y/a"])
def test_a_count_includes_the_events_that_do_not_change_its_argument(argument):
    rig = started(SITE + f"      events: {{expr: count({argument}), every: 1m, late: 2m}}\n")
    rig.hub.derived.replace_windows(TimeWindows(rig.site.windows, wall_ns=rig.now, monotonic_ns=rig.now))
    rig.respond(X)
    rig.wait(75_000)
    for value in (2.0, 3.0):
        rig.put([("x/u", value, rig.now)])
        rig.wait(1000)
    for age_s in (15, 10, 5):
        rig.put([("x/u", 4.0, rig.now - age_s * S)], BatchCause.HISTORY)
        rig.wait(3000)
    rig.wait(40_000)
    assert rig.current("events") == (5, 0)


def test_an_older_event_is_not_compared_with_a_forgotten_past():
    rig = started()
    start_ns = rig.now
    for number in range(30):
        rig.wait(1000)
        rig.put([("x/u", float(number), rig.now)])
    for second in (2.5, 5.5):
        rig.put([("x/u", 100.0, start_ns + int(second * S))], BatchCause.HISTORY)
    assert [value for _, value, _ in rig.late("double")] == [200, 200]
