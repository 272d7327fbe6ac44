"""Aggregates over equal spans of time, after OPC UA Part 13; values are held (stepped), never sloped.

Followed: intervals [start, start + every), the last one as short as what is left (§5.4.2.2); stepped simple
bounding values (§3.1.9): what was last recorded before a span holds at its beginning, unless it was bad;
Count (§5.4.3.21) counts good raw values; minimum and maximum of good values with the one held at the
beginning, as MinimumActualTime2 (§5.4.3.17) has it; the mean weighs good values by the time they held, and
the length of good time is what Total2 (§5.4.3.9) multiplies it by; PercentGood (§5.4.3.33) as a share of 1.
Uncertain counts as not good, the default of TreatUncertainAsBad (§4.2.1.2). `first` and `last` are ours: of
the good raw values in the span. Other functions are those of `gateway/core/time_functions.py`.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.point import Point, Value
from gateway.core.quality import is_good, of_value
from gateway.core.time_functions import FUNCTIONS, Function, State, Times, joined
from gateway.journal.samples import Sample

LONG_AGO_NS: Final = -(1 << 63)
STEP_NS: Final = NS_PER_S  # wall clock and running time apart by more: the clock was set


class Bucket(msgspec.Struct, frozen=True, kw_only=True):
    """One point in [start_ns, end_ns). None where there was nothing good, or no number."""

    point: Point
    start_ns: int
    end_ns: int
    count: int  # good values recorded in it
    not_good: int  # others recorded in it
    minimum: float | None
    maximum: float | None
    mean: float | None
    first: Value
    last: Value
    good: float  # share of the span with a good value, 0 to 1
    good_ns: int = 0  # the same as a length
    states: tuple[State, ...] = ()  # of the functions asked for


def is_late(held: Sample, sample: Sample) -> bool:
    """A device's event from before what is known already: it is counted in its span and holds nothing.

    What came with a time in the future makes nothing late: that device's clock was wrong.
    """
    if not (sample.is_device_time and sample.time_ns < held.time_ns):
        return False
    return held.time_ns <= held.received_ns + STEP_NS


class Spans(msgspec.Struct, frozen=True):
    """Where buckets begin and end: [from_ns, to_ns) in steps of `every_ns`."""

    from_ns: int
    to_ns: int
    every_ns: int

    @property
    def count(self) -> int:
        """How many."""
        return -((self.from_ns - self.to_ns) // self.every_ns)

    def bounds(self, index: int) -> tuple[int, int]:
        """Of one bucket; the last may be shorter."""
        start = self.from_ns + index * self.every_ns
        return start, min(start + self.every_ns, self.to_ns)


class _Sums:
    __slots__ = (
        "area",
        "count",
        "first",
        "good_ns",
        "has_value",
        "last",
        "maximum",
        "minimum",
        "not_good",
        "number_ns",
        "states",
    )

    def __init__(self, functions: int) -> None:
        self.count = self.not_good = self.good_ns = self.number_ns = 0
        self.area = 0.0
        self.minimum: float | None = None
        self.maximum: float | None = None
        self.has_value = False
        self.first: Value = None
        self.last: Value = None
        self.states: list[State] = [None] * functions

    def see(self, number: float) -> None:
        if self.minimum is None or number < self.minimum:
            self.minimum = number
        if self.maximum is None or number > self.maximum:
            self.maximum = number


class Track:
    """One point through the spans, fed in the order of recording."""

    def __init__(self, spans: Spans, point: Point, functions: Sequence[str] = ()) -> None:
        self.point = point
        self.lane = ""
        self.held: Sample | None = None  # what holds from its time on
        self.since_ns = LONG_AGO_NS  # pages that end before it say nothing of the point
        self._spans = spans
        self._sums: dict[int, _Sums] = {}
        self._functions: Final = _functions(tuple(functions))

    @property
    def is_known(self) -> bool:
        """Whether anything is, of any span."""
        return bool(self._sums)

    def take(self, sample: Sample) -> None:
        """The next value of the run; end the run before with `hold_until`."""
        held = self.held
        if held is not None and is_late(held, sample):
            self._count(sample, is_late=True)
            return
        if held is not None and not sample.missing:  # else something else held in between, nobody knows what
            self._hold(held, self._end(held, sample))
            if self._functions:
                self._begin(held, sample)
        self._count(sample)
        self.held = sample

    def hold_until(self, end_ns: int) -> None:
        """From here on nothing is known until the next value."""
        if self.held is not None:
            self._hold(self.held, end_ns)
            self.held = None

    def so_far(self, until_ns: int) -> Bucket:
        """Of its only span, as if what holds did so until then; everything goes on afterwards."""
        held, sums = self.held, self._sums.get(0)
        if sums is not None:
            self._sums[0] = copy.copy(sums)
            self._sums[0].states = list(sums.states)
        self.hold_until(until_ns)
        made = self.bucket(0)
        self.held = held
        if sums is None:
            self._sums.clear()
        else:
            self._sums[0] = sums
        return made

    def bucket(self, index: int) -> Bucket:
        """What came together for one span."""
        start_ns, end_ns = self._spans.bounds(index)
        sums = self._sums.get(index) or _Sums(len(self._functions))
        return Bucket(
            point=self.point,
            start_ns=start_ns,
            end_ns=end_ns,
            count=sums.count,
            not_good=sums.not_good,
            minimum=sums.minimum,
            maximum=sums.maximum,
            mean=sums.area / sums.number_ns if sums.number_ns else None,
            first=sums.first,
            last=sums.last,
            good=min(1.0, sums.good_ns / (end_ns - start_ns)),
            good_ns=sums.good_ns,
            states=tuple(sums.states),
        )

    @staticmethod
    def _end(held: Sample, sample: Sample) -> int:
        """Until when it held, by the clock as it was then."""
        if held.monotonic_ns and sample.monotonic_ns and not (held.is_device_time or sample.is_device_time):
            end_ns = held.time_ns + sample.monotonic_ns - held.monotonic_ns
            if abs(end_ns - sample.time_ns) > STEP_NS:
                return end_ns
        return sample.time_ns

    def _at(self, index: int) -> _Sums:
        return self._sums.setdefault(index, _Sums(len(self._functions)))

    def _count(self, sample: Sample, *, is_late: bool = False) -> None:
        spans = self._spans
        if not spans.from_ns <= sample.time_ns < spans.to_ns:
            return
        sums = self._at((sample.time_ns - spans.from_ns) // spans.every_ns)
        if not is_good(of_value(sample.quality)):
            sums.not_good += 1
            return
        sums.count += 1
        if not sums.has_value:
            sums.first = sample.value
        if not (is_late and sums.has_value):
            sums.last = sample.value
        sums.has_value = True
        number = _number(sample.value)
        if number is not None:
            sums.see(number)
        if self._functions:
            self._fold(sums, sample.value if number is None else number, sample.time_ns, is_late=is_late)

    def _hold(self, held: Sample, end_ns: int) -> None:
        spans = self._spans
        start_ns, end_ns = max(held.time_ns, spans.from_ns), min(end_ns, spans.to_ns)
        if not is_good(of_value(held.quality)):
            return
        number = _number(held.value)
        while start_ns < end_ns:
            index = (start_ns - spans.from_ns) // spans.every_ns
            upto_ns = min(end_ns, spans.from_ns + (index + 1) * spans.every_ns)
            sums = self._at(index)
            sums.good_ns += upto_ns - start_ns
            if number is not None:
                sums.number_ns += upto_ns - start_ns
                sums.area += number * (upto_ns - start_ns)
                sums.see(number)
                if self._functions:
                    self._fold(sums, number, start_ns, held_ns=upto_ns - start_ns)
            start_ns = upto_ns

    def _begin(self, held: Sample, sample: Sample) -> None:
        """What rises or starts at the very beginning of a span does so from what was before."""
        spans, number = self._spans, _number(held.value)
        at_ns = sample.time_ns - spans.from_ns
        if number is None or at_ns % spans.every_ns or not 0 <= at_ns < spans.to_ns - spans.from_ns:
            return
        if held.time_ns < sample.time_ns and is_good(of_value(held.quality)):
            self._fold(self._at(at_ns // spans.every_ns), number, sample.time_ns, is_head=True)

    def _fold(
        self,
        sums: _Sums,
        value: Value,
        at_ns: int,
        *,
        held_ns: int = 0,
        is_late: bool = False,
        is_head: bool = False,
    ) -> None:
        """One value for each function: recorded, or held for a while."""
        recorded = () if held_ns or is_head else (value,)
        times = Times((held_ns / NS_PER_S,), (at_ns / NS_PER_S,))
        for place, function in enumerate(self._functions):
            if (is_late and function.is_ordered) or (is_head and not function.is_ordered):
                continue
            if not (function.takes_anything or _number(value) == value):
                continue
            state = function.of((value,), times, recorded)
            sums.states[place] = joined(function, sums.states[place], state)


@lru_cache(maxsize=16)
def _functions(names: tuple[str, ...]) -> tuple[Function, ...]:
    """All points of a question share it."""
    return tuple([FUNCTIONS[name] for name in names])


def _number(value: Value) -> float | None:
    """What can be compared and averaged: off is 0 and on is 1; NaN is no number."""
    if isinstance(value, bool):
        return int(value)
    return value if isinstance(value, (int, float)) and value == value else None
