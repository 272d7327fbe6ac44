"""Figures that are built on windows: totals, running figures, summed meters and their alarms."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import msgspec
import pytest

from gateway.config.keys.window_keys import parse_every
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.quality import BAD, PARTIAL, SUBSTITUTED, UNCERTAIN
from gateway.pipeline.flow.values.overrides import mark_substituted
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.windows.span_rig import ORIGIN_S, SpanSite

PARTLY = UNCERTAIN | PARTIAL
TOTAL = {
    "a/top": "expr: max(peak), every: 10s, late: 1m",
    "x/twice": "expr: a/top * 2",
    "x/total": "expr: prev + twice, start: 0",
}


def put_result(site, name, start_s, value, cause=BatchCause.EVENT):
    layout, column = site.hub.image.place(*name.split("/"))
    now_ns = site.clock.now_ns
    site.hub.put(
        Batch(layout=layout, values=(value,), columns=(column,), kind=BatchKind.EVENT, cause=cause,
              source_time_ns=(ORIGIN_S + start_s) * S, received_ns=now_ns, monotonic_ns=now_ns)
    )  # fmt: skip


def test_missing_input_gives_a_bad_result_after_the_wait(tmp_path):
    window = "expr: max(load), every: 1h"
    site = SpanSite(tmp_path, {"a/top": window, "b/top": window, "x/both": "expr: a/top + b/top"})
    put_result(site, "a/top", -3600, 1.0)
    site.wait_until(9)
    assert site.series("x/both") == []
    site.wait_until(11)
    put_result(site, "b/top", -3600, 2.0)
    site.wait_until(12)
    assert site.series("x/both") == [(-3600, None, BAD | PARTIAL), (-3600, 3, 0)]


def test_corrections_of_two_inputs_are_joined(tmp_path):
    site = SpanSite(
        tmp_path, TOTAL | {"y/top": "expr: max(a/peak), every: 10s, late: 1m", "x/one": "expr: a/top / y/top"}
    )
    site.run(22, a={"peak": 1})
    site.late_peak("a", 5.5, 7)
    site.late_peak("a", 15.5, 9)
    site.run(8, a={"peak": 1})
    assert {value for _, value, _ in site.series("x/one")} == {1}
    assert site.current("x/total") == (34, 0)


def test_batches_of_several_devices_are_joined(tmp_path):
    tags = {"a/top": "expr: max(load), while: load > 0", "b/top": "expr: max(a/load), while: a/load>0"}
    site = SpanSite(tmp_path, tags | {"x/one": "expr: a/top / b/top"})
    for load in (0, 3, 0, 9, 0):
        site.run(2, a={"load": load})
    assert site.series("x/one") == [(2, 1, 0), (6, 1, 0)]


@pytest.mark.parametrize("is_released_format", [False, True])
def test_restart_does_not_count_the_repeated_span(tmp_path, is_released_format):
    site = SpanSite(tmp_path, TOTAL)
    site.run(22, a={"peak": 1})
    for _ in range(2):
        saved = site.saved()
        if is_released_format:
            saved = [msgspec.structs.replace(count, span_ns=None, before=None) for count in saved]
        site.start(site.now_s, saved)
        site.run(10, a={"peak": 1})
    assert site.current("x/total")[0] == 8


def test_span_that_is_reported_again_after_a_crash_replaces_its_share(tmp_path):
    site = SpanSite(tmp_path, TOTAL)
    site.run(22, a={"peak": 1})
    site.start(23, list(site.hub.counts()))
    put_result(site, "a/top", 10, 5.0)
    assert site.current("x/total") == (12, 0)


def test_reload_keeps_totals_and_correctable_spans(tmp_path):
    site = SpanSite(tmp_path, TOTAL)
    site.run(22, a={"peak": 1})
    site.reload(TOTAL | {"x/new": "expr: twice + 1", "x/fresh": "expr: prev + twice, start: 0"})
    assert [site.current(f"x/{tag}")[0] for tag in ("twice", "total", "new", "fresh")] == [2, 4, 3, 0]
    site.late_peak("a", 5.5, 7)
    site.run(10, a={"peak": 1})
    assert [site.current(f"x/{tag}")[0] for tag in ("total", "fresh")] == [18, 2]


def test_spans_count_after_the_clock_is_set_back(tmp_path):
    site = SpanSite(tmp_path, TOTAL)
    site.run(35, a={"peak": 1})
    site.step_ns = -22 * S
    site.hub.derived.on_clock_step()
    site.run(30, a={"peak": 1})
    assert site.current("x/total")[0] == 2 * len(site.series("a/top")) == 14


def test_override_is_shown_at_once_and_is_no_span(tmp_path):
    site = SpanSite(tmp_path, TOTAL | {"x/spans": "expr: count(twice), every: 30s"})
    site.run(12, a={"peak": 1})
    site.hub.override({"a/top": mark_substituted(5.0)})
    assert site.current("x/twice") == (10, UNCERTAIN | SUBSTITUTED)
    site.run(10, a={"peak": 3})
    site.hub.override({})
    assert site.current("x/twice") == (6, 0)
    site.run(10, a={"peak": 3})
    assert site.current("x/total")[0] == 2 + 10 + 6
    assert site.current("x/spans") == (2, PARTLY)


def test_tag_with_a_live_input_is_calculated_once_for_each_batch(tmp_path):
    site = SpanSite(tmp_path, TOTAL | {"x/calls": "expr: prev + 1 + 0 * (a/top + twice + b/load), start: 0"})
    site.read("b", {})
    site.run(12, a={"peak": 1})
    site.read("b", {})
    site.run(10, a={"peak": 1})
    assert site.current("x/calls") == (3, 0)


@pytest.mark.parametrize("so_far", ["", ", so_far: true"])
@pytest.mark.parametrize("spans", ["every: 10s", "while: a/running", "while: a/load > 1", "over: 10s"])
def test_results_of_one_instant_are_not_mixed_with_older_ones(tmp_path, spans, so_far):
    window = f"expr: mean(a/load), {spans}{'' if 'over' in spans else so_far}"
    tags = {"x/heat": window, "y/power": window, "y/twice": "expr: power * 2"}
    tags |= {"y/cost": "expr: twice * b/load", "z/ratio": "expr: y/cost / x/heat"}
    site = SpanSite(tmp_path, tags | {"z/top": "expr: max(ratio), every: 20s"})
    for load in (1, 5, 90, 1, 7, 30, 1, 1):
        site.run(4, b={"load": 3}, a={"load": load, "running": load > 1})
    assert {round(value, 6) for _, value, _ in site.series("z/ratio") if value is not None} == {6}


def test_equal_results_from_different_spans_count_in_a_window(tmp_path):
    tags = {"a/used": "expr: max(load), every: 5s", "b/price": "expr: max(load), every: 10s"}
    site = SpanSite(tmp_path, tags | {"x/cost": "expr: mean(a/used * b/price), every: 20s"})
    for seconds, load in ((35, 1), (26, 5)):
        site.run(seconds, a={"load": load}, b={"load": 2})
    assert site.series("x/cost")[1:] == [(20, 4, 0), (40, 10, 0)]


@pytest.mark.parametrize("argument", ["top", "top * 1"])
@pytest.mark.parametrize("so_far", ["", ", so_far: true"])
def test_window_follows_an_inner_window_with_the_same_spans(tmp_path, argument, so_far):
    tags = {"a/outer": f"expr: last(b/{argument}), every: 10s", "b/short": "expr: max(load), every: 5s"}
    for name, source in (("b/top", "load"), ("b/demand", "short")):
        tags[name] = f"expr: max({source}), every: 10s{so_far}"
    site = SpanSite(tmp_path, tags)
    for load in range(6):
        site.run(5, b={"load": load})
    assert site.series("a/outer")[1:] == [(10, 3, 0), (20, 5, 0)]


@pytest.mark.parametrize(
    "tags",
    [
        {"a/outer": "expr: max(top), every: 10s"},
        {"a/same": "expr: top * 1", "a/outer": "expr: last(same), every: 10s"},
        {"a/outer": "expr: max(sum(*/top)), every: 10s"},
        {"b/middle": "expr: max(a/top), every: 10s", "a/outer": "expr: max(b/middle), every: 10s"},
    ],
)
def test_window_of_a_window_in_the_same_device_has_the_same_span(tmp_path, tags):
    site = SpanSite(tmp_path, {"a/top": "expr: max(load), every: 10s"} | tags)
    for load in (1, 2, 3):
        site.run(10, a={"load": load})
    assert site.series("a/outer") == [(0, 1, 0), (10, 2, 0), (20, 3, 0)]


def test_rolling_sum_always_has_the_same_number_of_spans(tmp_path):
    tags = {"a/top": "expr: max(load), every: 5s", "x/rolling": "expr: sum(a/top), over: 15s"}
    site = SpanSite(tmp_path, tags)
    values = set()
    for _ in range(60):
        site.run(1, a={"load": 400})
        values.add(site.current("x/rolling"))
    assert {value for value, quality in values if not quality} == {1200}


def test_span_of_a_crash_counts_if_it_is_reported_after_a_newer_one(tmp_path):
    site = SpanSite(tmp_path, TOTAL)
    site.run(22, a={"peak": 1})
    site.start(30, list(site.hub.counts()))
    site.run(10, a={"peak": 1})
    put_result(site, "a/top", 20, 5.0, BatchCause.HISTORY)
    site.run(1, a={"peak": 1})
    assert (20, 10, 0) in site.series("x/twice")
    assert site.current("x/total") == (2 + 2 + 10 + 2, 0)


def test_running_figures_stay_within_their_span(tmp_path):
    today = "expr: delta(energy), every: 20s, so_far: true"
    tags = {"a/today": today, "b/today": today, "x/both": "expr: a/today + b/today"}
    site = SpanSite(tmp_path, tags | {"x/top": "expr: max(both), every: 20s"})
    for seconds, energy in ((15, 5000), (10, 5900), (15, 6000)):
        site.run(seconds, a={"energy": energy}, b={"energy": energy})
    expected = [(10, 0, 0), (19.999, 900, 0), (20, 0, 0), (30, 100, 0), (40, 0, 0)]
    assert site.series("a/today") == expected
    assert site.series("x/both") == [(at, 2 * value, 0) for at, value, _ in expected]
    assert site.current("x/top") == (200, 0)


def test_running_figure_of_a_batch_starts_with_the_batch(tmp_path):
    site = SpanSite(tmp_path, {"a/top": "expr: max(load), while: load > 1, so_far: true"})
    for load in (1, 8, 9, 1, 3):
        site.run(1, a={"load": load})
    assert site.series("a/top") == [(1, 8, 0), (2.999, 9, 0), (4, 3, 0)]


def test_no_batches_are_zero_unless_some_may_have_been_missed(tmp_path):
    tags = {"a/batch": "expr: delta(energy), while: running"}
    site = SpanSite(
        tmp_path, tags | {f"x/{name}": f"expr: {name}(a/batch), every: 10s" for name in ("sum", "count")}
    )
    site.run(23, a={})
    site.run(2, a=None)
    site.run(15, a={})
    assert site.series("x/sum")[1:] == site.series("x/count")[1:] == [(10, 0, 0), (20, 0, PARTLY), (30, 0, 0)]


@pytest.mark.parametrize("argument", ["a/energy + b/energy", "sum(*/energy) / 10", "both"])
@pytest.mark.parametrize("late", ["", ", late: 1m"])
def test_dropout_and_recovery_of_one_summed_meter_are_partial(tmp_path, argument, late):
    site = SpanSite(
        tmp_path,
        {"x/both": "expr: a/energy + b/energy", "x/used": f"expr: delta({argument}), every: 10s{late}"},
    )
    for seconds, energy in ((15, 4000), (20, 0), (15, 4002)):
        site.run(seconds, a={"energy": 9_000_000}, b={"energy": energy}, c={})
    assert [quality for _, _, quality in site.series("x/used")] == [0, PARTLY, 0, PARTLY, 0]


def test_carry_within_one_counter_is_no_jump(tmp_path):
    site = SpanSite(tmp_path, {"a/used": "expr: delta(energy * 1000 + load), every: 10s"})
    site.run(5, a={"energy": 7, "load": 990})
    site.run(5, a={"energy": 8, "load": 10})
    assert site.series("a/used") == [(0, 20, 0)]


@pytest.mark.parametrize("skew_s", [-1, 0, 2])
def test_manuals_recipe_for_daily_counters(tmp_path, skew_s):
    manual = (Path(__file__).parents[3] / "docs/connect/counters.md").read_text()
    recipe = re.search(r"```yaml daily\n(.*?)```", manual, re.DOTALL)[1]
    recipe = recipe.replace("plc/parts", "a/load").replace("every: day", "every: 10s")
    site = SpanSite(tmp_path, {f"x/{tag}": keys for tag, keys in re.findall(r"(\w+): +{(.*)}", recipe)})
    for seconds, parts in ((15, 0), (5 + skew_s, 900), (3, 0), (10, 100)):
        site.run(seconds, a={"load": parts})
    assert site.series("x/day")[1:] == [
        (10, 900, PARTLY if skew_s < 0 else 0),
        (20, 100, PARTLY if skew_s > 0 else 0),
    ]


def test_stuck_alarm_survives_gaps_until_the_value_moves(tmp_path):
    site = SpanSite(tmp_path, {"a/still": "expr: stuck(load), over: 10s, alarm: {when: true, off_delay: 2s}"})

    def state():
        alarm = site.alarms.get("a/still:state").state
        return alarm.is_active, alarm.quality

    for interrupt in (lambda: site.run(3, a=None), site.restart):
        site.run(12, a={"load": 42})
        assert state() == (True, 0)
        interrupt()
        site.run(4, a={"load": 42})
        assert state() == (True, PARTLY)
    site.run(4, a={"load": 43})
    assert state() == (False, 0)


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("expr: a/reads * 2, alarm: {low: 15}", [False, False]),
        ("expr: a/reads * 2, alarm: {high: 15}", [True, True]),
        ("expr: 10 - a/reads, alarm: {high: 2}", [False, False]),
        ("expr: a/reads < 8, result: bool, alarm: {when: true}", [False, False]),
        ("expr: total(a/load * 3600), every: 10s, alarm: {high: 20}", [False, True]),
        ("expr: total(a/load * 3600), every: 10s, alarm: {low: 20}", [True, False]),
        ("expr: mean(10 - a/load), every: 10s, alarm: {low: 5}", [False, True]),
    ],
)
def test_partial_value_changes_an_alarm_only_if_it_decides_it(tmp_path, keys, expected):
    site = SpanSite(tmp_path, {"a/reads": "expr: count(load), every: 10s", "x/it": keys})
    [alarm] = [alarm for alarm in site.alarms.all() if alarm.spec.source == "x/it"]
    site.run(10, a={"load": 1})
    before = alarm.state.is_active
    site.run(5, a=None)
    site.run(5, a={"load": 9})
    assert [before, alarm.state.is_active] == expected
    assert alarm.current_state().quality == PARTLY


@pytest.mark.parametrize("burst", [30_000, 90_000_000])
def test_a_rise_that_persists_is_an_estimate_and_raises_its_alarm(tmp_path, burst):
    site = SpanSite(tmp_path, {"a/used": "expr: delta(energy), every: 10s, alarm: {high: 1000}"})
    for second in range(20):
        site.run(1, a={"energy": 12_000 + second + burst * (second > 13)})
    site.run(1, a={"energy": 12_020 + burst})
    alarm = site.alarms.get("a/used:high").current_state()
    assert (alarm.is_active, alarm.quality) == (True, PARTLY)


def test_alarm_clears_exactly_at_its_deadband(tmp_path):
    site = SpanSite(tmp_path, TOTAL | {"x/it": "expr: a/load / 10, alarm: {high: 0.3, deadband: 0.1}"})
    for load in (4, 2):
        site.run(1, a={"load": load})
    assert [state.is_active for _, state in site.alarm_changes] == [True, False]


@pytest.mark.parametrize(("days", "starts"), [(28, (29, 28, 29, 29)), (30, (31, 28, 31, 30))])
def test_month_starts_on_the_last_day_if_it_is_too_short(tmp_path, days, starts):
    SpanSite(tmp_path, {"a/bill": f"expr: delta(energy), every: month, offset: {days}d"})
    every = parse_every("month", (days * 24 + 6) * 3600 * S)
    borders = [
        int(datetime(2027, month, day, 6, tzinfo=UTC).timestamp()) * S for month, day in enumerate(starts, 1)
    ]
    for start_ns, end_ns in pairwise(borders):
        assert every.bounds_ns(start_ns, UTC) == every.bounds_ns(end_ns - 1, UTC) == (start_ns, end_ns)


def test_window_that_cannot_follow_its_inner_span_is_never_wrong_and_good(tmp_path):
    """The tags with `late` are reported together, so they cannot be both before and after `middle`."""
    late = "every: 10s, late: 1m"
    tags = {"a/top": f"expr: max(load), {late}", "a/middle": "expr: max(top), every: 10s"}
    tags |= {"a/outer": f"expr: max(middle), {late}", "a/last": "expr: max(outer), every: 10s"}
    site = SpanSite(tmp_path, tags)
    assert site.compiled.windows.lagging
    for load in (1, 2, 3):
        site.run(10, a={"load": load})
    assert all(quality or value == start / 10 + 1 for start, value, quality in site.series("a/middle"))
