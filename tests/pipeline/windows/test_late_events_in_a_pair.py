"""A late event cannot be placed in a span that the partner has counted, so it marks the span's results."""

from __future__ import annotations

import msgspec
import pytest

from gateway.core.batch import BatchCause
from gateway.core.quality import GOOD, PARTIAL, UNCERTAIN
from gateway.pipeline.windows.held_results import HeldResults
from gateway.pipeline.windows.paired import PairedWindows
from gateway.pipeline.windows.past_state import Past
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

NAMES = ("mean", "count", "min", "max")
HOUR = 3600 * SECOND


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


def taken_over(folder):
    """Return a gateway whose partner has published two good hours."""
    tags = [f"{name}: {{expr: {name}(rtu/u), every: 1h, late: 3h}}" for name in NAMES]
    active, standby = PairedSite(folder, *tags), PairedSite(folder, *tags, start_ns=START + 2 * HOUR)
    for value in (10, 50, 10, 50):
        active.put_events(("u", value, active.now_ns))
        active.wait(1800)
    assert {quality for name in NAMES for _, quality, _ in active.published[f"hall/{name}"]} == {GOOD}
    standby.follow(active)
    standby.wait(60)
    return standby


def marked(site, name):
    results = site.published.get(f"hall/{name}", [])
    assert all(quality == UNCERTAIN | PARTIAL for _, quality, _ in results)
    return [start_ns for _, _, start_ns in results]


def test_an_older_event_marks_its_span_once(tmp_path):
    site = taken_over(tmp_path)
    site.put_events(("u", 50, site.now_ns))
    for minute in (10, 20):
        site.put_events(("u", 30, START + minute * 60 * SECOND), cause=BatchCause.HISTORY)
        site.wait(10)
    assert [marked(site, name) for name in NAMES] == [[START], [START], [], []]


def test_an_event_that_becomes_current_marks_the_spans_in_which_it_holds(tmp_path):
    site = taken_over(tmp_path)
    site.put_events(("u", 30, START + HOUR + 2700 * SECOND))
    site.wait(10)
    assert [marked(site, name) for name in NAMES] == [[START + HOUR], [START + HOUR], [], []]


@pytest.mark.parametrize("cause", [BatchCause.INTERROGATION, BatchCause.INTEGRITY])
def test_a_state_with_the_time_of_its_last_change_marks_nothing(tmp_path, cause):
    site = taken_over(tmp_path)
    site.put_events(("u", 50, START + HOUR + 1800 * SECOND), cause=cause)
    site.wait(10)
    assert marked(site, "mean") == marked(site, "count") == []


def test_an_event_marks_a_span_that_is_too_old_to_be_shared(tmp_path):
    tag = "count: {expr: count(rtu/u), every: 1m, late: 3h}"
    active, site = PairedSite(tmp_path, tag), PairedSite(tmp_path, tag, start_ns=START + 2 * HOUR)
    active.put_events(("u", 10, START))
    active.wait(7200)
    site.follow(active)
    site.put_events(("u", 10, site.now_ns))
    site.put_events(("u", 30, START + 10 * SECOND), cause=BatchCause.HISTORY)
    site.wait(10)
    assert marked(site, "count") == [START]
