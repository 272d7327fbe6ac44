"""Readings that arrive in a later span raise the alarm that they would have raised in time, and no other."""

from __future__ import annotations

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.windows.span_rig import SpanSite
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

BACK_S = 77
MARKED = UNCERTAIN | PARTIAL


def run(directory, span, interruption, extra, *, per_s=100, lost=()):
    """Count 10 a second, and `extra(second)` on top. The readings from second 23 on arrive at `BACK_S`."""
    tags = {
        "a/used": f"expr: delta(energy), {span}, alarm: {{high: 140}}",
        "a/rate": "expr: used * 4, alarm: {high: 560}",
        "a/added": "expr: sum(used), every: 40s, alarm: {high: 510}",
    }
    if "every" not in span:
        del tags["a/added"]
    site, queue = SpanSite(directory, tags), []
    for second in range(125):
        queue += [] if second in lost else [(second, 50_000 + 10 * second + extra(second))]
        if second == 23:
            saved = site.saved() if interruption == "restart" else ()
            if interruption != "silence":
                site.read("a", None)
        if second == BACK_S and interruption in {"restart", "kill"}:
            site.start(second, saved)
        if not 23 <= second < BACK_S:
            site.wait_until(second)
            for _ in range(min(per_s, len(queue))):
                site.report("a", *queue.pop(0))
        if second == BACK_S + 1 and interruption == "reload":
            site.reload(tags)
        if not 23 <= second < BACK_S or interruption in {"outage", "silence", "reload"}:
            site.wait_until(second + 1)
    return site


SPANS = pytest.mark.parametrize("span", ["every: 10s", "over: 10s"])


@SPANS
@pytest.mark.parametrize(
    ("interruption", "per_s"),
    [("outage", 100), ("outage", 3), ("restart", 100), ("kill", 8), ("silence", 100), ("reload", 100)],
)
def test_a_leak_within_a_backlog_raises_the_alarm_until_a_good_span(tmp_path, span, interruption, per_s):
    site = run(tmp_path, span, interruption, lambda second: 50 * (second >= 44), per_s=per_s)
    assert site.raised() == {"a/used", "a/rate"}
    assert not any(alarm.state.is_active for alarm in site.alarms.all())


@SPANS
@pytest.mark.parametrize("interruption", ["outage", "silence"])
@pytest.mark.parametrize(
    ("extra", "lost"),
    [
        pytest.param(lambda second: 30 * (second >= 44) + 30 * (second >= 64), (), id="small rises"),
        pytest.param(lambda second: -(50_000 + 10 * second) * (43 <= second < 46), (), id="dropout"),
        pytest.param(lambda _: 0, range(33, 52), id="hole"),
    ],
)
def test_a_backlog_without_a_leak_raises_no_alarm(tmp_path, span, interruption, extra, lost):
    site = run(tmp_path, span, interruption, extra, lost=lost)
    assert not site.raised(), site.series("a/used")
    assert all(value <= 140 or quality & PARTIAL for _, value, quality in site.series("a/used") if value)


@SPANS
@pytest.mark.parametrize("interruption", ["outage", "silence"])
def test_a_leak_that_began_before_the_backlog_raises_the_alarm(tmp_path, span, interruption):
    site = run(tmp_path, span, interruption, lambda second: 30 * (second >= 22) + 30 * (second >= 26))
    assert site.raised() == {"a/used", "a/rate"}


def test_a_leak_that_two_spans_share_raises_no_alarm(tmp_path):
    site = run(tmp_path, "every: 10s", "outage", lambda second: 30 * (second >= 49) + 30 * (second >= 51))
    assert not site.raised()


def test_a_backlog_is_marked_although_its_device_was_never_lost(tmp_path):
    site, queue = WindowsRig(tmp_path, "w: {expr: delta(rtu/u), every: 10s}"), []
    for second in range(100):
        queue.append(("u", 50_000 + 10 * second, START + second * SECOND))
        while queue and not 23 <= second < BACK_S:
            site.put_events(queue.pop(0))
        site.wait(1)
    assert [result[:2] for result in site.published["hall/w"][-3:]] == [(570, MARKED), (100, 0), (100, 0)]
