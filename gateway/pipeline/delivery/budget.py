"""Tracks how much of its data budget an uplink has used, and whether the rest will last."""

from __future__ import annotations

import calendar
import math
from datetime import date, datetime, time, timedelta, tzinfo
from typing import Final

import msgspec

from gateway.config.keys.slow_lines import Budget
from gateway.core.clock import NS_PER_S
from gateway.pipeline.delivery.throttling import ThrottlingLevel

AHEAD: Final = 0.03  # share of the budget by which usage may run ahead of time before throttling starts
ALARM_AT: Final = 0.8
PAST_SHARE: Final = 0.1  # share of the budget for data held back in the previous period


class BudgetUse(msgspec.Struct, kw_only=True):
    """The persisted usage of one budget period. Times are wall clock."""

    begin_ns: int = 0
    end_ns: int = 0
    used: int = 0  # bytes
    carried: int = 0  # bytes carried over from the previous period
    is_held_back: bool = False  # whether data was held back in this period
    keep_one_of: int = 1  # send one in this many records held back in the previous period


class BudgetMeter:
    """Meters the data budget of one uplink."""

    def __init__(self, budget: Budget, zone: tzinfo, use: BudgetUse | None = None) -> None:
        """`use` is the usage saved before a restart."""
        self.budget: Final = budget
        self.use = use or BudgetUse()
        self._zone: Final = zone
        self._is_throttling = False
        self._is_fitted = False  # whether `use` has been aligned to this budget's months or days

    @property
    def limit(self) -> int:
        """The bytes allowed in the current month or day, including any carry-over."""
        return self.budget.size_bytes + self.use.carried

    def add(self, size_bytes: int, wall_ns: int, *, is_sure: bool = True) -> bool:
        """Add the bytes used since the last call. Return whether a new period has started.

        `is_sure` means that the clock is synchronised. Until then it may be years behind.
        """
        if not self._is_fitted and is_sure:
            self._fit(wall_ns)
        use = self.use
        is_new = wall_ns >= use.end_ns
        # ignore small backward clock steps
        if is_new or (is_sure and wall_ns < use.begin_ns - 86_400 * NS_PER_S):
            left = max(0, self.limit - use.used) if self.budget.carry_over and is_new and use.end_ns else 0
            begin_ns, end_ns = bounds_ns(self.budget, wall_ns, self._zone)
            self.use = use = BudgetUse(
                begin_ns=begin_ns,
                end_ns=end_ns,
                used=0 if is_new else use.used,
                carried=min(left, self.budget.size_bytes),
            )
        use.used += size_bytes
        return is_new

    def _fit(self, wall_ns: int) -> None:
        """Convert usage recorded under a different budget period, in proportion to the overlap."""
        self._is_fitted = True
        use, (begin_ns, end_ns) = self.use, bounds_ns(self.budget, wall_ns, self._zone)
        if not use.begin_ns < wall_ns < use.end_ns or (use.begin_ns, use.end_ns) == (begin_ns, end_ns):
            return
        share = min(1.0, (wall_ns - begin_ns) / (wall_ns - use.begin_ns))
        self.use = BudgetUse(begin_ns=begin_ns, end_ns=end_ns, used=int(use.used * share))

    def throttling_level(self, wall_ns: int) -> ThrottlingLevel:
        """Return the throttling level that the remaining budget requires."""
        use, limit = self.use, self.limit
        if use.used >= limit:
            return ThrottlingLevel.ALL_BUT_ALARMS
        share = min(1.0, max(0.0, (wall_ns - use.begin_ns) / (use.end_ns - use.begin_ns)))
        ahead = -0.01 * share if self._is_throttling else AHEAD * (1 - share)
        self._is_throttling = use.used > limit * (share + ahead)
        return ThrottlingLevel.AS_RULES_SAY if self._is_throttling else ThrottlingLevel.NOTHING

    @property
    def is_nearly_used(self) -> bool:
        """Whether usage has reached the alarm threshold."""
        return self.use.used >= ALARM_AT * self.limit

    def set_downsampling(self, held_back_bytes: float) -> None:
        """Set the downsampling of the previous period's held-back data so that it uses at most a tenth of the
        budget.
        """
        self.use.keep_one_of = max(1, math.ceil(held_back_bytes / (self.budget.size_bytes * PAST_SHARE)))

    def classes_outside_hours(self, wall_ns: int) -> frozenset[str]:
        """Return the traffic classes that are outside their permitted hours."""
        if not self.budget.hours:
            return frozenset()
        now = datetime.fromtimestamp(wall_ns // NS_PER_S, self._zone)
        minute = now.hour * 60 + now.minute
        return frozenset([name for name, hours in self.budget.hours.items() if not hours.contains(minute)])


def bounds_ns(budget: Budget, wall_ns: int, zone: tzinfo) -> tuple[int, int]:
    """Return the start and end of the budget period that contains `wall_ns`, at
    midnight in the site's zone.
    """
    today = datetime.fromtimestamp(wall_ns // NS_PER_S, zone).date()
    if budget.day is not None:
        return _midnight_ns(today, zone), _midnight_ns(today + timedelta(days=1), zone)
    start = _period_start(today, budget.starts_on)
    if start > today:
        start = _period_start(today.replace(day=1) - timedelta(days=1), budget.starts_on)
    end = _period_start(start.replace(day=1) + timedelta(days=32), budget.starts_on)
    return _midnight_ns(start, zone), _midnight_ns(end, zone)


def _period_start(month: date, day: int) -> date:
    """Return the given day of the month, or the last day if the month is shorter."""
    return month.replace(day=min(day, calendar.monthrange(month.year, month.month)[1]))


def _midnight_ns(day: date, zone: tzinfo) -> int:
    return int(datetime.combine(day, time(), zone).timestamp()) * NS_PER_S
