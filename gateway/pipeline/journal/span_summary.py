"""Aggregates of one point over one span. Their size does not depend on the number of values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Self

from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import COMM_LOST, NOT_YET_READ, STALE, Quality, is_good, of_value
from gateway.core.samples import Sample
from gateway.core.time_functions import Function, State, Times, join_states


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


class Summary:
    """The standard aggregates, and the states of further functions."""

    __slots__ = (
        "area", "count", "first", "functions", "good_ns", "held", "last", "maximum", "minimum", "not_good",
        "number_ns", "states",
    )  # fmt: skip

    def __init__(self, functions: Sequence[Function]) -> None:
        self.functions: Final = functions
        self.count = self.not_good = 0  # recorded values
        self.good_ns = self.number_ns = 0  # time covered by good values, and by good numeric values
        self.area = 0.0  # value times ns
        self.minimum: float | None = None
        self.maximum: float | None = None
        self.first: Value = None  # first good recorded value
        self.last: Value = None
        self.held: Value = None  # the first good value in effect during the span
        self.states: list[State] = [None] * len(functions)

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
        if self.functions:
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
            self.area += number * (end_ns - start_ns)
            self._extend(number)
        if self.functions:
            self._fold(sample.value, number, start_ns, held_ns=end_ns - start_ns)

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
        self.area += later.area
        self._extend(later.minimum)
        self._extend(later.maximum)
        self.states = [
            join_states(*parts) for parts in zip(self.functions, self.states, later.states, strict=True)
        ]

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
