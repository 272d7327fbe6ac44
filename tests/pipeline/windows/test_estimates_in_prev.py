"""The `delta` that ends an outage counts in a total, but distorts no other tag with `prev`."""

from __future__ import annotations

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.windows.span_rig import SpanSite

AVERAGE = 'expr: "0.75 * prev + 0.25 * used", start: 100'
LEAK_S = 113
MARKED = UNCERTAIN | PARTIAL


def run(directory, keys, event=None, *, load=10):
    """Count 100 in each span, or 10 times `load` during an outage of four spans, and then a leak of 400."""
    tags = {
        "a/used": "expr: delta(energy), every: 10s",
        "a/more": "expr: used + load",
        "a/same": "expr: more - load",
        "a/figure": keys,
    }
    site, energy = SpanSite(directory, tags), 50_000
    for second in range(125):
        if event and second == 75:
            site.reload(tags) if event == "reload" else site.restart()
        is_away = 24 <= second < 65
        energy += (load if is_away else 10) + 400 * (second == LEAK_S)
        site.run(1, a=None if is_away else {"energy": energy})
    return site


@pytest.mark.parametrize(
    ("keys", "event"),
    [
        *((AVERAGE + ", alarm: {high: 140}", event) for event in (None, "reload", "restart")),
        ('expr: "prev + (1 if used > 140 else 0)", start: 0, alarm: {high: 0.5}', None),
        ('expr: "prev + max(used - 140, 0)", start: 0, alarm: {high: 1}', "restart"),
        ('expr: "max(prev, used)", start: 0, scan: 1s, alarm: {high: 140}', "reload"),
        ('expr: "max(prev, same)", start: 0, alarm: {high: 140}', None),
        ('expr: "prev + (used - prev) * dt / 2", start: 100, scan: 1s, alarm: {high: 140}', None),
        ('expr: "prev or used > 140 + load", start: false, alarm: {when: true}', None),
        ("expr: used + prev(used), scan: 1s, alarm: {high: 280}", "reload"),
    ],
)
def test_only_the_leak_raises_the_alarm(tmp_path, keys, event):
    site = run(tmp_path, keys, event)
    assert site.alarm_changes[0][0] in {120, 121}, site.series("a/figure")


@pytest.mark.parametrize(
    "keys",
    [
        AVERAGE + ", alarm: {low: 90}",
        'expr: "prev + (used - prev) * dt / 4", start: 100, scan: 1s, alarm: {low: 85}',
        'expr: "min(prev, used)", start: 100, alarm: {low: 85}',
        'expr: "prev or used < 85", start: false, alarm: {when: true}',
    ],
)
def test_a_span_that_an_outage_cuts_short_raises_no_alarm(tmp_path, keys):
    site = run(tmp_path, keys)
    assert not site.alarm_changes, site.series("a/figure")


def test_a_held_value_stays_marked_while_it_is_not_that_of_its_input(tmp_path):
    site = run(tmp_path, 'expr: "used if used > 140 else prev", start: 0')
    assert [row for row in site.series("a/figure") if row[0] >= 100] == [(100, 0, MARKED), (110, 500, 0)]


def test_an_average_follows_the_overload_that_the_readings_prove(tmp_path):
    steady, high = (run(tmp_path, AVERAGE, load=load).series("a/figure") for load in (10, 50))
    assert all(90 <= value <= 100 for start, value, _ in steady if value and start < 110)
    assert [(value > 150, quality) for start, value, quality in high if start == 60] == [(True, MARKED)]


@pytest.mark.parametrize(
    "expr",
    ["prev + used", "prev + max(used, 0)", "0 if prev > 1e6 else prev + used", "prev + round(used * 1.001)"],
)
def test_a_total_counts_the_whole_outage(tmp_path, expr):
    site = run(tmp_path, f'expr: "{expr}", start: 0')
    used = sum(value or 0 for _, value, _ in site.series("a/used"))
    assert site.current("a/figure") == (pytest.approx(used, abs=2), 0)
