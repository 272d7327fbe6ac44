"""Aggregates of one point over one span. Their size does not depend on the number of values."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from itertools import accumulate
from operator import mul, sub
from typing import Any, Self

import msgspec

from gateway.core.aggregates.time_functions import Function, State, Times, join_states
from gateway.core.aggregates.wide_sum import LARGE, large_quotient
from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import COMM_LOST, NOT_YET_READ, STALE, Quality, is_good, of_value
from gateway.core.samples import Sample
from gateway.pipeline.journal.span_grid import Spans


def is_outage(quality: Quality) -> bool:
    """Return whether a quality means that the gateway got no value, as opposed to a bad one."""
    return bool(quality & (COMM_LOST | STALE | NOT_YET_READ))


def is_usable(sample: Sample) -> bool:
    """Return whether a value counts in aggregates."""
    return is_good(of_value(sample.quality))


def to_number(value: Value) -> float | None:
    """Return a value that can be compared and averaged: off is 0 and on is 1. NaN is not a number."""
    if isinstance(value, bool):
        return int(value)
    return value if isinstance(value, (int, float)) and value == value else None


def exact_sum(terms: list[float]) -> tuple[float, float]:
    """Return the rounded sum of finite numbers, and its rounding error."""
    total = math.fsum(terms)
    return total, math.fsum([*terms, -total])


class Elided(msgspec.Struct, frozen=True, gc=False):
    """The precomputed aggregates from one sample up to the next one that is listed, within one hour."""

    omitted: int  # samples between the two
    minimum: float
    maximum: float
    area: float  # value times ns
    area_error: float


class Summary(msgspec.Struct, gc=False):
    """The standard aggregates, and the states of further functions."""

    functions: Sequence[Function]
    states: Sequence[State]  # one for each function
    count: int = 0  # good recorded values
    first: Value = None  # the first and last good recorded value; valid only if `count` is above 0
    last: Value = None
    held: Value = None  # the first good value in effect during the span, if `good_ns` is above 0
    good_ns: int = 0  # time covered by good values
    number_ns: int = 0  # time covered by good numeric values
    minimum: float | None = None
    maximum: float | None = None
    # With its rounding error, the sum is the same however the terms are grouped.
    area: float = 0.0
    area_error: float = 0.0
    large_area: int = 0  # the terms that could overflow a float; a `Run` has none
    not_good: int = 0

    def area_per(self, length_ns: int) -> float:
        """Return the sum of value times nanoseconds, divided by `length_ns`."""
        quotient = (self.area + self.area_error) / length_ns if math.isfinite(self.area) else self.area
        return quotient + large_quotient(self.large_area, length_ns) if self.large_area else quotient

    def record(self, sample: Sample, *, is_late: bool) -> None:
        """Add a value whose time is in the span. A late one is older than a value that was added before."""
        if not is_usable(sample):
            self.not_good += 1
            return
        if not self.count:
            self.first = sample.value
        if not (is_late and self.count):
            self.last = sample.value
        self.count += 1
        number = to_number(sample.value)
        self._extend(number)
        if self.functions and not sample.is_repeated:
            self._fold(sample.value, number, sample.time_ns, is_late=is_late)

    # for subclasses that interpolate
    def hold(self, sample: Sample, start_ns: int, end_ns: int, following: Sample | None) -> None:  # noqa: ARG002
        """Add an interval during which a value was in effect.

        `following` is the sample that directly replaced it.
        """
        if not is_usable(sample):
            return
        if not self.good_ns:
            self.held = sample.value
        self.good_ns += end_ns - start_ns
        number = to_number(sample.value)
        if number is not None:
            self.number_ns += end_ns - start_ns
            if LARGE <= abs(number) < math.inf:
                self.large_area += int(number) * (end_ns - start_ns)
            else:
                self._add_area(float(number * (end_ns - start_ns)), 0.0)
            self._extend(number)
        if self.functions:
            self._fold(sample.value, number, start_ns, held_ns=end_ns - start_ns)

    def add_late(self, first: Sample, elided: Elided) -> None:
        """Count the late events that follow `first`. They have no duration."""
        self.count += elided.omitted
        if to_number(first.value) is not None:
            self._extend(to_number(elided.minimum))
            self._extend(to_number(elided.maximum))

    def join(self, later: Self) -> None:
        """Add the summary of a later part of the span."""
        if later.count:
            self.first, self.last = self.first if self.count else later.first, later.last
        if not self.good_ns:
            self.held = later.held
        self.count += later.count
        self.not_good += later.not_good
        self.good_ns += later.good_ns
        self.number_ns += later.number_ns
        self._add_area(later.area, later.area_error)
        self.large_area += later.large_area
        self._extend(later.minimum)
        self._extend(later.maximum)
        if self.functions:
            pairs = zip(self.functions, self.states, later.states, strict=True)
            self.states = [join_states(*pair) for pair in pairs]

    def _add_area(self, term: float, error: float) -> None:
        area = self.area
        total = self.area = area + term
        of_term = total - area
        self.area_error += (area - (total - of_term)) + (term - of_term) + error

    def _extend(self, number: float | None) -> None:
        if number is None:
            return
        if self.minimum is None or number < self.minimum:
            self.minimum = number
        if self.maximum is None or number > self.maximum:
            self.maximum = number

    def _fold(
        self, value: Value, number: float | None, at_ns: int, *, held_ns: int = 0, is_late: bool = False
    ) -> None:
        values = (value if number is None else number,)
        times = Times((held_ns / NS_PER_S,), (at_ns / NS_PER_S,))
        states = self.states = list(self.states)
        for index, function in enumerate(self.functions):
            if (is_late and function.is_ordered) or (number is None and not function.takes_anything):
                continue
            state = function.of(values, times, () if held_ns else values)
            states[index] = join_states(function, states[index], state)


class Run:
    """Good values, each of which holds until the time of the next. They are all numbers, or none is."""

    __slots__ = ("_areas", "_errors", "_highs", "_lows", "_omitted", "_times_ns", "_values")

    def __init__(self, times_ns: list[int], values: list[Any], elided: Mapping[int, Elided]) -> None:
        """`elided` has the aggregates of the samples that are omitted after an index."""
        self._times_ns, self._values = times_ns, values
        is_numeric = to_number(values[0]) is not None
        # Each of these lists describes the time from a sample to the next one.
        self._areas = [*map(mul, values, map(sub, times_ns[1:], times_ns)), 0.0] if is_numeric else []
        self._lows = self._highs = values
        self._errors: list[float] = []
        self._omitted: list[int] = []  # the number of omitted samples before each one
        if elided:
            lows, highs, omitted, errors = values[:], values[:], [0] * len(values), [0.0] * len(values)
            areas = self._areas or errors[:]
            for at, part in elided.items():
                omitted[at], lows[at], highs[at] = part.omitted, part.minimum, part.maximum
                areas[at], errors[at] = part.area, part.area_error
            self._lows, self._highs, self._errors = lows, highs, errors
            self._omitted = list(accumulate(omitted, initial=0))

    def add_to(self, summaries: dict[int, Summary], spans: Spans) -> None:
        """Add the run to the summary of each span. Its first sample has been recorded already."""
        times, values, areas, errors, omitted = (
            self._times_ns,
            self._values,
            self._areas,
            self._errors,
            self._omitted,
        )
        lows, highs, fsum = self._lows, self._highs, math.fsum
        start_ns, last_ns = max(times[0], spans.from_ns), times[-1]
        if last_ns < start_ns or start_ns >= spans.to_ns:
            return
        held = max(0, bisect_left(times, start_ns) - 1)  # the last sample that is not counted in this span
        for index, span_end_ns in spans.ends_from(spans.index(start_ns)):
            first, end_ns = held + 1, span_end_ns if span_end_ns < last_ns else last_ns  # noqa: FURB136 - faster
            stop = bisect_left(times, span_end_ns, first)
            last, length_ns, opening, since = stop - 1, end_ns - start_ns, held, held
            if times[first] == start_ns:  # the held value is replaced at once
                opening = bisect_right(times, start_ns, first, stop) - 1
                since = first if times[held] < start_ns else held
            count = last - held + omitted[last] - omitted[held] if omitted else last - held
            summary = Summary((), (), count, values[first], values[last], values[opening], length_ns)
            if areas:
                terms = areas[held:stop]
                if count:
                    if times[held] != start_ns:
                        terms[0] = values[held] * (times[first] - start_ns)
                    terms[-1] = values[last] * (end_ns - times[last])
                else:
                    terms[0] = values[held] * length_ns
                if errors:
                    terms += errors[held:last]
                summary.area = area = fsum(terms)  # `exact_sum`, without copying the terms
                terms.append(-area)
                summary.area_error, summary.number_ns = fsum(terms), length_ns
                # The factor turns off and on into 0 and 1.
                summary.minimum, summary.maximum = min(lows[since:stop]) * 1, max(highs[since:stop]) * 1
            if summaries.setdefault(index, summary) is not summary:
                summaries[index].join(summary)
            if span_end_ns > last_ns:
                return
            held, start_ns = last, end_ns
