"""Boundaries of aggregation intervals, in the site's local time."""

from __future__ import annotations

import enum
from bisect import bisect_left
from datetime import datetime, timedelta, tzinfo
from typing import Final, Literal, TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S

HOUR_S: Final = 3600
DAY_S: Final = 86_400
NUMERIC_FUNCTIONS: Final = (
    "mean", "min", "max", "std", "count", "first", "last", "delta", "total", "percentile", "slope", "until",
    "stuck",
)  # fmt: skip
BOOLEAN_FUNCTIONS: Final = ("hours", "share", "starts")
"""The names of the aggregate functions for numeric and for Boolean values."""
READING_FUNCTIONS: Final = ("count", "first")  # functions for which unchanged readings matter
WINDOW_FUNCTIONS: Final = (*NUMERIC_FUNCTIONS, *BOOLEAN_FUNCTIONS, "sum")
Unit: TypeAlias = Literal["step", "day", "week", "month", "year"]
CALENDAR_UNITS: Final[dict[str, Unit]] = {"day": "day", "week": "week", "month": "month", "year": "year"}
_DAYS: Final = {"day": 1, "week": 7, "month": 30, "year": 365}
_MONTHS: Final = {"month": 1, "year": 12}
_LONGEST_MONTH_S: Final = 31 * DAY_S
_EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001 - local times have no zone until they are resolved
_MONDAY: Final = datetime(1969, 12, 29)  # noqa: DTZ001 - a naive local time, like `_EPOCH`


class Every(msgspec.Struct, frozen=True):
    """Consecutive spans whose boundaries are local times, also on days with 23 or 25 hours.

    A boundary that occurs twice counts at its first occurrence; one that is skipped counts when the clock
    jumps. Steps of an hour or less keep their length, so the repeated hour has spans of its own.
    """

    unit: Unit
    step_s: int = 0  # length for the unit `step`: a divisor of a day, or a whole number of days
    offset_s: int = 0  # from midnight, Monday, the first of the month or 1 January to the first boundary

    @property
    def nominal_s(self) -> int:
        """The usual length of one span."""
        return self.step_s if self.unit == "step" else _DAYS[self.unit] * DAY_S

    @property
    def offset_limit_s(self) -> int:
        """The exclusive upper limit for `offset_s`."""
        return _LONGEST_MONTH_S if self.unit == "month" else max(DAY_S, self.nominal_s)

    def spans_in(self, length_ns: int) -> int:
        """Return the number of spans between two boundaries that are `length_ns` apart, or 0 if negative."""
        return max(0, round(length_ns / (self.nominal_s * NS_PER_S)))

    def bounds_ns(self, wall_ns: int, zone: tzinfo) -> tuple[int, int]:
        """Return the start and the end of the span that contains a time."""
        if self.unit == "step" and self.step_s <= HOUR_S:
            day_ns, end_ns = Every("day", offset_s=self.offset_s).bounds_ns(wall_ns, zone)
            step_ns = self.step_s * NS_PER_S
            if not (end_ns - day_ns) % step_ns:
                start_ns = wall_ns - (wall_ns - day_ns) % step_ns
                return start_ns, start_ns + step_ns
        number = self.number_at(wall_ns, zone)
        return self.start_ns(number, zone), self.start_ns(number + 1, zone)

    def number_at(self, wall_ns: int, zone: tzinfo) -> int:
        """Return the number of the span that contains a time, for `start_ns`."""
        local = datetime.fromtimestamp(wall_ns // NS_PER_S, zone).replace(tzinfo=None)
        local -= timedelta(seconds=self.offset_s)
        if self.unit in _MONTHS:
            number = (local.year * 12 + local.month - 1) // _MONTHS[self.unit]
        else:
            number = (local - self._origin) // timedelta(seconds=self.nominal_s)
        while self.start_ns(number + 1, zone) <= wall_ns:  # in the repeated hour
            number += 1
        return number

    def start_ns(self, number: int, zone: tzinfo) -> int:
        """Return the start of a span. Consecutive spans have consecutive numbers."""
        if self.unit in _MONTHS:
            year, month = divmod(number * _MONTHS[self.unit], 12)
            local = _EPOCH.replace(year=year, month=month + 1)
            if self.unit == "month":  # in a month that is too short for the offset, start on the last day
                days = ((local + timedelta(days=31)).replace(day=1) - local).days
                local -= timedelta(days=max(0, self.offset_s // DAY_S + 1 - days))
        else:
            local = self._origin + timedelta(seconds=number * self.nominal_s)
        return _resolve(local + timedelta(seconds=self.offset_s), zone) * NS_PER_S

    @property
    def _origin(self) -> datetime:
        return _MONDAY if self.unit == "week" else _EPOCH


class SpanGrid(msgspec.Struct, frozen=True):
    """Identifies a sequence of spans. Tags with equal grids have results for the same spans."""

    every: Every | None = None
    condition: str = ""  # `while`, with full tag names


class GapEffect(enum.Flag):
    """How a partial result can differ from that of complete data. False is lower than true."""

    NONE = 0
    LOWERS = 1
    RAISES = 2
    EITHER = 3

    @property
    def opposite(self) -> GapEffect:
        """The effect on the negated result."""
        return ~self if self in {GapEffect.LOWERS, GapEffect.RAISES} else self


def _resolve(local: datetime, zone: tzinfo) -> int:
    """Return the first second since 1970 at which the local clock shows this time or a later one."""
    first, second = (int(local.replace(tzinfo=zone, fold=fold).timestamp()) for fold in (0, 1))
    if first <= second:
        return first
    skipped = range(second, first + 1)
    return skipped[
        bisect_left(skipped, local, key=lambda at: datetime.fromtimestamp(at, zone).replace(tzinfo=None))
    ]
