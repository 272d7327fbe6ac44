"""Judges a meter's large steps by the pace that its other readings show."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from gateway.core.aggregates.counter_steps import is_too_fast
from gateway.pipeline.journal.span_grid import HOUR_NS


class LargeStep(NamedTuple):
    """A step that has been counted, and is steep or follows an outage, a reset or a new link address."""

    period: int
    level: Any  # the reading before it
    amount: Any
    since_ns: int  # the time of that reading
    at_ns: int
    is_moved: bool = False
    is_reset: bool = False


def too_fast(steps: Iterable[LargeStep], counted: Any, duration_ns: int) -> list[LargeStep]:
    """Return the implausible steps of a meter that has `counted` in `duration_ns`, including the steps.

    The largest is judged first. If it is implausible, it says nothing about the pace for the others.
    """
    implausible = []
    for step in sorted(steps, key=lambda step: -abs(step.amount)):
        size, rest_ns = abs(step.amount), duration_ns - (step.at_ns - step.since_ns)
        rest = counted - size if counted > size * (1 + 1e-9) else 0
        hours, rest_hours = (step.at_ns - step.since_ns) / HOUR_NS, rest_ns / HOUR_NS
        if is_too_fast(size, hours, level=step.level, counted=rest, counted_hours=rest_hours):
            implausible.append(step)
            counted, duration_ns = rest, rest_ns
    return implausible
