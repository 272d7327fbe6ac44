"""How much of its data budget an uplink has used, and whether the rest will last."""

from __future__ import annotations

import calendar
import math
from datetime import date, datetime, time, timedelta, tzinfo
from typing import Final

import msgspec

from gateway.config.slow_lines import Budget
from gateway.core.clock import NS_PER_S
from gateway.pipeline.delivery.sparing import Sparing

AHEAD: Final = 0.03  # of a budget: so much more than its share of the time may be used before rules spare it
ALARM_AT: Final = 0.8
PAST_SHARE: Final = 0.1  # of a budget, for what was held back in the one before


class BudgetUse(msgspec.Struct, kw_only=True):
    """As it is kept over restarts. Times are of the wall clock."""

    begin_ns: int = 0
    end_ns: int = 0
    used: int = 0  # bytes
    carried: int = 0  # bytes left from the budget before
    is_held_back: bool = False  # something was, in this one
    keep_one_of: int = 1  # what was held back in the one before is sent so much thinner


class BudgetMeter:
    """Of one uplink."""

    def __init__(self, budget: Budget, zone: tzinfo, use: BudgetUse | None = None) -> None:
        """`use`: what was known before a restart."""
        self.budget: Final = budget
        self.use = use or BudgetUse()
        self._zone: Final = zone
        self._is_sparing = False
        self._is_fitted = False  # whether `use` is of the months or days of this budget

    @property
    def limit(self) -> int:
        """Bytes of this month or day."""
        return self.budget.size_bytes + self.use.carried

    def add(self, size_bytes: int, wall_ns: int, *, is_sure: bool = True) -> bool:
        """So much was used since the last call. Whether a new budget began.

        `is_sure`: the clock is synchronised. Before that it may say a time that was years ago.
        """
        if not self._is_fitted and is_sure:
            self._fit(wall_ns)
        use = self.use
        is_new = wall_ns >= use.end_ns
        if is_new or (is_sure and wall_ns < use.begin_ns - 86_400 * NS_PER_S):  # else it was set back a bit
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
        """What was used under another budget counts for the part of it that is in this one."""
        self._is_fitted = True
        use, (begin_ns, end_ns) = self.use, bounds_ns(self.budget, wall_ns, self._zone)
        if not use.begin_ns < wall_ns < use.end_ns or (use.begin_ns, use.end_ns) == (begin_ns, end_ns):
            return
        share = min(1.0, (wall_ns - begin_ns) / (wall_ns - use.begin_ns))
        self.use = BudgetUse(begin_ns=begin_ns, end_ns=end_ns, used=int(use.used * share))

    def sparing(self, wall_ns: int) -> Sparing:
        """What the rest of the budget allows."""
        use, limit = self.use, self.limit
        if use.used >= limit:
            return Sparing.ALL_BUT_ALARMS
        share = min(1.0, max(0.0, (wall_ns - use.begin_ns) / (use.end_ns - use.begin_ns)))
        ahead = -0.01 * share if self._is_sparing else AHEAD * (1 - share)
        self._is_sparing = use.used > limit * (share + ahead)
        return Sparing.AS_RULES_SAY if self._is_sparing else Sparing.NOTHING

    @property
    def is_short(self) -> bool:
        """Whether people should know."""
        return self.use.used >= ALARM_AT * self.limit

    def thin(self, held_back_bytes: float) -> None:
        """So much was held back in the budget before: it gets a tenth of this one at most."""
        self.use.keep_one_of = max(1, math.ceil(held_back_bytes / (self.budget.size_bytes * PAST_SHARE)))

    def closed(self, wall_ns: int) -> frozenset[str]:
        """Classes of traffic that wait for their hours."""
        if not self.budget.hours:
            return frozenset()
        now = datetime.fromtimestamp(wall_ns // NS_PER_S, self._zone)
        minute = now.hour * 60 + now.minute
        return frozenset([name for name, hours in self.budget.hours.items() if not hours.has(minute)])


def bounds_ns(budget: Budget, wall_ns: int, zone: tzinfo) -> tuple[int, int]:
    """When the budget of a moment begins and ends: at midnight, by the clock on the site's wall."""
    today = datetime.fromtimestamp(wall_ns // NS_PER_S, zone).date()
    if budget.day is not None:
        return _midnight_ns(today, zone), _midnight_ns(today + timedelta(days=1), zone)
    begin = _start_in(today, budget.starts_on)
    if begin > today:
        begin = _start_in(today.replace(day=1) - timedelta(days=1), budget.starts_on)
    end = _start_in(begin.replace(day=1) + timedelta(days=32), budget.starts_on)
    return _midnight_ns(begin, zone), _midnight_ns(end, zone)


def _start_in(month: date, day: int) -> date:
    """In a shorter month its last day."""
    return month.replace(day=min(day, calendar.monthrange(month.year, month.month)[1]))


def _midnight_ns(day: date, zone: tzinfo) -> int:
    return int(datetime.combine(day, time(), zone).timestamp()) * NS_PER_S
