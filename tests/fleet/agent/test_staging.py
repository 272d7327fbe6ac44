"""Fetching ahead, in virtual time: weeks of a plant's traffic, then an update for a later time."""

from __future__ import annotations

import random
from datetime import datetime
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import pytest
from msgspec.structs import replace

from gateway.fleet.agent.fetch_plan import FetchPlan
from gateway.fleet.agent.memory import InboxContents, RolloutNotes
from gateway.fleet.agent.staging import Line, Traffic
from gateway.fleet.rollout import Window
from gateway.fleet.trust.verified import Offer
from tests.fleet.coordinated_fleet import rollout

ZONE = ZoneInfo("Europe/Berlin")
HOUR_MS, DAY_MS, STEP_S = 3_600_000, 86_400_000, 900
PUBLISHED_MS = int(datetime(2027, 1, 19, 10, tzinfo=ZONE).timestamp() * 1000)  # a Tuesday
FRIDAY_NIGHT = (Window(days=(4,), start_minute=22 * 60, end_minute=0),)
FRIDAY_NIGHT_MS = PUBLISHED_MS + 3 * DAY_MS + 12 * HOUR_MS
CARRIES = 10_000  # bytes a second
UPDATE_BYTES = 18_000_000  # a whole release


def values_per_s(time_ms: int) -> float:
    """Two shifts on working days, and a night's upload from 01:00 to 03:00."""
    local = datetime.fromtimestamp(time_ms / 1000, ZONE)
    is_busy = (local.weekday() < 5 and 6 <= local.hour < 22) or 1 <= local.hour < 3
    return (7500 if is_busy else 500) * random.Random(time_ms).uniform(0.8, 1.2)


def learned(days: int) -> Traffic:
    traffic = Traffic()
    for time_ms in range(PUBLISHED_MS - days * DAY_MS, PUBLISHED_MS, 1000 * STEP_S):
        traffic.add(time_ms, ZONE, int(values_per_s(time_ms) * STEP_S), STEP_S)
    return traffic


class Outcome(NamedTuple):
    hours: set[int]  # of the day, in which it fetched
    held_up_bytes: int  # of values that found no room on the line
    ended_ms: int


def fetch(
    line: Line, *, turn_in_s: int = 0, down_ms: int = 0, gets: int = CARRIES // 2, **policy: Any
) -> Outcome:
    """An update takes half of the line, as one of two TCP connections does. `down_ms`: no line before."""
    plan, offer, notes = FetchPlan(ZONE), Offer(rollout(**policy), None), {1: RolloutNotes()}
    plan.expect_turns({1: turn_in_s}, PUBLISHED_MS)
    now_ms, fetched, hours, held_up = PUBLISHED_MS, 0, set(), 0.0
    while fetched < UPDATE_BYTES:
        notes[1].stock = InboxContents(fetched_bytes=fetched, total_bytes=UPDATE_BYTES)
        if not plan.postponed([offer], notes, {1}, line, now_ms) and now_ms >= down_ms:
            fetched += gets * STEP_S
            hours.add(datetime.fromtimestamp(now_ms / 1000, ZONE).hour)
            held_up += max(0, values_per_s(now_ms) + gets - CARRIES) * STEP_S
        now_ms += 1000 * STEP_S
    return Outcome(hours, int(held_up), now_ms)


@pytest.fixture(scope="module")
def line() -> Line:
    return Line(traffic=learned(14), bytes_per_s=CARRIES // 2)


def test_what_is_needed_later_holds_up_no_value_and_fetching_at_once_does(line: Line) -> None:
    at_once, staged = fetch(line), fetch(line, not_before_ms=FRIDAY_NIGHT_MS)
    assert at_once.hours == {10}
    assert 8_000_000 < at_once.held_up_bytes < 10_000_000  # as docs/fleet-updates.md says
    assert (staged.hours, staged.held_up_bytes) == ({22}, 0)
    assert staged.ended_ms < PUBLISHED_MS + DAY_MS


def test_it_takes_the_quiet_ones_of_the_cheap_hours(line: Line) -> None:
    cheap = replace(line, cheap_minutes=(60, 300))
    assert fetch(cheap, not_before_ms=PUBLISHED_MS + 2 * DAY_MS).hours == {3}
    assert fetch(replace(line, cheap_minutes=(23 * 60, 120)), turn_in_s=86_400).hours == {23}


def test_one_day_teaches_the_hours_and_without_any_it_fetches_at_once(line: Line) -> None:
    assert fetch(replace(line, traffic=learned(1)), not_before_ms=FRIDAY_NIGHT_MS).held_up_bytes == 0
    assert fetch(replace(line, traffic=Traffic()), windows=FRIDAY_NIGHT).hours == {10}


@pytest.mark.parametrize("hours", [4, 13, 30])
def test_it_is_there_in_time_also_on_a_line_half_as_fast_as_thought(line: Line, hours: int) -> None:
    needed_ms = PUBLISHED_MS + hours * HOUR_MS
    assert fetch(line, gets=CARRIES // 4, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_cheap_hours_that_are_too_few_and_too_late_are_not_waited_for(line: Line) -> None:
    needed_ms = PUBLISHED_MS + 20 * HOUR_MS  # at 06:00
    cheap = replace(line, cheap_minutes=(4 * 60 + 30, 5 * 60))
    assert fetch(cheap, gets=CARRIES // 4, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_a_night_without_a_line_is_made_up_for_by_day(line: Line) -> None:
    needed_ms = PUBLISHED_MS + 30 * HOUR_MS
    assert fetch(line, down_ms=PUBLISHED_MS + 21 * HOUR_MS, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_a_full_line_and_a_spent_budget_make_it_wait_but_not_for_what_is_small_or_demanded() -> None:
    def reason(line: Line, size_bytes: int, by: str = "", **policy: Any) -> str:
        notes = {1: RolloutNotes(stock=InboxContents(total_bytes=size_bytes), demanded_by=by)}
        offers = [Offer(rollout(**policy), None)]
        return FetchPlan(ZONE).postponed(offers, notes, {1}, line, PUBLISHED_MS).get(1, "")

    full, spent = Line(traffic=Traffic(), is_congested=True), Line(traffic=Traffic(), budget_left_bytes=5000)
    assert reason(full, 10**6, windows=FRIDAY_NIGHT).startswith("it is fetched on Tue 10:15")
    assert reason(spent, 10**6) == "it takes more than the line's budget has left (1.0 MB)"
    assert reason(full, 10**6) == reason(spent, 50_000) == reason(spent, 10**6, "anna") == ""
