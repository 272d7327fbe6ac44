"""Replays the recorded readings of one meter through the meter rule, and divides its total into periods."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core.aggregates.counter_steps import (
    BURST_FACTOR,
    NOISE,
    STEEP,
    WORD,
    is_drop,
    is_marker,
    is_steep,
)
from gateway.core.aggregates.meter import (
    Level,
    Meter,
    Step,
    advance,
    find_return,
    increase,
    is_exact,
    may_fall,
    rebase,
)
from gateway.core.changes.past_points import PastPoint, is_only_moved, is_redefined
from gateway.core.consumption import Consumption, Doubt, MeterReading, ranked
from gateway.core.point import Point
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import held_until_ns, is_late
from gateway.pipeline.journal.queries.meter_pace import LargeStep, too_fast
from gateway.pipeline.journal.queries.value_ends import read_ns, removal_ns, value_end_ns
from gateway.pipeline.journal.segment_index import Run
from gateway.pipeline.journal.span_summary import is_usable, to_number

NEVER_NS: Final = 1 << 63
_IDLE_MAX_NS: Final = 7 * 86_400_000_000_000  # a meter that stands still for longer after a reset was dead
_AHEAD_MAX_NS: Final = 86_400_000_000_000


def _is_overtaken(last: Sample, sample: Sample) -> bool:
    """Return whether a sample is from another lane, and was recorded before the last reading."""
    return sample.time_ns < last.time_ns and sample.key < last.key


def _is_undated(sample: Sample) -> bool:
    return bool(sample.time_quality & CLOCK_NOT_SYNCHRONISED and not sample.is_device_time)


class _Period(msgspec.Struct, gc=False):
    first: MeterReading
    doubts: set[Doubt]
    amount: Any = 0
    last: MeterReading | None = None
    totals: tuple[Any, Any] = (0, 0)  # the meter's, when it entered and left the period

    def result(self, start_ns: int, end_ns: int) -> Consumption:
        if self.last is None:
            return Consumption(start_ns, end_ns)
        amount, doubts = float(self.amount), self.doubts
        if not doubts:
            return Consumption(start_ns, end_ns, amount, self.first, self.last, None)
        if isinstance(self.amount, float) and not doubts.isdisjoint({Doubt.JUMP, Doubt.REDEFINED}):
            amount = float(f"{amount:.10g}")  # the rounding of offsets depends on where the replay began
        return Consumption(start_ns, end_ns, amount, self.first, self.last, *ranked(doubts))


class _Jump(NamedTuple):
    period: int
    before_ns: int  # the time of the reading before it, which is long ago for an idle meter
    at_ns: int


class MeterReplay:
    """The consumption of one series of a tag. Samples are added in recording order.

    The reading at a boundary is known if a good value held then, or if it was the same before and after.
    """

    def __init__(
        self, point: Point, boundaries_ns: Sequence[int], runs: Mapping[int, Run], late: Sequence[Sample] = ()
    ) -> None:
        """`late` is the attribute `late` of an earlier replay: those samples are inserted at their times."""
        self.point = point
        self.meter: Meter | None = None
        self.last: Sample | None = None  # the last reading
        self.end_ns = boundaries_ns[0]  # of the period of the last reading
        self.late: Final[list[Sample]] = []  # readings that came too late to be counted in their place
        self.earliest: Any = None  # the first reading
        self.origin: Any = None  # the last reading before `start_range`, or else the first one
        # How far the meter must have moved before `origin`, for no step to be the end of a dropout.
        self.reach: float = 0
        self._boundaries_ns: Final = boundaries_ns
        self._runs: Final = runs
        self._waiting: Final = sorted(late, key=lambda sample: sample.time_ns, reverse=True)
        self._may_fall = self._is_simple = False
        self._use_point(point)
        self._gap_ns: int | None = None  # since when `last` no longer holds
        self._is_ended = False  # another series has had samples since `last`
        self._index = -1  # of the period of the last reading; it can be before or after all periods
        self._entry: Meter | None = None  # the state at the start of that period
        self._periods: Final[dict[int, _Period]] = {}
        self._jumped_in: dict[Level, _Jump] = {}  # the jumps that may still be undone
        self._large: list[LargeStep] = []  # the steps that are judged by the meter's pace
        self._earliest_ns = 0
        self._fallen: Any = 0  # the sum of the plain falls of a total that may fall

    def start_range(self) -> None:
        """Note that the samples before the parts of the range have been added."""
        self.origin, self.reach = None if self.meter is None else self.meter.last, 0

    @property
    def needs_later_readings(self) -> bool:
        """Whether readings after the last period can still change a result."""
        if self.meter is None or self.last is None:
            return False
        count = len(self._boundaries_ns) - 1
        is_in_gap = self._index < count and self._held_until_ns(self.last) < self._boundaries_ns[-1]
        jumps = [self._jumped_in.get(level) for level in self.meter.levels]
        return is_in_gap or any(jump is not None and jump.period < count for jump in jumps)

    def too_fast_steps(self) -> set[LargeStep]:
        """Return the steps so far that the meter cannot plausibly have counted."""
        if not self._large or self.meter is None or self.last is None:
            return set()
        return too_fast(self._large, self._counted(), self._earliest_ns, self.last.time_ns)

    def interrupt(self, at_ns: int) -> None:
        """Record that the reading is unknown from a time until the next sample."""
        if self._gap_ns is None and self.last is not None:
            self._gap_ns = min(at_ns, value_end_ns(self.last, self._runs))

    def end_series(self, at_ns: int) -> None:
        """Record that the tag continues in another type or unit."""
        self.interrupt(at_ns)
        self._is_ended = True

    def add(self, sample: Sample, omitted: Sequence[Any] | None = None) -> None:
        """Add the next sample. `omitted` has the extremes if only an aggregate of the time before is kept."""
        if not sample.quality and omitted is None and self.continue_to(sample, sample.value, sample.time_ns):
            return
        while self._waiting and self._waiting[-1].time_ns < sample.time_ns:
            self._add_reading(self._waiting.pop(), None)
        last, number = self.last, to_number(sample.value)
        is_reading = number is not None and math.isfinite(number) and is_usable(sample)
        if last is not None and (is_late(last, sample) or _is_overtaken(last, sample)):
            if is_reading:
                self._add_late(last, sample)
        elif not is_reading:
            if last is not None:
                self.interrupt(last.time_ns if sample.missing else held_until_ns(last, sample))
        elif sample.is_device_time and sample.time_ns > sample.received_ns + _AHEAD_MAX_NS:
            self._add_reading(msgspec.structs.replace(sample, time_ns=sample.received_ns), omitted)
        else:
            self._add_reading(sample, omitted)

    def continue_to(self, sample: Sample, first: Any, first_ns: int) -> bool:
        """Add good readings that rise plausibly from `first` to `sample`, if nothing else is special.

        This is the quick way for most readings. If it returns False, it has changed nothing.
        """
        meter, last = self.meter, self.last
        if meter is None or last is None or not self._is_simple or sample.point is not self.point:
            return False
        before, offset, jumps, levels, stride = meter
        value: Any = sample.value
        if (
            levels
            or type(value) is not type(before)
            or not last.time_ns <= first_ns <= sample.time_ns < self.end_ns
            or sample.is_device_time
            or not 0 <= first - before < min(before * STEEP, WORD)
            or self._follows_outage(last, sample)
        ):
            return False
        if value - before > before - self.origin:
            self._note_step(meter, value)
        self.meter, self.last = Meter(value, offset, jumps, levels, stride), sample
        self._is_ended = False
        return True

    def rise_to(self, sample: Sample) -> bool:
        """Skip to a later sample of the same run, if the steps up to it are plausible rises.

        Return False, and change nothing, if the samples in between matter.
        """
        meter, last = self.meter, self.last
        value: Any = int(sample.value) if type(sample.value) is bool else sample.value
        if meter is None or last is None or not last.time_ns <= sample.time_ns < self.end_ns:
            return False
        if (self._may_fall and meter.last <= 0) or (
            self._waiting and self._waiting[-1].time_ns < sample.time_ns
        ):
            return False
        if type(sample.point) is PastPoint and (
            is_redefined(sample.point, last.received_ns, sample.received_ns)
        ):
            return False
        if meter.levels:
            if value != meter.last and self._stuck_since() is not None:
                return False
            advanced, step = advance(meter, value, may_fall=self._may_fall)
            if step is not Step.PLAIN or (advanced.levels, advanced.offset) != (meter.levels, meter.offset):
                return False
        self._note_step(meter, value)
        self.meter, self.last = Meter(value, meter.offset, meter.jumps, meter.levels, meter.stride), sample
        return True

    def finish(self) -> list[Consumption]:
        """Return the result of each period. Add nothing afterwards."""
        while self._waiting:
            self._add_reading(self._waiting.pop(), None)
        boundaries_ns = self._boundaries_ns
        if self.last is not None:
            self._pass_boundaries(len(boundaries_ns) - 1, self._held_until_ns(self.last), Doubt.END)
            self._mark_stuck(NEVER_NS)
        self._judge_large_steps()
        return [
            self._periods[index].result(*ends) if index in self._periods else Consumption(*ends)
            for index, ends in enumerate(pairwise(boundaries_ns))
        ]

    def _judge_large_steps(self) -> None:
        """Mark a rise that is too fast. Leave it out if there is another sign of a different meter."""
        implausible = self.too_fast_steps()
        for step in self._large:
            if (period := self._periods.get(step.period)) is None:
                continue
            if step not in implausible:
                period.doubts.update([Doubt.MOVED] * step.is_moved)
            elif step.is_moved or step.is_reset:
                period.amount -= step.amount
                period.doubts.add(Doubt.REDEFINED if step.is_moved else Doubt.JUMP)
            else:
                period.doubts.add(Doubt.TOO_FAST)

    def _counted(self) -> Any:
        """Return what the meter has counted since its first reading, in either direction."""
        assert self.meter is not None
        return self.meter.total - self.earliest + 2 * self._fallen

    def _follows_outage(self, last: Sample, sample: Sample) -> bool:
        return self._gap_ns is not None or last.key[0] != sample.key[0]

    def _use_point(self, point: Point) -> None:
        self.point, self._may_fall = point, may_fall(point)
        is_redefinable = isinstance(point, PastPoint) and point.redefinitions_ns
        self._is_simple = not (self._may_fall or is_redefinable or self._waiting)

    def _held_until_ns(self, last: Sample) -> int:
        return value_end_ns(last, self._runs) if self._gap_ns is None else self._gap_ns

    def _add_late(self, last: Sample, sample: Sample) -> None:
        """Handle a reading that is older than the last one."""
        if sample.is_stored or _is_overtaken(last, sample):
            self.late.append(sample)
        elif self._gap_ns is not None or sample.key[0] > last.key[0]:
            # After an outage, a device sends its current value with the time of its last change.
            self._add_reading(msgspec.structs.replace(sample, time_ns=sample.received_ns), None)

    def _add_reading(self, sample: Sample, omitted: Sequence[Any] | None) -> None:
        meter, last, point = self.meter, self.last, sample.point
        value: Any = int(sample.value) if type(sample.value) is bool else sample.value
        if point is not self.point:
            self._use_point(point)
        if meter is None or last is None:
            self.meter, self.earliest, self.origin = Meter(value), value, value
            self._earliest_ns = sample.time_ns
            index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
            is_known = index < 0 or sample.time_ns == self._boundaries_ns[index]
            self._enter(index, MeterReading(sample.time_ns, value), None if is_known else Doubt.START)
        else:
            is_changed = type(point) is PastPoint and is_redefined(
                point, last.received_ns, sample.received_ns
            )
            if sample.time_ns >= self.end_ns:
                is_same = value == meter.last and not (omitted or is_changed or self._is_ended)
                held_ns = NEVER_NS if is_same else self._step_start_ns(last, sample, omitted)
                index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
                self._pass_boundaries(index, held_ns, Doubt.END if omitted is None else Doubt.HOURS)
            elif sample.time_ns < last.time_ns:
                self._go_back(last, sample)
            if meter.levels and (is_changed or value != meter.last):
                self._mark_stuck(NEVER_NS if is_changed else sample.time_ns)
            if is_changed:
                self._change_input(last, sample, value)
            else:
                for reading in (*(omitted or ()), value):
                    self._advance(last, sample, reading)
        self.last, self._gap_ns, self._is_ended = sample, None, False

    def _step_start_ns(self, last: Sample, sample: Sample, omitted: Sequence[Any] | None) -> int:
        """Return until when the last reading is known to have held."""
        if self._gap_ns is not None:
            return self._gap_ns
        if sample.missing or omitted is not None:
            return last.time_ns
        if last.key[0] != sample.key[0]:
            return value_end_ns(last, self._runs)
        return removal_ns(last, read_ns(sample)) or held_until_ns(last, sample)

    def _change_input(self, last: Sample, sample: Sample, value: Any) -> None:
        """Leave out the step to a changed input, unless it may be the same meter behind a new converter."""
        meter, point = self.meter, sample.point
        assert meter is not None
        assert isinstance(point, PastPoint)
        moved, step = advance(Meter(meter.last, meter.offset, meter.jumps), value, may_fall=self._may_fall)
        if step is Step.PLAIN and is_only_moved(point, last.received_ns, sample.received_ns):
            self._note_step(meter, value)
            self.meter = moved._replace(levels=())
            self._add_large(last, sample, meter, value - meter.last, is_moved=True)
        else:
            self.meter = rebase(meter, value)
            self._add_large(last, sample, meter, 0, is_rescaled=True)
            if self._index in self._periods:
                self._periods[self._index].doubts.add(Doubt.REDEFINED)

    def _advance(self, last: Sample, sample: Sample, value: Any) -> None:
        before, fallen = self.meter, self._fallen
        assert before is not None
        self._note_step(before, value)
        earlier = find_return(before, value, may_fall=self._may_fall)
        self.meter, step = advance(before, value, may_fall=self._may_fall)
        if earlier is not None:
            is_plausible = earlier.total <= before.total <= self.meter.total
            self._take_back(before.levels[len(earlier.levels)], keeps_amounts=is_plausible)
            before = earlier
        if step is not Step.PLAIN:
            self._fallen = fallen
        rise = increase(before, self.meter) if step is Step.RESET else value - before.last
        if step in {Step.RESET, Step.START}:
            self._add_large(last, sample, before, max(rise, 0), is_reset=True)
        elif step is Step.LEAP:
            self._add_large(last, sample, before, 0, is_rescaled=True)
        elif step is Step.PLAIN:
            is_gap = self._follows_outage(last, sample) and abs(rise) > NOISE * abs(before.last)
            if is_gap or (not self._may_fall and is_steep(before.last, value)):
                self._add_large(last, sample, before, rise)
        if self.meter.levels or self._jumped_in:
            jump = _Jump(self._index, last.time_ns, sample.time_ns)
            self._jumped_in = {level: self._jumped_in.get(level, jump) for level in self.meter.levels}

    def _add_large(self, last: Sample, sample: Sample, before: Meter, amount: Any, **kind: bool) -> None:
        times_ns = last.time_ns, sample.time_ns
        self._large.append(LargeStep(self._index, before.last, amount, *times_ns, self._counted(), **kind))
        self.reach = max(self.reach, abs(amount) / (BURST_FACTOR - 1) - abs(before.last - self.origin))

    def _take_back(self, level: Level, *, keeps_amounts: bool) -> None:
        """Remove what wrong readings have counted from each period, and give it the last true reading.

        A meter that counted from 0 until it had loaded its total has dated its amounts, so these stay.
        """
        since, time_ns, at_ns = self._jumped_in.pop(level, _Jump(self._index, 0, NEVER_NS))
        while self._large and self._large[-1].at_ns >= at_ns:
            self._large.pop()
        total, reading = level.before + level.offset, MeterReading(time_ns, level.before)
        for index in range(since, self._index + 1) if since < self._index else ():
            if (period := self._periods.get(index)) is None:
                continue
            period.doubts.add(Doubt.JUMP)
            period.first = reading if index > since else period.first
            period.last = reading if index < self._index else period.last
            if not keeps_amounts:
                entered, left = period.totals
                period.totals = total if index > since else entered, total if index < self._index else left
                period.amount += entered - period.totals[0] + period.totals[1] - left

    def _stuck_since(self) -> _Jump | None:
        """Return a large jump after which the meter has not counted, if any."""
        meter = self.meter
        if meter is None or not meter.levels:
            return None
        level = meter.levels[-1]
        is_large = abs(level.after - level.before) * 2 > abs(level.before)
        is_large &= level.before != 0 and not is_marker(level.before)  # a replay can begin within a dropout
        is_stuck = is_large and level.after == meter.last and level.jumps != meter.jumps
        return self._jumped_in.get(level) if is_stuck else None

    def _mark_stuck(self, until_ns: int) -> None:
        """Mark the periods in which the meter stood still after a jump, unless it soon counted again."""
        if (since := self._stuck_since()) is not None and until_ns - since.at_ns > _IDLE_MAX_NS:
            for index in range(since.period, self._index + 1):
                if index in self._periods:
                    self._periods[index].doubts.add(Doubt.STUCK)

    def _note_step(self, meter: Meter, value: Any) -> None:
        if value < meter.last and self._may_fall:
            self._fallen += meter.last - value
        elif meter.last == self.origin and not self.reach and is_drop(meter.last, value):
            self.reach = (meter.last - value) * NOISE  # `origin` may be a wrong reading
        reach = abs(value - meter.last) / (BURST_FACTOR - 1) - abs(meter.last - self.origin)
        if reach > self.reach and not meter.jumps and is_drop(abs(value), abs(meter.last)):
            self.reach = reach

    def _pass_boundaries(self, target: int, held_ns: int, doubt: Doubt) -> None:
        """Move on to a later period. The last reading held until `held_ns`; `doubt` applies after that."""
        assert self.meter is not None
        value = self.meter.last
        for index in range(self._index + 1, target + 1):
            at_ns = self._boundaries_ns[index]
            reading, is_known = MeterReading(min(at_ns, held_ns), value), at_ns <= held_ns
            self._leave(reading, None if is_known else doubt)
            if index == target or at_ns < held_ns or doubt is Doubt.HOURS:
                self._enter(
                    index, reading, None if is_known else Doubt.START if doubt is Doubt.END else doubt
                )
            else:
                self._index, self._entry = index, None

    def _go_back(self, last: Sample, sample: Sample) -> None:
        """Return to an earlier period, if the clock was set back that far."""
        index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
        if index < self._index and self.meter is not None:
            self._leave(MeterReading(last.time_ns, self.meter.last), Doubt.CLOCK)
            self._enter(index, MeterReading(sample.time_ns, self.meter.last), Doubt.CLOCK)

    def _enter(self, index: int, reading: MeterReading, doubt: Doubt | None) -> None:
        boundaries_ns = self._boundaries_ns
        self._index, self._entry = index, self.meter
        self.end_ns = boundaries_ns[index + 1] if index + 1 < len(boundaries_ns) else NEVER_NS
        if 0 <= index < len(boundaries_ns) - 1:
            if index in self._periods:
                self._periods[index].doubts.add(Doubt.CLOCK)
            else:
                self._periods[index] = _Period(reading, set() if doubt is None else {doubt})
            assert self.meter is not None
            self._periods[index].totals = self.meter.total, self.meter.total
            if self.last is not None and _is_undated(self.last):
                self._periods[index].doubts.add(Doubt.UNSYNCHRONISED)

    def _leave(self, reading: MeterReading, doubt: Doubt | None) -> None:
        period, entry, meter = self._periods.get(self._index), self._entry, self.meter
        if period is None or entry is None or meter is None:
            return
        period.amount += increase(entry, meter)
        period.last, period.totals = reading, (period.totals[0], meter.total)
        if doubt is not None:
            period.doubts.add(doubt)
        if self.last is not None and _is_undated(self.last):
            period.doubts.add(Doubt.UNSYNCHRONISED)
        if not is_exact(entry, meter):
            period.doubts.add(Doubt.JUMP)
