"""Scheduling of device requests, and logging of frames that cannot be parsed."""

from __future__ import annotations

import logging

import pytest

from gateway.kit.parse_error_log import LINES_MAX, SPAN_NS, ParseErrorLog
from gateway.kit.ranges import format_ranges, ranges_of
from gateway.kit.timetable import Timetable
from gateway.kit.unmapped_points import NAMED_MAX, UnmappedPoints

S = 10**9


class Clock:
    """A clock whose monotonic time is 100 s behind its wall time."""

    def __init__(self) -> None:
        self.now_ns = 0

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return self.now_ns + 100 * S

    def is_synchronised(self) -> bool:
        return True


def test_periodic_entries_keep_their_schedule() -> None:
    times = Timetable(Clock())
    times.repeat("values", 10 * S, 0)
    times.repeat("values", 99 * S, 0)
    times.set("once", 15 * S)
    assert times.next_ns() == 10 * S
    assert times.take(11 * S) == ["values"]
    assert times.next_ns() == 15 * S
    assert times.take(20 * S) == ["once", "values"]
    assert times.take(39 * S) == ["values"]
    assert times.next_ns() == 44 * S, "late, but not twice in a moment"
    times.clear()
    assert times.next_ns() is None
    times.repeat("values", 7 * S, 0)
    assert times.next_ns() == 7 * S


def test_set_by_keeps_the_earlier_time_and_set_overrides_it() -> None:
    times = Timetable(Clock())
    times.set_by("all", 9 * S)
    times.set_by("all", 20 * S)
    assert times.next_ns() == 9 * S
    times.set("all", 20 * S)
    assert times.next_ns() == 20 * S
    assert "all" in times


def test_period_can_be_aligned_to_the_wall_clock() -> None:
    clock = Clock()
    times = Timetable(clock)
    times.repeat("counters", 60 * S, 0, by_clock=True)
    assert times.next_ns() == 20 * S, "100 s are 1:40"
    clock.now_ns = 25 * S
    assert times.take(25 * S) == ["counters"]
    assert times.next_ns() == 80 * S


def test_unparsable_frames_do_not_flood_the_log(caplog: pytest.LogCaptureFixture) -> None:
    clock = Clock()
    log = ParseErrorLog(logging.getLogger("test"), clock=clock, link="line")
    for number in range(50):
        log.record("too short", bytes([number]), {"device": "rtu"})
    assert len(caplog.records) == LINES_MAX
    first, last = caplog.records[0], caplog.records[-1]
    facts = {"link": "line", "device": "rtu", "reason": "too short", "octets": "00", "count": 1}
    assert facts.items() <= vars(first).items()
    assert vars(last)["next"] == "further errors are only counted for a few minutes"
    clock.now_ns = SPAN_NS
    log.record("too short", bytes(300), is_lost=False)
    assert vars(caplog.records[-1])["octets"].endswith("00 and 44 more")
    assert caplog.records[-1].message == "cannot parse frame: the rest of it is used"
    for kind in (200, 200, 201):
        log.record("unknown type", b"", once=kind)
    assert (len(caplog.records), log.count) == (LINES_MAX + 3, 54)


def test_addresses_are_formatted_as_ranges() -> None:
    assert [*ranges_of([3, 1, 2, 9])] == [(1, 3), (9, 9)]
    assert format_ranges({7, 1001, 1002}) == "7, 1001-1002"
    assert format_ranges(range(0, 100, 2)).endswith("38 and 30 more")


def test_unmapped_points_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    unmapped = UnmappedPoints("rtu")
    unmapped.log_new()
    unmapped.record([7, 8], "ai")
    unmapped.record([7, 3], "bi")
    unmapped.log_new()
    unmapped.record([7, 9], "ai")
    unmapped.log_new()
    unmapped.record([7], "ai")
    unmapped.log_new()
    assert [vars(record)["addresses"] for record in caplog.records] == ["ai:7-8; bi:3, 7", "ai:9"]
    assert (unmapped.count, unmapped.is_new) == (7, False)
    unmapped.record(range(NAMED_MAX))
    assert not unmapped.is_new, "too many to list"
