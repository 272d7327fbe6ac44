"""The manual's recipes for meters, with 10 s for a quarter of an hour and 2 minutes for a month."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, UNCERTAIN
from tests.pipeline.windows.span_rig import SpanSite

PAGES = Path(__file__).parents[3] / "docs/connect"
MANUAL = (PAGES / "counters.md").read_text() + (PAGES / "windows.md").read_text()
WORDS = {
    "grid/energy": "a/energy", "grid/price": "a/load", "grid/bought": "a/energy",
    "grid/sold": "b/energy", "grid/net": "c/energy",
    "15m": "10s", "every: day": "every: 10s", "1h": "40s", "every: month": "every: 2m",
}  # fmt: skip


def recipe(directory, name, more=""):
    text = re.search(rf"```yaml {name}\n(.*?)```", MANUAL, re.DOTALL)[1]
    text = re.sub("|".join(WORDS), lambda match: WORDS[match[0]], text).replace(
        "every: 10s", "every: 10s" + more
    )
    tags = {
        f"x/{tag}": keys for tag, keys in re.findall(r"^ +([\w-]+): +{(.*?)}(?: +#.*)?$", text, re.MULTILINE)
    }
    site = SpanSite(directory, tags)
    site.energy_keys["c"] = 'at: "hr:2", type: int32, range: [-1000000, 1000000]'
    site.edit_while_stopped(tags)
    return site


@pytest.mark.parametrize("clock_error_s", [-2, 0, 2])
def test_cost_under_a_changing_tariff(tmp_path, clock_error_s):
    site = recipe(tmp_path, "tariff")
    for second in range(240):
        site.run(1, a={"energy": 50_000 + second, "load": 5 if second + clock_error_s < 200 else 13})
    assert site.current("x/bill") == (80 * 5 + 40 * 13, 0)


@pytest.mark.parametrize("late", ["", ", late: 1m"])
def test_a_balance_that_goes_negative(tmp_path, late):
    site = recipe(tmp_path, "balance", late)
    for second in range(30):
        site.run(1, a={"energy": 1000}, b={"energy": 850 + 10 * second}, c={"energy": 150 - 10 * second})
    assert site.series("x/balance")[1:] == site.series("x/net-day")[1:] == [(10, -100, 0), (20, -100, 0)]


def test_windows_of_windows(tmp_path):
    site = recipe(tmp_path, "nested")
    for second in range(240):
        site.run(1, a={"energy": 50_000 + second})
        assert second < 60 or site.current("x/rolling") == (40, 0)
    assert site.current("x/monthly") == (120, 0)


def count(site, until_s):
    """Count one unit a second."""
    while site.now_s < until_s:
        site.run(1, a={"energy": 50_000 + int(site.now_s)})


@pytest.mark.parametrize("stops", [[123], [173], [173, 176, 234]])
def test_a_restart_within_an_inner_span_leaves_windows_of_windows_exact(tmp_path, stops):
    site = recipe(tmp_path, "nested")
    for stop_s in stops:
        count(site, stop_s)
        site.restart(2)
    count(site, 245)
    assert {(value, quality) for at, value, quality in site.series("x/rolling") if at > 120} == {(40, 0)}
    assert site.current("x/monthly") == (120, 0)


@pytest.mark.parametrize("loss", ["off", "power cut", "earlier gap", "correction"])
def test_a_restart_hides_no_missing_inner_span(tmp_path, loss):
    site = recipe(tmp_path, "nested", ", late: 1m" if loss == "correction" else "")
    count(site, 203)
    saved = site.saved()
    if loss == "power cut":
        count(site, 223)
        site.start(225, saved)
    else:
        site.restart(2 if loss == "correction" else 20)
    if loss == "earlier gap":
        count(site, 234)
        site.restart(1)
    count(site, 241)
    assert site.current("x/monthly")[1] == UNCERTAIN | PARTIAL
    assert loss == "correction" or site.current("x/rolling")[1] == UNCERTAIN | PARTIAL


def test_a_running_peak_waits_for_the_first_inner_span(tmp_path):
    peak = "expr: max(part), every: 2m, so_far: true"
    site = SpanSite(tmp_path, {"x/part": "expr: delta(a/energy), every: 20s", "x/peak": peak})
    count(site, 135)
    assert site.current("x/peak") == (None, BAD | NOT_YET_READ)


def play(site, loads, *, away=range(0), off=range(0), restart_at=None):
    """Count `loads[second]` in each second. Return the times at which the alarm was active."""
    energy, active = 50_000, set()
    for second, load in enumerate(loads):
        energy += load
        if second == off.start and off:
            site.restart(len(off))
        if second == restart_at:
            site.restart()
        if second not in off:
            site.run(1, a=None if second in away else {"energy": energy})
            active |= {second} if site.alarms.get("x/load-15:high").state.is_active else set()
    return active


@pytest.mark.parametrize("late", ["", ", late: 1m"])
@pytest.mark.parametrize(
    "outage", [{"away": range(25, 68)}, {"off": range(25, 68)}, {"away": range(25, 68), "restart_at": 73}]
)
def test_an_outage_sets_no_peak_and_raises_no_alarm(tmp_path, outage, late):
    site = recipe(tmp_path, "peak", late)
    assert not play(site, [10] * 120, **outage)
    assert site.current("x/peak-15")[0] == 400
    assert sum({start: value or 0 for start, value, _ in site.series("x/energy-15")}.values()) == 1190


@pytest.mark.parametrize("loads", [[10] * 25 + [30] * 43 + [10] * 52, [10] * 69 + [200] + [10] * 50])
def test_an_overload_that_the_readings_prove_alarms(tmp_path, loads):
    site = recipe(tmp_path, "peak")
    assert min(play(site, loads, away=range(25, 68))) == 69
    assert site.current("x/peak-15")[0] > 700


@pytest.mark.parametrize(("alarm", "load"), [("high: 50", 9), ("low: 50", 1)])
def test_an_estimate_ends_no_alarm(tmp_path, alarm, load):
    site = SpanSite(tmp_path, {"a/used": f"expr: delta(energy), every: 10s, alarm: {{{alarm}}}"})
    for second in range(19):
        site.run(1, a={"energy": 50_000 + load * second})
    site.run(2, a={"energy": 50_000 + load * 19})
    site.run(9, a={"energy": 10 if load == 9 else 90})
    assert [state.is_active for _, state in site.alarm_changes if state.is_active is False] == []
    assert site.alarm_changes


def rate_alarm(directory, loads, *, reset_at=None, away=range(0)):
    """Return the times at which a `rate` alarm on a `delta` was active."""
    keys = "expr: delta(energy), every: 10s, alarm: {rate: {limit: 50, over: 5s}}"
    site, energy, active = SpanSite(directory, {"a/used": keys}), 50_000, set()
    for second, load in enumerate(loads):
        energy = load if second == reset_at else energy + load
        site.run(1, a=None if second in away else {"energy": energy})
        active |= {second for alarm in site.alarms.all() if alarm.state.is_active}
    return active


def test_an_estimate_ends_no_rate_alarm(tmp_path):
    active = rate_alarm(tmp_path, [1] * 20 + [10] * 50, reset_at=35)
    assert set(range(29, 49)) <= active
    assert 69 not in active


@pytest.mark.parametrize(("load", "is_raised"), [(10, False), (40, True)])
def test_an_outage_raises_a_rate_alarm_only_with_proof(tmp_path, load, is_raised):
    active = rate_alarm(tmp_path, [10] * 29 + [load] * 39 + [10] * 32, away=range(29, 68))
    assert bool(active) is is_raised


@pytest.mark.parametrize("load", [10, 30])
@pytest.mark.parametrize("outage", [{"away": range(15, 68)}, {"off": range(15, 68)}])
@pytest.mark.parametrize(
    "keys",
    [
        "expr: sum(part), every: 40s, alarm: {high: 450}",
        "expr: sum(part), every: 40s, late: 1m, alarm: {high: 450}",
        "expr: sum(part), every: 40s, so_far: true, alarm: {high: 450}",
        "expr: sum(part), over: 40s, alarm: {high: 450}",
        "expr: mean(part), every: 40s, alarm: {high: 120}",
        "expr: last(part), over: 20s, alarm: {high: 120}",
    ],
)
def test_an_earlier_outage_raises_an_alarm_of_outer_spans_only_with_proof(tmp_path, keys, outage, load):
    site = SpanSite(tmp_path, {"x/part": "expr: delta(a/energy), every: 10s", "x/load-15": keys})
    assert bool(play(site, [10] * 15 + [load] * 53 + [10] * 52, **outage)) is (load == 30)


def test_an_outage_within_the_outer_span_counts_in_full(tmp_path):
    keys = "expr: sum(part), every: 1m, alarm: {high: 610}"
    site = SpanSite(tmp_path, {"x/part": "expr: delta(a/energy), every: 10s", "x/load-15": keys})
    assert play(site, [10] * 80 + [40] + [10] * 39, away=range(65, 108))
