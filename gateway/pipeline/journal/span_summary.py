"""Aggregates of one point over one span. Their size does not depend on the number of values."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from operator import mul, sub
from typing import Any, Final, NamedTuple, Self

from gateway.core.aggregates.time_functions import Function, State, Times, join_states
from gateway.core.aggregates.wide_sum import LARGE, large_quotient
from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import COMM_LOST, NOT_YET_READ, STALE, Quality, is_good, of_value
from gateway.core.samples import Sample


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


class Elided(NamedTuple):
    """The precomputed aggregates from one sample up to the next one that is listed, within one hour."""

    omitted: int  # samples between the two
    minimum: float
    maximum: float
    area: float  # value times ns
    area_error: float


class Run:
    """Good values, each of which holds until the time of the next. They are all numbers, or none is."""

    __slots__ = ("areas", "elided", "times_ns", "values")

    def __init__(self, times_ns: list[int], values: list[Any], elided: Mapping[int, Elided]) -> None:
        """`elided` has the aggregates of the samples that are omitted after an index."""
        self.times_ns: Final = times_ns
        self.values: Final = values
        self.elided: Final = elided
        self.areas: list[float] | None = None  # from each sample to the next; None if they are not numbers
        if to_number(values[0]) is not None:
            self.areas = [*map(mul, values, map(sub, times_ns[1:], times_ns)), 0.0]
            for index, part in elided.items():
                self.areas[index] = part.area


class Summary:
    """The standard aggregates, and the states of further functions."""

    __slots__ = (
        "_area", "_area_error", "_large_area", "count", "first", "functions", "good_ns", "held", "last",
        "maximum", "minimum", "not_good", "number_ns", "states",
    )  # fmt: skip

    def __init__(self, functions: Sequence[Function]) -> None:
        self.functions: Final = functions
        self.count = self.not_good = 0  # recorded values
        self.good_ns = self.number_ns = 0  # time covered by good values, and by good numeric values
        # With its rounding error, the sum is the same however the terms are grouped.
        self._area = self._area_error = 0.0
        self._large_area = 0  # the terms that could overflow a float; a `Run` has none
        self.minimum: float | None = None
        self.maximum: float | None = None
        self.first: Value = None  # first good recorded value
        self.last: Value = None
        self.held: Value = None  # the first good value in effect during the span
        self.states: list[State] = [None] * len(functions)

    def area_per(self, length_ns: int) -> float:
        """Return the sum of value times nanoseconds, divided by `length_ns`."""
        quotient = (self._area + self._area_error) / length_ns if math.isfinite(self._area) else self._area
        return quotient + large_quotient(self._large_area, length_ns) if self._large_area else quotient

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
                self._large_area += int(number) * (end_ns - start_ns)
            else:
                self._add_area(float(number * (end_ns - start_ns)), 0.0)
            self._extend(number)
        if self.functions:
            self._fold(sample.value, number, start_ns, held_ns=end_ns - start_ns)

    def add_run(self, run: Run, first: int, stop: int, start_ns: int, end_ns: int) -> None:
        """Add the samples [first, stop) of a run for the time [start_ns, end_ns). It has no functions.

        The first is in effect at `start_ns`, and is not recorded here. The others are within that time.
        """
        times, values = run.times_ns, run.values[first:stop]
        if end_ns > start_ns:
            if not self.good_ns:
                self.held = values[bisect_right(times, start_ns, first + 1, stop) - 1 - first]
            self.good_ns += end_ns - start_ns
        if recorded := stop - first - 1:
            if not self.count:
                self.first = values[1]
            self.last = values[-1]
            self.count += recorded
        elided = run.elided and [run.elided[at] for at in range(first, stop - 1) if at in run.elided]
        if elided:
            self.count += sum([part.omitted for part in elided])
        if run.areas is None:
            return
        self.number_ns += end_ns - start_ns
        if recorded:
            terms = run.areas[first:stop]
            if times[first] != start_ns:
                terms[0] = values[0] * (times[first + 1] - start_ns)
            terms[-1] = values[-1] * (end_ns - times[stop - 1])
            if times[first + 1] == start_ns:
                del values[0]  # it was replaced at the start
            for part in elided or ():
                terms.append(part.area_error)
                values += (part.minimum, part.maximum)
            total = math.fsum(terms)  # `exact_sum`, without copying the terms
            terms.append(-total)
            self._add_area(total, math.fsum(terms))
        elif end_ns > start_ns:
            self._add_area(float(values[0] * (end_ns - start_ns)), 0.0)
        else:
            return
        low, high = min(values) * 1, max(values) * 1  # off and on become 0 and 1
        if self.minimum is None or low < self.minimum:
            self.minimum = low
        if self.maximum is None or high > self.maximum:
            self.maximum = high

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
        self._add_area(later._area, later._area_error)
        self._large_area += later._large_area
        self._extend(later.minimum)
        self._extend(later.maximum)
        self.states = [
            join_states(*parts) for parts in zip(self.functions, self.states, later.states, strict=True)
        ]

    def _add_area(self, term: float, error: float) -> None:
        area = self._area
        total = self._area = area + term
        of_term = total - area
        self._area_error += (area - (total - of_term)) + (term - of_term) + error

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
        for index, function in enumerate(self.functions):
            if (is_late and function.is_ordered) or (number is None and not function.takes_anything):
                continue
            state = function.of(values, times, () if held_ns else values)
            self.states[index] = join_states(function, self.states[index], state)
