"""When a roll-out may switch a gateway: from its first moment on, and inside its windows. Pure.

A window goes by what the clocks of the site show. The hour that summer time skips is in no window; the hour
that comes twice is in its window both times.
"""

from __future__ import annotations

from datetime import datetime, tzinfo
from typing import Final

from gateway.fleet.rollout import MINUTES_A_DAY, Policy, Window

_MINUTE_MS: Final = 60_000
_MINUTES_A_WEEK: Final = 7 * MINUTES_A_DAY
_SEARCHED_MINUTES: Final = 2 * _MINUTES_A_WEEK + MINUTES_A_DAY  # summer time can skip a window once
_LAST_MS: Final = 253_370_764_800_000  # the year 9999 begins; Python has no dates after it


def is_open(policy: Policy, now_ms: int, zone: tzinfo) -> bool:
    """Whether a gateway may begin to switch now."""
    if now_ms < policy.not_before_ms:
        return False
    if not policy.windows:
        return True
    local = datetime.fromtimestamp(now_ms // 1000, zone)
    minute_of_week = local.weekday() * MINUTES_A_DAY + local.hour * 60 + local.minute
    return any(_contains(window, minute_of_week) for window in policy.windows)


def next_opening(policy: Policy, now_ms: int, zone: tzinfo) -> int | None:
    """The first moment from `now_ms` on at which `is_open` holds, in ms. None where there is none."""
    first_ms = max(now_ms, policy.not_before_ms)
    if first_ms >= _LAST_MS:
        return None
    if is_open(policy, first_ms, zone):
        return first_ms
    minute = first_ms // _MINUTE_MS
    moments = ((minute + ahead) * _MINUTE_MS for ahead in range(1, _SEARCHED_MINUTES))
    return next((moment for moment in moments if is_open(policy, moment, zone)), None)


def waiting_reason(policy: Policy, now_ms: int, zone: tzinfo) -> str:
    """For people, where `is_open` does not hold: `its window opens on Sun 2027-03-28 03:00 CEST`."""
    opening_ms = next_opening(policy, now_ms, zone)
    if opening_ms is None:
        return "its window never opens"
    return f"its window opens on {datetime.fromtimestamp(opening_ms // 1000, zone):%a %Y-%m-%d %H:%M %Z}"


def _contains(window: Window, minute_of_week: int) -> bool:
    """A window that ends when it starts lasts a whole day."""
    length = (window.end_minute - window.start_minute) % MINUTES_A_DAY or MINUTES_A_DAY
    starts = (day * MINUTES_A_DAY + window.start_minute for day in window.days)
    return any((minute_of_week - start) % _MINUTES_A_WEEK < length for start in starts)
