"""The meter rule over time: turns a meter's readings into dated amounts, which its users only add.

    amounts = MeterAmounts(MeterReading(0, 413), period=0)
    amounts.add(8123, 0, 1)
    amounts.enter(1)
    amounts.add(414, 1, 2)
    amounts.by_period(2)  # 0 in period 0 and 1 in period 1, both as estimates

`meter` interprets each step, unless the meter has had the time to count its way up from a drop. A return
takes back the amounts since its jump, and `meter_pace` judges the large steps last, when it has seen all
the others.
"""

from __future__ import annotations

import math
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core.aggregates.counter_steps import BURST_FACTOR, NOISE, is_marker, is_steep
from gateway.core.aggregates.meter import Level, Meter, Step, advance, find_return, increase, is_exact, rebase
from gateway.core.aggregates.meter_pace import Climb, LargeStep, too_fast
from gateway.core.consumption import Doubt, MeterReading

_IDLE_MAX_NS: Final = 7 * 86_400_000_000_000  # a meter that stands still for longer after a reset was dead


class _Amount(msgspec.Struct, gc=False):
    """The amount of one period: a jump, a large step, or the ordinary steps between them."""

    period: int
    terms: tuple[Any, ...]  # they are added last, so that a period is the exact difference of its readings
    doubt: Doubt | None = None
    large: LargeStep | None = None


class Jump(NamedTuple):
    """A step that a later reading may undo."""

    period: int
    before: MeterReading  # its time is long ago for an idle meter
    at_ns: int
    position: int  # of its amount
    climb: Climb  # before it


class MeterAmounts:
    """The amounts of one meter. The caller numbers the periods, and enters each before its readings."""

    def __init__(self, first: MeterReading, period: int) -> None:
        self.first: Final = first
        self.meter = Meter(first.value)
        self.may_fall = False
        self.lacks_from_ns: int | None = None  # readings from then until `first` may show another pace
        self._climb = Climb(first.time_ns, first.value)
        self._period = period
        self._listed = self.meter  # the state up to which `_amounts` is complete
        self._amounts: Final[list[_Amount]] = []
        self._jumps: dict[Level, Jump] = {}  # it has all of `meter.levels`
        self._fallen: Any = 0  # the sum of the plain falls of a total that may fall

    # Readings

    def enter(self, period: int) -> None:
        """Date all further amounts with a period."""
        self._list(self.meter)
        self._period = period

    def rise_to(self, reading: Any) -> bool:
        """Skip steps that are known to be plausible rises. Return False if an open jump needs each one."""
        last, offset, jumps, levels, stride = self.meter
        if self.may_fall and last <= 0:
            return False
        if levels and reading != last:
            meter, step = advance(self.meter, reading, may_fall=self.may_fall)
            if step is not Step.PLAIN or (meter.levels, meter.offset) != (levels, offset) or self._stuck():
                return False
        self.meter = Meter(reading, offset, jumps, levels, stride)
        return True

    def add(self, reading: Any, since_ns: int, at_ns: int, *, follows_outage: bool = False) -> Jump | None:
        """Count the step from the reading at `since_ns` to the next one. Return the jump that it undoes."""
        before, undone = self.meter, None
        if reading == before.last:
            return None
        self._mark_stuck(at_ns)
        is_explained, is_possible = (
            self._judge_way_up(reading, at_ns, follows_outage=follows_outage)
            if before.levels
            else (False, False)
        )
        earlier = find_return(before, reading, may_fall=self.may_fall) if before.levels else None
        meter, step = advance(before, reading, may_fall=self.may_fall)
        if is_explained and (earlier is not None or (follows_outage and step is Step.PLAIN)):
            # It has counted, so it needs no level to return to. What looked like a return is an estimate.
            jumps = before.jumps + (earlier is not None)
            meter, step, earlier = Meter(reading, before.offset, jumps), Step.PLAIN, None
        elif is_possible and earlier is not None:
            meter = meter._replace(jumps=before.jumps + 1)
        rise = reading - (earlier or before).last
        if step is Step.PLAIN and self.may_fall and rise < 0:
            self._fallen -= rise
        is_large = step is Step.PLAIN and (
            (follows_outage and abs(rise) > NOISE * abs(before.last))
            or (not self.may_fall and is_steep(before.last, reading))
        )
        if step is Step.PLAIN and not is_large and is_exact(before, meter):
            self.meter = meter
            return None
        self._list(before)
        if earlier is not None:
            undone = self._jumps[before.levels[len(earlier.levels)]]
            self._take_back(undone, earlier, meter)
            before, self._climb = earlier, undone.climb
        elif meter.jumps < before.jumps:  # this rise shows that those before it were the meter's pace
            self._confirm([level for level in before.levels if level.jumps >= meter.jumps])
        is_jump = meter.jumps > before.jumps or meter.offset != before.offset
        amount = self._list(meter, Doubt.JUMP if is_jump else None)
        if step in {Step.RESET, Step.START}:
            counted = max(increase(before, meter), 0)
            amount.large = LargeStep(before.last, counted, since_ns, at_ns, self._counted(), is_reset=True)
        elif step is Step.LEAP:
            amount.large = LargeStep(before.last, 0, since_ns, at_ns, self._counted(), is_rescaled=True)
        elif is_large:
            amount.large = LargeStep(before.last, rise, since_ns, at_ns, self._counted())
        jump = Jump(
            self._period, MeterReading(since_ns, before.last), at_ns, len(self._amounts) - 1, self._climb
        )
        if step in {Step.RESET, Step.WRAP, Step.LEAP}:
            self._climb = Climb(at_ns, meter.total, is_complete=True)
        elif not (is_explained or self._climb.explains(before.total, since_ns, rise, at_ns)):
            self._climb = self._climb._replace(largest=max(self._climb.largest, rise))
        self._jumps = {
            level: self._jumps[level] if level in before.levels else jump for level in meter.levels
        }
        return undone

    def change_input(self, reading: Any, since_ns: int, at_ns: int, *, is_only_moved: bool) -> None:
        """Leave out the step to a changed input, unless it may be the same meter behind a new converter."""
        self._mark_stuck(None)
        self.forget_jumps()
        before = self.meter
        self._list(before)
        meter, step = advance(before, reading, may_fall=self.may_fall)
        if is_only_moved and step is Step.PLAIN:
            amount, rise = self._list(meter._replace(levels=()), Doubt.MOVED), reading - before.last
            amount.large = LargeStep(before.last, rise, since_ns, at_ns, self._counted(), is_moved=True)
        else:
            self._listed = rebase(before, reading)
            amount = self._list(self._listed, Doubt.REDEFINED)
            amount.large = LargeStep(before.last, 0, since_ns, at_ns, self._counted(), is_rescaled=True)
        self._climb = Climb(at_ns, self.meter.total, is_complete=True)

    def forget_jumps(self) -> None:
        """Let no later reading undo or confirm a step."""
        self.meter = self.meter._replace(levels=())

    # Results

    def has_open_jump(self, before_period: int) -> bool:
        """Return whether a later reading can still change the amount of an earlier period."""
        return any(self._jumps[level].period < before_period for level in self.meter.levels)

    def large_steps(self, from_period: int | None = None) -> list[LargeStep]:
        """Return the steps that are judged by the meter's pace."""
        return [
            amount.large
            for amount in self._amounts
            if amount.large is not None and (from_period is None or amount.period >= from_period)
        ]

    def too_fast_steps(self, last_ns: int) -> set[LargeStep]:
        """Return the steps that the meter cannot plausibly have counted. `last_ns` is its last reading's."""
        steps = self.large_steps()
        return too_fast(steps, self._counted(), self.first.time_ns, last_ns) if steps else set()

    def by_period(self, last_ns: int) -> dict[int, tuple[Any, set[Doubt]]]:
        """Return each period's amount, and the reasons why it is an estimate. Add nothing afterwards."""
        self._list(self.meter)
        self._mark_stuck(None)
        implausible, periods = self.too_fast_steps(last_ns), dict[int, tuple[list[Any], set[Doubt]]]()
        for amount in self._amounts:
            terms, doubts = periods.setdefault(amount.period, ([], set()))
            terms += amount.terms
            doubt, large = amount.doubt, amount.large
            if large is not None and large in implausible:
                if large.is_moved or large.is_reset:  # with this second sign, it is another meter
                    terms.append(-large.amount)
                    doubt = Doubt.REDEFINED if large.is_moved else Doubt.JUMP
                else:
                    doubts.add(Doubt.TOO_FAST)
            if doubt is not None:
                doubts.add(doubt)
        return {
            period: (math.fsum(terms) if float in map(type, terms) else sum(terms), doubts)
            for period, (terms, doubts) in periods.items()
        }

    # Helpers

    def _list(self, meter: Meter, doubt: Doubt | None = None) -> _Amount:
        """Continue from a state, and list what has been counted up to it."""
        start, self._listed, self.meter = self._listed, meter, meter
        amount = _Amount(self._period, (meter.last, -start.last, meter.offset - start.offset), doubt)
        self._amounts.append(amount)
        return amount

    def _counted(self) -> Any:
        """Return what the meter has counted since its first reading, in either direction."""
        return self.meter.total - self.first.value + 2 * self._fallen

    def _judge_way_up(self, reading: Any, at_ns: int, *, follows_outage: bool) -> tuple[bool, bool]:
        """Return whether the meter's pace explains its rise since the last drop, and whether it allows it."""
        drop = next((level for level in reversed(self.meter.levels) if level.after < level.before), None)
        if drop is None or self.may_fall or (reading - drop.after) * (BURST_FACTOR - 1) < drop.size:
            return False, False
        jump = self._jumps[drop]
        if self._period >= 0 and (from_ns := jump.climb.lacks_from_ns(jump.at_ns, at_ns)) is not None:
            self.lacks_from_ns = min(from_ns, self.lacks_from_ns or from_ns)
        way = drop.before + drop.offset, jump.at_ns, reading - drop.after, at_ns
        is_possible = (
            follows_outage or jump.climb.reaches(drop.before + drop.offset, drop.size)
        ) and not jump.climb.rules_out(*way)
        return reading > self.meter.last and jump.climb.explains(*way), is_possible

    def _confirm(self, levels: list[Level]) -> None:
        """Make the large steps from these levels exact."""
        for level in levels:
            if (amount := self._amounts[self._jumps[level].position]).large is not None:
                amount.doubt = None

    def _take_back(self, jump: Jump, earlier: Meter, returned: Meter) -> None:
        """Remove what wrong readings have counted. If they span several periods, all are estimates."""
        wrong = self._amounts[jump.position :]
        if all(amount.period == self._period for amount in wrong):
            del self._amounts[jump.position :]
            self._listed = earlier
            return
        # A meter that counted from 0 until it had loaded its total has dated its amounts, so these stay.
        is_plausible = (
            earlier.total <= self.meter.total <= returned.total and returned.levels == earlier.levels
        )
        for amount in wrong:
            amount.terms, amount.doubt, amount.large = amount.terms if is_plausible else (), Doubt.JUMP, None
        self._listed = self.meter if is_plausible else earlier

    def _stuck(self) -> Jump | None:
        """Return a large jump after which the meter has not counted, if any."""
        meter = self.meter
        if not meter.levels:
            return None
        level = meter.levels[-1]
        # The readings can begin within a dropout.
        is_large = level.size * 2 > abs(level.before) > 0 and not is_marker(level.before)
        is_stuck = is_large and level.after == meter.last and level.jumps != meter.jumps
        return self._jumps[level] if is_stuck else None

    def _mark_stuck(self, until_ns: int | None) -> None:
        """Mark the periods in which the meter stood still after a jump, unless it soon counted again."""
        if (jump := self._stuck()) is not None and (until_ns is None or until_ns - jump.at_ns > _IDLE_MAX_NS):
            self._list(self.meter)
            for amount in self._amounts[jump.position :]:
                amount.doubt = amount.doubt or Doubt.STUCK
