"""Pure scheduling of downloads that are needed later, in the cheapest and quietest hours that leave enough
time.
"""

from __future__ import annotations

import math
from datetime import datetime, tzinfo
from statistics import fmean
from typing import Final

import msgspec

from gateway.cluster.replication.predictive import SMOOTHING_WEIGHT
from gateway.fleet.rollout import MINUTES_A_DAY

STEP_MS: Final = 900_000  # the schedule has a resolution of 15 minutes
AHEAD_MS_MAX: Final = 7 * 86_400_000  # planning horizon; covers every hour of the week once
MARGIN_MS: Final = 3_600_000  # a download should finish this long before it is needed
RESERVE: Final = 3.0  # the chosen hours must be able to carry this multiple of the missing bytes
UNKNOWN_BYTES_PER_S: Final = 4000.0  # assumed until a speed is measured: GPRS
SMALL_BYTES: Final = 100_000  # smaller downloads are never postponed
LEVELS: Final = 4  # traffic is compared in steps of 1/4 of the busiest hour's
MINUTES_MIN: Final = 15  # an hour must be observed for this long to count


class Traffic(msgspec.Struct):
    """The persisted profile of the uplinks' traffic, by hour of the week in the site's time zone."""

    bytes_per_s: dict[int, float] = {}  # by hour, where 0 starts on Monday at 00:00; smoothed over the weeks
    hour: int = -1  # the hour that is being measured
    hour_bytes: int = 0
    hour_s: float = 0.0

    def add(self, now_ms: int, zone: tzinfo, size_bytes: int, span_s: float) -> bool:
        """Record `size_bytes` of traffic in the last `span_s` seconds.

        Return True if an hour was added to the profile.
        """
        hour = _hour_of_week(datetime.fromtimestamp(now_ms // 1000, zone))
        is_learned = hour != self.hour and self.hour_s >= 60 * MINUTES_MIN
        if is_learned:
            rate = self.hour_bytes / self.hour_s
            before = self.bytes_per_s.get(self.hour, rate)
            self.bytes_per_s[self.hour] = before + SMOOTHING_WEIGHT * (rate - before)
        if hour != self.hour:
            self.hour, self.hour_bytes, self.hour_s = hour, 0, 0.0
        self.hour_bytes += size_bytes
        self.hour_s += span_s
        return is_learned

    def expected_traffic(self, hour: int) -> float:
        """Return the expected traffic in an hour of the week.

        For an unobserved hour, use the mean of that hour on other days, or else of all hours.
        """
        if hour in self.bytes_per_s:
            return self.bytes_per_s[hour]
        alike = [rate for other, rate in self.bytes_per_s.items() if other % 24 == hour % 24]
        return fmean(alike or list(self.bytes_per_s.values()) or [0.0])


class NetworkLink(msgspec.Struct, frozen=True, kw_only=True):
    """The current state of the line over which updates are downloaded."""

    traffic: Traffic
    cheap_minutes: tuple[int, int] | None = None  # see `FleetSettings`
    bytes_per_s: float = UNKNOWN_BYTES_PER_S  # bandwidth available to updates
    is_congested: bool = False  # values are queued for the link
    budget_left_bytes: int | None = None

    def is_expensive(self, minute: int) -> bool:
        """Return whether the line has cheap hours and this minute of the day is outside them."""
        if self.cheap_minutes is None:
            return False
        start, end = self.cheap_minutes
        return (minute - start) % MINUTES_A_DAY >= ((end - start) % MINUTES_A_DAY or MINUTES_A_DAY)


def fetch_time_ms(line: NetworkLink, missing_bytes: int, *, now_ms: int, needed_ms: int, zone: tzinfo) -> int:
    """Return when to start or resume a download, which may be `now_ms`.

    Call it again as the download progresses.
    """
    end_ms = min(needed_ms - MARGIN_MS, now_ms + AHEAD_MS_MAX)
    if missing_bytes <= SMALL_BYTES or end_ms <= now_ms:
        return now_ms
    busiest = max(line.traffic.bytes_per_s.values(), default=0.0) or 1.0
    expected = [line.traffic.expected_traffic(hour) for hour in range(7 * 24)]

    def cost(start_ms: int) -> tuple[bool, bool, int, int]:
        local = datetime.fromtimestamp(start_ms // 1000, zone)
        is_expensive = line.is_expensive(local.hour * 60 + local.minute)
        level = round(LEVELS * expected[_hour_of_week(local)] / busiest)
        return is_expensive, line.is_congested and start_ms == now_ms, level, start_ms

    starts = [now_ms, *range((now_ms // STEP_MS + 1) * STEP_MS, end_ms, STEP_MS)]
    step_bytes = line.bytes_per_s * STEP_MS / 1000
    chosen: list[int] = sorted(starts, key=cost)[: math.ceil(RESERVE * missing_bytes / step_bytes)]
    return min(chosen)


def _hour_of_week(local: datetime) -> int:
    return local.weekday() * 24 + local.hour
