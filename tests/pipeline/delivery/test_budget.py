"""Data budgets last their period: rules throttle in time, the remainder is carried over, and clocks may be
wrong.
"""

from __future__ import annotations

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from gateway.config.keys.slow_lines import Budget
from gateway.pipeline.delivery.budget import BudgetMeter, bounds_ns
from gateway.pipeline.delivery.throttling import ThrottlingLevel

H = 3600 * 10**9
MB = 1_000_000


def at(text, zone=UTC):
    return int(datetime.fromisoformat(text).replace(tzinfo=zone).timestamp()) * 10**9


def budget(**keys):
    return Budget.model_validate(keys)


@pytest.mark.parametrize(
    ("keys", "now", "begin", "end"),
    [
        ({"month": "1GB"}, "2024-02-29T12:00", "2024-02-01", "2024-03-01"),
        ({"month": "1GB", "starts_on": 15}, "2024-01-14T23:59", "2023-12-15", "2024-01-15"),
        ({"month": "1GB", "starts_on": 15}, "2024-12-15T00:00", "2024-12-15", "2025-01-15"),
        ({"month": "1GB", "starts_on": 31}, "2024-02-29T00:00", "2024-02-29", "2024-03-31"),
        ({"month": "1GB", "starts_on": 31}, "2024-03-30T00:00", "2024-02-29", "2024-03-31"),
        ({"day": "1MB"}, "2024-03-31T12:00", "2024-03-31", "2024-04-01"),  # a 23-hour day in Berlin
    ],
)
def test_a_budget_begins_at_midnight_of_its_day(keys, now, begin, end):
    zone = ZoneInfo("Europe/Berlin")
    assert bounds_ns(budget(**keys), at(now, zone), zone) == (at(begin, zone), at(end, zone))


def test_excess_traffic_is_throttled_so_that_the_monthly_budget_lasts():
    meter = BudgetMeter(budget(month="300MB"), UTC)
    now, seen = at("2024-04-01T00:00"), set()
    for _ in range(30 * 24 * 10):
        seen.add(state := meter.throttling_level(now) if meter.use.end_ns else ThrottlingLevel.NOTHING)
        meter.add(
            MB // 10 if state is ThrottlingLevel.NOTHING else MB // 100, now
        )  # 720 MB without throttling
        now += H // 10
    assert seen == {ThrottlingLevel.NOTHING, ThrottlingLevel.AS_RULES_SAY}
    assert 290 * MB < meter.use.used < 310 * MB


def test_traffic_within_the_monthly_budget_is_never_throttled():
    meter = BudgetMeter(budget(month="300MB"), UTC)
    for hour in range(30 * 24):
        meter.add(400_000, at("2024-04-01T00:00") + hour * H)
        assert meter.throttling_level(at("2024-04-01T00:00") + hour * H) is ThrottlingLevel.NOTHING
    assert meter.is_nearly_used, "288 MB are used"


def test_exhausted_budget_allows_only_alarms_until_the_next_period():
    meter = BudgetMeter(budget(day="1MB"), UTC)
    assert meter.add(0, at("2024-04-01T08:00"))
    assert not meter.add(MB, at("2024-04-01T09:00"))
    assert meter.throttling_level(at("2024-04-01T09:00")) is ThrottlingLevel.ALL_BUT_ALARMS
    assert meter.add(10, at("2024-04-02T00:00"))
    assert meter.throttling_level(at("2024-04-02T00:00")) is ThrottlingLevel.NOTHING
    assert meter.use.used == 10


def test_unused_budget_is_carried_over_once():
    meter = BudgetMeter(budget(day="1MB", carry_over=True), UTC)
    meter.add(MB // 4, at("2024-04-01T08:00"))
    meter.add(0, at("2024-04-02T08:00"))
    assert meter.limit == MB + MB * 3 // 4
    for day in range(3, 9):
        meter.add(0, at(f"2024-04-0{day}T08:00"))
    assert meter.limit == 2 * MB


def test_setting_the_clock_back_does_not_reset_usage():
    meter = BudgetMeter(budget(day="1MB"), UTC)
    meter.add(MB, at("2024-04-03T01:00"))
    meter.add(0, at("2024-04-02T23:00"))
    meter.add(0, at("2024-01-01T00:00"))
    assert meter.use.used == MB
    assert meter.use.begin_ns == at("2024-01-01T00:00")


def test_traffic_classes_are_closed_outside_their_hours():
    meter = BudgetMeter(budget(month="1GB", hours={"bulk": "22:00-06:00"}), ZoneInfo("Europe/Berlin"))
    assert meter.classes_outside_hours(at("2024-07-01T19:59")) == {"bulk"}  # 21:59 in Berlin
    assert meter.classes_outside_hours(at("2024-07-01T20:00")) == frozenset()
    assert meter.classes_outside_hours(at("2024-07-02T04:00")) == {"bulk"}


def test_unsynchronised_clock_does_not_reset_usage():
    meter = BudgetMeter(budget(month="1GB"), UTC)
    meter.add(900 * MB, at("2024-04-20T00:00"))
    meter = BudgetMeter(budget(month="1GB"), UTC, meter.use)
    meter.add(MB, at("1970-01-01T00:01"), is_sure=False)
    assert meter.throttling_level(at("1970-01-01T00:01")) is ThrottlingLevel.AS_RULES_SAY
    meter.add(MB, at("2024-04-20T00:10"))
    assert meter.use.used == 902 * MB


@pytest.mark.parametrize(
    ("before", "after", "used"),
    [
        ({"month": "1GB"}, {"day": "1GB"}, 10),  # half of the 11th day, of 10.5 days
        ({"day": "1GB"}, {"month": "1GB"}, 210),
        ({"month": "1GB"}, {"month": "2GB"}, 210),
        ({"month": "1GB"}, {"month": "1GB", "starts_on": 6}, 110),
    ],
)
def test_changed_budget_starts_with_the_usage_that_falls_in_its_period(before, after, used):
    now = at("2024-04-11T12:00")
    meter = BudgetMeter(budget(**before), UTC)
    meter.add(210 * MB, now)
    meter = BudgetMeter(budget(**after), UTC, meter.use)
    meter.add(0, now)
    assert meter.use.used == used * MB
