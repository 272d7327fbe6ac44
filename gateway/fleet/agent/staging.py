"""When to fetch what is needed later: in the cheapest and quietest hours that leave enough time. Pure."""

from __future__ import annotations

import math
from datetime import datetime, tzinfo
from statistics import fmean
from typing import Final

import msgspec

from gateway.cluster.replication.predictive import NEWEST
from gateway.fleet.rollout import MINUTES_A_DAY

STEP_MS: Final = 900_000  # the time ahead is judged in quarters of an hour
AHEAD_MS_MAX: Final = 7 * 86_400_000  # every hour of the week comes once
SPARE_MS: Final = 3_600_000  # it is to be there so long before its time
RESERVE: Final = 3.0  # the chosen hours can carry so many times what is missing
UNKNOWN_BYTES_PER_S: Final = 4000.0  # of a line that has not shown its speed: GPRS
SMALL_BYTES: Final = 100_000  # not worth waiting for
LEVELS: Final = 4  # hours differ where their traffic differs by this part of the busiest hour's
MINUTES_MIN: Final = 15  # of an hour must be seen to learn from it


class Traffic(msgspec.Struct):
    """What the uplinks send and receive, by the hour of the week in the site's time. It is kept."""

    bytes_per_s: dict[int, float] = {}  # 0 is Monday from 00:00 on; smoothed over the weeks
    hour: int = -1  # that is being measured
    hour_bytes: int = 0
    hour_s: float = 0.0

    def add(self, now_ms: int, zone: tzinfo, size_bytes: int, span_s: float) -> bool:
        """So much went over the line in the last seconds. True where an hour was learned."""
        hour = _hour_of_week(datetime.fromtimestamp(now_ms // 1000, zone))
        is_learned = hour != self.hour and self.hour_s >= 60 * MINUTES_MIN
        if is_learned:
            rate = self.hour_bytes / self.hour_s
            before = self.bytes_per_s.get(self.hour, rate)
            self.bytes_per_s[self.hour] = before + NEWEST * (rate - before)
        if hour != self.hour:
            self.hour, self.hour_bytes, self.hour_s = hour, 0, 0.0
        self.hour_bytes += size_bytes
        self.hour_s += span_s
        return is_learned

    def expected(self, hour: int) -> float:
        """For an hour that was not seen yet: as that hour on other days, else as all hours."""
        if hour in self.bytes_per_s:
            return self.bytes_per_s[hour]
        alike = [rate for other, rate in self.bytes_per_s.items() if other % 24 == hour % 24]
        return fmean(alike or list(self.bytes_per_s.values()) or [0.0])


class Line(msgspec.Struct, frozen=True, kw_only=True):
    """What is known of the line now."""

    traffic: Traffic
    cheap_minutes: tuple[int, int] | None = None  # as in `FleetSettings`
    bytes_per_s: float = UNKNOWN_BYTES_PER_S  # that updates get
    is_congested: bool = False  # values are waiting for it
    budget_left_bytes: int | None = None

    def is_dear(self, minute: int) -> bool:
        """Whether the line has cheap hours, and this minute of a day is outside them."""
        if self.cheap_minutes is None:
            return False
        begin, end = self.cheap_minutes
        return (minute - begin) % MINUTES_A_DAY >= ((end - begin) % MINUTES_A_DAY or MINUTES_A_DAY)


def fetch_time_ms(line: Line, missing_bytes: int, *, now_ms: int, needed_ms: int, zone: tzinfo) -> int:
    """When to begin or go on; `now_ms` where that is now. Ask again as time passes and bytes come."""
    end_ms = min(needed_ms - SPARE_MS, now_ms + AHEAD_MS_MAX)
    if missing_bytes <= SMALL_BYTES or end_ms <= now_ms:
        return now_ms
    busiest = max(line.traffic.bytes_per_s.values(), default=0.0) or 1.0
    expected = [line.traffic.expected(hour) for hour in range(7 * 24)]

    def cost(start_ms: int) -> tuple[bool, bool, int, int]:
        local = datetime.fromtimestamp(start_ms // 1000, zone)
        is_dear = line.is_dear(local.hour * 60 + local.minute)
        level = round(LEVELS * expected[_hour_of_week(local)] / busiest)
        return is_dear, line.is_congested and start_ms == now_ms, level, start_ms

    starts = [now_ms, *range((now_ms // STEP_MS + 1) * STEP_MS, end_ms, STEP_MS)]
    step_bytes = line.bytes_per_s * STEP_MS / 1000
    chosen: list[int] = sorted(starts, key=cost)[: math.ceil(RESERVE * missing_bytes / step_bytes)]
    return min(chosen)


def _hour_of_week(local: datetime) -> int:
    return local.weekday() * 24 + local.hour
