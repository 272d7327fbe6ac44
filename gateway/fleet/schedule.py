"""Pure functions for when a roll-out may be installed: after its start time and within its windows.

Windows use the site's local time. The hour that summer time skips is in no window, and the hour that occurs
twice is in its window both times.
"""

from __future__ import annotations

from datetime import datetime, tzinfo
from typing import Final

from gateway.fleet.rollout import MINUTES_A_DAY, Policy, Window

_MINUTE_MS: Final = 60_000
_MINUTES_A_WEEK: Final = 7 * MINUTES_A_DAY
_SEARCHED_MINUTES: Final = 2 * _MINUTES_A_WEEK + MINUTES_A_DAY  # summer time can skip a window once
_LAST_MS: Final = 253_370_764_800_000  # start of the year 9999, the last year that Python supports


def is_open(policy: Policy, now_ms: int, zone: tzinfo) -> bool:
    """Return whether a gateway may start installing now."""
    if now_ms < policy.not_before_ms:
        return False
    if not policy.windows:
        return True
    local = datetime.fromtimestamp(now_ms // 1000, zone)
    minute_of_week = local.weekday() * MINUTES_A_DAY + local.hour * 60 + local.minute
    return any(_contains(window, minute_of_week) for window in policy.windows)


def next_opening(policy: Policy, now_ms: int, zone: tzinfo) -> int | None:
    """Return the first time in ms, from `now_ms` on, at which `is_open` is true, or None if there is none."""
    first_ms = max(now_ms, policy.not_before_ms)
    if first_ms >= _LAST_MS:
        return None
    if is_open(policy, first_ms, zone):
        return first_ms
    minute = first_ms // _MINUTE_MS
    moments = ((minute + ahead) * _MINUTE_MS for ahead in range(1, _SEARCHED_MINUTES))
    return next((moment for moment in moments if is_open(policy, moment, zone)), None)


def waiting_reason(policy: Policy, now_ms: int, zone: tzinfo) -> str:
    """Return why an update waits while `is_open` is false: `its window opens on Sun
    2027-03-28 03:00 CEST`.
    """
    opening_ms = next_opening(policy, now_ms, zone)
    if opening_ms is None:
        return "its window never opens"
    return f"its window opens on {datetime.fromtimestamp(opening_ms // 1000, zone):%a %Y-%m-%d %H:%M %Z}"


def _contains(window: Window, minute_of_week: int) -> bool:
    """Return whether a minute of the week is in a window.

    A window whose end equals its start lasts a whole day.
    """
    length = (window.end_minute - window.start_minute) % MINUTES_A_DAY or MINUTES_A_DAY
    starts = (day * MINUTES_A_DAY + window.start_minute for day in window.days)
    return any((minute_of_week - start) % _MINUTES_A_WEEK < length for start in starts)
