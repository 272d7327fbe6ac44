"""Download scheduling in virtual time: weeks of plant traffic, then an update that is due later."""

from __future__ import annotations

import random
from datetime import datetime
from typing import Any, NamedTuple
from zoneinfo import ZoneInfo

import pytest
from msgspec.structs import replace

from gateway.fleet.agent.downloads.fetch_plan import FetchPlan
from gateway.fleet.agent.memory import InboxContents, RolloutNotes
from gateway.fleet.agent.staging import NetworkLink, Traffic
from gateway.fleet.rollout import Window
from gateway.fleet.trust.verified import Offer
from tests.fleet.coordinated_fleet import rollout

ZONE = ZoneInfo("Europe/Berlin")
HOUR_MS, DAY_MS, STEP_S = 3_600_000, 86_400_000, 900
PUBLISHED_MS = int(datetime(2027, 1, 19, 10, tzinfo=ZONE).timestamp() * 1000)  # a Tuesday
FRIDAY_NIGHT = (Window(days=(4,), start_minute=22 * 60, end_minute=0),)
FRIDAY_NIGHT_MS = PUBLISHED_MS + 3 * DAY_MS + 12 * HOUR_MS
LINK_BYTES_PER_S = 10_000  # bytes per second
UPDATE_BYTES = 18_000_000  # a complete release


def values_per_s(time_ms: int) -> float:
    """Return the plant's traffic in bytes per second: two shifts on working days, and a nightly upload from
    01:00 to 03:00.
    """
    local = datetime.fromtimestamp(time_ms / 1000, ZONE)
    is_busy = (local.weekday() < 5 and 6 <= local.hour < 22) or 1 <= local.hour < 3
    return (7500 if is_busy else 500) * random.Random(time_ms).uniform(0.8, 1.2)


def learned_traffic(days: int) -> Traffic:
    traffic = Traffic()
    for time_ms in range(PUBLISHED_MS - days * DAY_MS, PUBLISHED_MS, 1000 * STEP_S):
        traffic.add(time_ms, ZONE, int(values_per_s(time_ms) * STEP_S), STEP_S)
    return traffic


class Outcome(NamedTuple):
    hours: set[int]  # hours of the day in which the update was downloaded
    held_up_bytes: int  # bytes of values delayed because the network link was saturated
    ended_ms: int


def fetch(
    line: NetworkLink,
    *,
    turn_in_s: int = 0,
    down_ms: int = 0,
    gets: int = LINK_BYTES_PER_S // 2,
    **policy: Any,
) -> Outcome:
    """Simulate a download. By default it gets half the bandwidth, as one of two TCP connections does.

    The network link is down until `down_ms`.
    """
    plan, offer, notes = FetchPlan(ZONE), Offer(rollout(**policy), None), {1: RolloutNotes()}
    plan.expect_turns({1: turn_in_s}, PUBLISHED_MS)
    now_ms, fetched, hours, held_up = PUBLISHED_MS, 0, set(), 0.0
    while fetched < UPDATE_BYTES:
        notes[1].stock = InboxContents(fetched_bytes=fetched, total_bytes=UPDATE_BYTES)
        if not plan.postponed([offer], notes, {1}, line, now_ms) and now_ms >= down_ms:
            fetched += gets * STEP_S
            hours.add(datetime.fromtimestamp(now_ms / 1000, ZONE).hour)
            held_up += max(0, values_per_s(now_ms) + gets - LINK_BYTES_PER_S) * STEP_S
        now_ms += 1000 * STEP_S
    return Outcome(hours, int(held_up), now_ms)


@pytest.fixture(scope="module")
def line() -> NetworkLink:
    return NetworkLink(traffic=learned_traffic(14), bytes_per_s=LINK_BYTES_PER_S // 2)


def test_scheduled_download_delays_no_values_but_an_immediate_one_does(line: NetworkLink) -> None:
    at_once, staged = fetch(line), fetch(line, not_before_ms=FRIDAY_NIGHT_MS)
    assert at_once.hours == {10}
    assert 8_000_000 < at_once.held_up_bytes < 10_000_000  # as stated in docs/development/fleet.md
    assert (staged.hours, staged.held_up_bytes) == ({22}, 0)
    assert staged.ended_ms < PUBLISHED_MS + DAY_MS


def test_download_uses_the_quietest_off_peak_hours(line: NetworkLink) -> None:
    cheap = replace(line, cheap_minutes=(60, 300))
    assert fetch(cheap, not_before_ms=PUBLISHED_MS + 2 * DAY_MS).hours == {3}
    assert fetch(replace(line, cheap_minutes=(23 * 60, 120)), turn_in_s=86_400).hours == {23}


def test_one_day_of_history_suffices_and_no_history_downloads_immediately(line: NetworkLink) -> None:
    assert fetch(replace(line, traffic=learned_traffic(1)), not_before_ms=FRIDAY_NIGHT_MS).held_up_bytes == 0
    assert fetch(replace(line, traffic=Traffic()), windows=FRIDAY_NIGHT).hours == {10}


@pytest.mark.parametrize("hours", [4, 13, 30])
def test_download_finishes_in_time_at_half_the_expected_speed(line: NetworkLink, hours: int) -> None:
    needed_ms = PUBLISHED_MS + hours * HOUR_MS
    assert fetch(line, gets=LINK_BYTES_PER_S // 4, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_off_peak_hours_that_are_too_short_and_too_late_are_skipped(line: NetworkLink) -> None:
    needed_ms = PUBLISHED_MS + 20 * HOUR_MS  # at 06:00
    cheap = replace(line, cheap_minutes=(4 * 60 + 30, 5 * 60))
    assert fetch(cheap, gets=LINK_BYTES_PER_S // 4, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_overnight_outage_is_made_up_for_during_the_day(line: NetworkLink) -> None:
    needed_ms = PUBLISHED_MS + 30 * HOUR_MS
    assert fetch(line, down_ms=PUBLISHED_MS + 21 * HOUR_MS, not_before_ms=needed_ms).ended_ms <= needed_ms


def test_congestion_and_spent_budget_delay_only_large_unrequested_downloads() -> None:
    def reason(line: NetworkLink, size_bytes: int, by: str = "", **policy: Any) -> str:
        notes = {1: RolloutNotes(stock=InboxContents(total_bytes=size_bytes), demanded_by=by)}
        offers = [Offer(rollout(**policy), None)]
        return FetchPlan(ZONE).postponed(offers, notes, {1}, line, PUBLISHED_MS).get(1, "")

    full, spent = (
        NetworkLink(traffic=Traffic(), is_congested=True),
        NetworkLink(traffic=Traffic(), budget_left_bytes=5000),
    )
    assert reason(full, 10**6, windows=FRIDAY_NIGHT).startswith("it will be downloaded on Tue 10:15")
    assert reason(spent, 10**6) == "its download exceeds the uplink's remaining data budget (1.0 MB)"
    assert reason(full, 10**6) == reason(spent, 50_000) == reason(spent, 10**6, "anna") == ""
