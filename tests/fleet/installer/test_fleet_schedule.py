"""Maintenance windows follow the site's local time, including daylight saving transitions."""

from __future__ import annotations

from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from gateway.fleet.rollout import Policy, Window
from gateway.fleet.schedule import is_open, next_opening, waiting_reason

BERLIN = ZoneInfo("Europe/Berlin")
SUNDAY = 6


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1000)


def sundays(start: float, end: float, **more: int) -> Policy:
    window = Window(days=(SUNDAY,), start_minute=int(start * 60), end_minute=int(end * 60))
    return Policy(windows=(window,), **more)


@pytest.mark.parametrize(
    ("policy", "now", "opening"),
    [
        (Policy(), "2027-01-05T12:00:07Z", "2027-01-05T12:00:07Z"),
        (Policy(not_before_ms=ms("2027-02-01T00:00Z")), "2027-01-05T12:00Z", "2027-02-01T00:00Z"),
        (sundays(2, 4), "2027-01-10T00:59:59Z", "2027-01-10T01:00Z"),
        (sundays(2, 4), "2027-01-10T02:59:59Z", "2027-01-10T02:59:59Z"),
        (sundays(2, 4), "2027-01-10T03:00Z", "2027-01-17T01:00Z"),
        (sundays(2, 4), "2027-07-01T00:00Z", "2027-07-04T00:00Z"),  # summer time
        (sundays(22, 2), "2027-01-11T00:59Z", "2027-01-11T00:59Z"),  # extends into Monday
        (sundays(22, 2), "2027-01-10T00:30Z", "2027-01-10T21:00Z"),  # Saturday night is not included
        (sundays(0, 24), "2027-01-10T22:59Z", "2027-01-10T22:59Z"),
        (sundays(0, 24), "2027-01-10T23:00Z", "2027-01-16T23:00Z"),
        (sundays(2.5, 4), "2027-03-27T12:00Z", "2027-03-28T01:00Z"),  # 02:30 is skipped, so it opens at 03:00
        (sundays(2, 3), "2027-03-21T12:00Z", "2027-04-04T00:00Z"),  # the whole window is skipped
        (sundays(2, 2.5), "2027-10-31T00:30Z", "2027-10-31T01:00Z"),  # the window occurs twice
        (sundays(2, 4, not_before_ms=ms("2027-01-11T00:00Z")), "2027-01-10T01:30Z", "2027-01-17T01:00Z"),
    ],
)
def test_window_opens_by_the_sites_local_time(policy: Policy, now: str, opening: str) -> None:
    assert next_opening(policy, ms(now), BERLIN) == ms(opening)
    assert is_open(policy, ms(now), BERLIN) == (now == opening)


def test_opening_time_is_shown_in_the_sites_time_zone() -> None:
    reason = waiting_reason(sundays(2.5, 4), ms("2027-03-27T12:00Z"), BERLIN)
    assert reason == "its window opens on Sun 2027-03-28 03:00 CEST"


@pytest.mark.parametrize(
    "policy",
    [Policy(windows=(Window(days=(), start_minute=0, end_minute=60),)), Policy(not_before_ms=10**18)],
)
def test_window_that_never_opens_is_reported(policy: Policy) -> None:
    assert waiting_reason(policy, ms("2027-01-01T00:00Z"), BERLIN) == "its window never opens"
