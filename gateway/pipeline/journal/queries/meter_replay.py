"""Dates the recorded readings of one meter for the meter rule, and notes which boundaries lack a reading."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec

from gateway.core.aggregates.counter_steps import BURST_FACTOR, NOISE, STEEP, WORD, is_drop
from gateway.core.aggregates.meter import Meter, may_fall
from gateway.core.aggregates.meter_amounts import Jump, MeterAmounts
from gateway.core.changes.past_points import PastPoint, changes_between, is_only_moved
from gateway.core.consumption import Consumption, Doubt, MeterReading, ranked
from gateway.core.point import Point
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, PARTIAL, SUBSTITUTED
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import held_until_ns, is_late
from gateway.pipeline.journal.queries.value_ends import read_ns, removal_ns, value_end_ns
from gateway.pipeline.journal.segment_index import Run
from gateway.pipeline.journal.span_summary import is_usable, to_number

NEVER_NS: Final = 1 << 63
_AHEAD_MAX_NS: Final = 86_400_000_000_000  # a device's time that is further in the future is not used


def _is_overtaken(last: Sample, sample: Sample) -> bool:
    """Return whether a sample is from another lane, and was recorded before the last reading."""
    return sample.time_ns < last.time_ns and sample.key < last.key


def _is_undated(sample: Sample) -> bool:
    return bool(sample.time_quality & CLOCK_NOT_SYNCHRONISED and not sample.is_device_time)


def _is_ahead(sample: Sample) -> bool:
    return sample.is_device_time and sample.time_ns > sample.received_ns + _AHEAD_MAX_NS


class _Period(msgspec.Struct, gc=False):
    first: MeterReading
    doubts: set[Doubt]
    last: MeterReading | None = None

    def result(self, start_ns: int, end_ns: int, amount: Any, doubts: set[Doubt]) -> Consumption:
        if self.last is None:
            return Consumption(start_ns, end_ns)
        if not (doubts or self.doubts):
            return Consumption(start_ns, end_ns, float(amount), self.first, self.last, None)
        if isinstance(amount, float) and not doubts.isdisjoint({Doubt.JUMP, Doubt.REDEFINED}):
            amount = float(f"{amount:.10g}")  # the rounding of offsets depends on where the replay began
        return Consumption(
            start_ns, end_ns, float(amount), self.first, self.last, *ranked(doubts | self.doubts)
        )


class MeterReplay:
    """The consumption of one series of a tag. Samples are added in recording order.

    The reading at a boundary is known if a good value held then, or if it was the same before and after.
    """

    interval_ns = 0  # between two readings of a slow meter, whose value may be that much out of date

    def __init__(
        self, point: Point, boundaries_ns: Sequence[int], runs: Mapping[int, Run], late: Sequence[Sample] = ()
    ) -> None:
        """`late` is the attribute `late` of an earlier replay: those samples are inserted at their times."""
        self.point = point
        self.amounts: MeterAmounts | None = None  # from the first reading on
        self.last: Sample | None = None  # the last reading
        self.end_ns = boundaries_ns[0]  # of the period of the last reading
        self.late: Final[list[Sample]] = []  # readings that came too late to be counted in their place
        self.origin: Any = None  # the last reading before `start_range`, or else the first one
        self._reach: float = 0
        self._boundaries_ns: Final = boundaries_ns
        self._runs: Final = runs
        self._waiting: Final = sorted(late, key=lambda sample: sample.time_ns, reverse=True)
        self._gap_ns: int | None = None  # since when `last` no longer holds
        self._is_ended = False  # another series has had samples since `last`
        self._has_missed = False  # a calculated total has marked a step since `last`
        self._index = -1  # of the period of the last reading; it can be before or after all periods
        self._periods: Final[dict[int, _Period]] = {}

    @property
    def meter(self) -> Meter | None:
        """The state after the last reading."""
        return None if self.amounts is None else self.amounts.meter

    @property
    def reach(self) -> float:
        """How far the meter must have moved before `origin`, for no step to be the end of a dropout."""
        steps = () if self.amounts is None else self.amounts.large_steps(from_period=0)
        return max([self._reach, *(self._reach_of(step.level, step.amount) for step in steps)])

    @property
    def has_too_fast_step(self) -> bool:
        """Whether the meter cannot plausibly have counted one of the steps so far."""
        return bool(self.amounts and self.last and self.amounts.too_fast_steps(self.last.time_ns))

    @property
    def needs_later_readings(self) -> bool:
        """Whether readings after the last period can still change a result."""
        if self.amounts is None or self.last is None:
            return False
        count = len(self._boundaries_ns) - 1
        is_in_gap = self._index < count and (
            self.interval_ns > 0 or self._held_until_ns(self.last) < self._boundaries_ns[-1]
        )
        return is_in_gap or self.amounts.has_open_jump(count)

    def start_range(self) -> None:
        """Note that the samples before the parts of the range have been added."""
        self.origin, self._reach = None if self.meter is None else self.meter.last, 0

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
        amounts = self.amounts
        is_simple = not sample.quality and omitted is None and amounts is not None and not amounts.may_fall
        if is_simple and self.rise_to(sample, sample.value, sample.time_ns):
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
                # Monotonic times can be compared only within one run.
                until_ns = held_until_ns(last, sample) if last.key[0] == sample.key[0] else sample.time_ns
                self.interrupt(last.time_ns if sample.missing else until_ns)
                self._has_missed |= sample.quality & (PARTIAL | SUBSTITUTED) == PARTIAL
        elif _is_ahead(sample):
            self._add_reading(msgspec.structs.replace(sample, time_ns=sample.received_ns), omitted)
        else:
            self._add_reading(sample, omitted)

    def rise_to(self, sample: Sample, first: Any, first_ns: int) -> bool:
        """Add good readings that are known to rise plausibly from `first` to `sample`: the fast path.

        Return False, and change nothing, if `add` must see each of them.
        """
        amounts, last, point = self.amounts, self.last, sample.point
        if amounts is None or last is None or point is not self.point:
            return False
        value: Any = int(sample.value) if type(sample.value) is bool else sample.value
        meter, before = amounts.meter, amounts.meter.last
        if (
            type(value) is not type(before)
            or not last.time_ns <= first_ns <= sample.time_ns < self.end_ns
            or not (first == before or (0 < first - before < WORD and first - before < before * STEEP))
            or self._gap_ns is not None
            or last.key[0] != sample.key[0]
            or (sample.is_device_time and _is_ahead(sample))
            or (self._waiting and self._waiting[-1].time_ns < sample.time_ns)
            or (type(point) is PastPoint and changes_between(last, sample))
            or not amounts.rise_to(value)
        ):
            return False
        if value - before > before - self.origin:
            self._note_step(meter, value)
        self.last = sample
        return True

    def finish(self) -> list[Consumption]:
        """Return the result of each period. Add nothing afterwards."""
        while self._waiting:
            self._add_reading(self._waiting.pop(), None)
        boundaries_ns, periods, amounts = self._boundaries_ns, self._periods, {}
        if self.amounts is not None and self.last is not None:
            self._pass_boundaries(len(boundaries_ns) - 1, self._held_until_ns(self.last), Doubt.END)
            amounts = self.amounts.by_period(self.last.time_ns)
        return [
            periods[index].result(*ends, *amounts[index]) if index in periods else Consumption(*ends)
            for index, ends in enumerate(pairwise(boundaries_ns))
        ]

    def _follows_outage(self, last: Sample, sample: Sample) -> bool:
        return self._gap_ns is not None or last.key[0] != sample.key[0]

    def _held_until_ns(self, last: Sample) -> int:
        return self._last_read_ns(
            last, value_end_ns(last, self._runs) if self._gap_ns is None else self._gap_ns
        )

    def _last_read_ns(self, last: Sample, good_until_ns: int) -> int:
        return max(last.time_ns, good_until_ns - self.interval_ns) if self.interval_ns else good_until_ns

    def _add_late(self, last: Sample, sample: Sample) -> None:
        """Handle a reading that is older than the last one."""
        if sample.is_stored or _is_overtaken(last, sample):
            self.late.append(sample)
        elif self._gap_ns is not None or sample.key[0] > last.key[0]:
            # After an outage, a device sends its current value with the time of its last change.
            self._add_reading(msgspec.structs.replace(sample, time_ns=sample.received_ns), None)

    def _add_reading(self, sample: Sample, omitted: Sequence[Any] | None) -> None:
        amounts, last, point = self.amounts, self.last, sample.point
        value: Any = int(sample.value) if type(sample.value) is bool else sample.value
        self.point = point
        if amounts is None or last is None:
            index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
            self.amounts, self.origin = MeterAmounts(MeterReading(sample.time_ns, value), index), value
            self.amounts.may_fall = may_fall(point)
            is_known = index < 0 or sample.time_ns == self._boundaries_ns[index]
            self._enter(index, self.amounts.first, None if is_known else Doubt.START)
        else:
            amounts.may_fall = may_fall(point)
            is_changed = type(point) is PastPoint and bool(changes_between(last, sample))
            if sample.time_ns >= self.end_ns:
                is_comparable = not (omitted or is_changed or self._is_ended or self._has_missed)
                is_same = is_comparable and value == amounts.meter.last
                held_ns = NEVER_NS if is_same else self._step_start_ns(last, sample, omitted)
                index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
                self._pass_boundaries(index, held_ns, Doubt.END if omitted is None else Doubt.HOURS)
            elif sample.time_ns < last.time_ns:
                self._go_back(last, sample)
            if self._has_missed and self._index in self._periods:
                self._periods[self._index].doubts.add(Doubt.MISSED)
            if is_changed:
                self._change_input(last, sample, value)
            for reading in () if is_changed else (*(omitted or ()), value):
                self._note_step(amounts.meter, reading)
                follows_outage = self._follows_outage(last, sample)
                if undone := amounts.add(
                    reading, last.time_ns, sample.time_ns, follows_outage=follows_outage
                ):
                    self._show_true_reading(undone)
        self.last, self._gap_ns, self._is_ended, self._has_missed = sample, None, False, False

    def _step_start_ns(self, last: Sample, sample: Sample, omitted: Sequence[Any] | None) -> int:
        """Return until when the last reading is known to have held."""
        if self._gap_ns is None and (sample.missing or omitted is not None):
            return last.time_ns
        if self._follows_outage(last, sample):
            return self._held_until_ns(last)
        return self._last_read_ns(last, removal_ns(last, read_ns(sample)) or held_until_ns(last, sample))

    def _change_input(self, last: Sample, sample: Sample, value: Any) -> None:
        assert self.amounts is not None
        self.amounts.change_input(
            value, last.time_ns, sample.time_ns, is_only_moved=is_only_moved(last, sample)
        )

    def _show_true_reading(self, undone: Jump) -> None:
        """Give the boundaries since an undone jump the last reading before it."""
        for index in range(undone.period, self._index + 1):
            if (period := self._periods.get(index)) is not None:
                period.first = undone.before if index > undone.period else period.first
                period.last = undone.before if index < self._index else period.last

    def _note_step(self, meter: Meter, value: Any) -> None:
        assert self.amounts is not None
        is_first = meter.last == self.origin and not (self._reach or self.amounts.may_fall)
        if is_first and is_drop(meter.last, value):
            self._reach = (meter.last - value) * NOISE  # `origin` may be a wrong reading
        reach = self._reach_of(meter.last, value - meter.last)
        if reach > self._reach and not meter.jumps and is_drop(abs(value), abs(meter.last)):
            self._reach = reach

    def _reach_of(self, before: Any, step: Any) -> float:
        return float(abs(step) / (BURST_FACTOR - 1) - abs(before - self.origin))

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
                self._index = index

    def _go_back(self, last: Sample, sample: Sample) -> None:
        """Return to an earlier period, if the clock was set back that far."""
        index = bisect_right(self._boundaries_ns, sample.time_ns) - 1
        if index < self._index and self.meter is not None:
            self._leave(MeterReading(last.time_ns, self.meter.last), Doubt.CLOCK)
            self._enter(index, MeterReading(sample.time_ns, self.meter.last), Doubt.CLOCK)

    def _enter(self, index: int, reading: MeterReading, doubt: Doubt | None) -> None:
        boundaries_ns = self._boundaries_ns
        assert self.amounts is not None
        self._index = index
        self.amounts.enter(index)
        self.end_ns = boundaries_ns[index + 1] if index + 1 < len(boundaries_ns) else NEVER_NS
        if 0 <= index < len(boundaries_ns) - 1:
            if index in self._periods:
                self._periods[index].doubts.add(Doubt.CLOCK)
            else:
                self._periods[index] = _Period(reading, set() if doubt is None else {doubt})
            if self.last is not None and _is_undated(self.last):
                self._periods[index].doubts.add(Doubt.UNSYNCHRONISED)

    def _leave(self, reading: MeterReading, doubt: Doubt | None) -> None:
        if (period := self._periods.get(self._index)) is None:
            return
        period.last = reading
        if doubt is not None:
            period.doubts.add(doubt)
        if self.last is not None and _is_undated(self.last):
            period.doubts.add(Doubt.UNSYNCHRONISED)
