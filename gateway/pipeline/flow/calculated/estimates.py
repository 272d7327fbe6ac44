"""Decides what a tag with `prev` keeps of an estimate, such as the `delta` that ends an outage.

The estimate contains the amounts of several spans. A total takes all of it, so that spans add up. An average,
a peak, a count or a latch moves only as far as both the estimate and its proven part require.
A result that a gap has made too low is treated alike: it can raise an average, but not lower it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeGuard

from gateway.core.point import Value
from gateway.core.quality import BAD, PARTIAL, Quality
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint

_ROUNDED: Final = 0.1  # the part of an amount that the rounding within an expression may change
_UNBOUNDED: Final = 1e18


def other_ends(
    point: VirtualPoint, values: Sequence[Value], qualities: Sequence[Quality], proven: Mapping[int, Value]
) -> Mapping[int, Value]:
    """Return how far each partial input may be from its value. `proven` is by position, like the result."""
    return {**proven} | {
        at: _UNBOUNDED
        for at in point.lowered
        if qualities[at] & (BAD | PARTIAL) == PARTIAL
        and _is_number(values[at])
        and proven.get(at, values[at]) == values[at]
    }


def kept_result(prev: Value, estimated: Value, other: Value, step: Callable[[Value, int], Value]) -> Value:
    """Settle two different results. `step(prev, factor)` calculates one with a multiple of the estimates."""
    if not (_is_number(prev) and _is_number(estimated)):
        return prev
    if _adds_up(prev, step):
        return estimated
    return sorted([prev, estimated, other])[1] if _is_number(other) else prev


def _adds_up(prev: Value, step: Callable[[Value, int], Value]) -> bool:
    """Return whether it makes no difference how an amount is divided between two spans."""
    totals = []
    for first, second in ((0, 0), (2, 0), (0, 2), (1, 1)):
        between = step(prev, first)
        total = None if between is None else step(between, second)
        if not _is_number(total):
            return False
        totals.append(total)
    without, early, late, divided = totals
    return math.isclose(early, late, rel_tol=1e-12) and abs(divided - early) < _ROUNDED * abs(early - without)


def _is_number(value: Value) -> TypeGuard[float]:
    return isinstance(value, int | float) and not isinstance(value, bool)
