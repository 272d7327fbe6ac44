"""Checks the consumption of a calculated meter against that of its inputs.

The readings of `main - shop` do not show a reset of `shop`: it is a plain rise. And a plain sum has the
figures of its inputs, also for the time before it was created.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from itertools import pairwise
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from gateway.core.changes.past_points import PastNames
from gateway.core.consumption import (
    Consumption,
    Doubt,
    MeterInputs,
    MeterPeriods,
    MeterReading,
    joined,
    ranked,
)
from gateway.core.point import Point, ValueType

_START: Final = attrgetter("start_ns")
_JUMPS: Final = frozenset({Doubt.REDEFINED, Doubt.JUMP, Doubt.TOO_FAST, Doubt.STUCK})
_OWN_JUMPS: Final = frozenset({Doubt.JUMP, Doubt.TOO_FAST})  # which exact inputs refute


def inputs_since(names: PastNames, name: str, from_ns: int) -> list[tuple[float, MeterInputs]]:
    """Return a meter's inputs since a time, if it had any, each after the time until which it had them."""
    dated: list[tuple[float, MeterInputs]] = [item for item in names.former_inputs(name) if item[0] > from_ns]
    dated.append((math.inf, names.meter_inputs(name)))
    return dated if any(inputs.counters for _, inputs in dated) else []


def unread(name: str, boundaries_ns: Sequence[int]) -> MeterPeriods:
    """Return the periods of a calculated meter that has never had a value."""
    device, _, tag = name.partition("/")
    periods = [Consumption(*ends) for ends in pairwise(boundaries_ns)]
    return MeterPeriods(Point(device=device, tag=tag, type=ValueType.FLOAT), periods)


def checked_against(
    meter: MeterPeriods,
    dated: Sequence[tuple[float, MeterInputs]],
    results: Mapping[str, Sequence[Consumption]],
    *,
    is_sum: bool,
) -> MeterPeriods:
    """Return a meter's periods, corrected or marked where one of its inputs has jumped.

    `dated` is from `inputs_since`. The periods of the inputs may be shorter.
    """

    def during(period: Consumption, name: str) -> Consumption:
        start, end = (
            bisect_left(results[name], at_ns, key=_START) for at_ns in (period.start_ns, period.end_ns)
        )
        return joined(results[name][start:end])

    def checked(period: Consumption) -> Consumption:
        until_ns, inputs = next(item for item in dated if period.start_ns < item[0])
        terms = [(during(period, name), weight) for name, weight in inputs.counters]
        summed = _summed(period, terms) if is_sum and until_ns == math.inf else None
        result = summed or _checked(period, terms, [during(period, name) for name in inputs.factors])
        return replace(result, parts=tuple(map(checked, period.parts))) if period.parts else result

    return MeterPeriods(meter.point, [checked(period) for period in meter.periods])


def _summed(own: Consumption, terms: Sequence[tuple[Consumption, float]]) -> Consumption | None:
    """Return the sum of the inputs, if they have figures and the meter's own readings are not enough."""
    doubts = {doubt for term, _ in terms for doubt in term.doubts}
    has_entries = any(term.entries for term, _ in terms)  # they also explain a change of an input's address
    is_needed = {*own.doubts} - own.inner_doubts or own.amount is None or has_entries
    is_other_formula = Doubt.REDEFINED in own.doubts and not has_entries
    ends = [(term.first, term.last, weight) for term, weight in terms if term.first and term.last]
    if not is_needed or own.entries or is_other_formula or not 0 < len(ends) == len(terms):
        return None
    if any(_is_low_register(term, weight, max(abs(w) for _, w in terms)) for term, weight in terms):
        return None
    if any(term.inner_doubts for term, _ in terms):
        doubts = {Doubt.INPUT}
    first = MeterReading(max(a.time_ns for a, _, _ in ends), math.fsum([a.value * w for a, _, w in ends]))
    last = MeterReading(min(b.time_ns for _, b, _ in ends), math.fsum([b.value * w for _, b, w in ends]))
    amount = math.fsum([(term.amount or 0) * weight for term, weight in terms])
    return Consumption(own.start_ns, own.end_ns, amount, first, last, *ranked(doubts))


def _checked(
    own: Consumption, terms: Sequence[tuple[Consumption, float]], factors: Sequence[Consumption]
) -> Consumption:
    has_entries = any(term.entries for term, _ in terms)
    if not terms or own.amount is None or own.entries or (own.doubt is Doubt.REDEFINED and not has_entries):
        return own
    largest = max([abs(weight) for _, weight in terms], default=0)
    counters = [term for term, weight in terms if not _is_low_register(term, weight, largest)]
    has_jump = (
        has_entries
        or any(term.doubt in _JUMPS for term in counters)
        or any(factor.amount or factor.doubt in _JUMPS for factor in factors)
    )
    if not (has_jump or own.doubt) and any(item.amount is None for item in (*counters, *factors)):
        return replace(own, doubt=Doubt.UNCHECKED)
    if not has_jump and (own.doubt not in _OWN_JUMPS or any(term.doubt for term, _ in terms)):
        return own
    if not factors and len(counters) == len(terms) and _is_sum(own, terms):
        amount = math.fsum([(term.amount or 0) * weight for term, weight in terms])
        return replace(own, amount=amount, doubt=Doubt.INPUT if has_jump else None, further_doubts=())
    return replace(own, doubt=Doubt.INPUT) if has_jump else own


def _is_low_register(term: Consumption, weight: float, largest: float) -> bool:
    """Return whether a term has restarted with a carry, as `kwh` does in `mwh * 1000 + kwh`."""
    return (
        term.doubt in _OWN_JUMPS
        and abs(weight) < largest
        and all(end is not None and 0 <= end.value * abs(weight) < largest for end in (term.first, term.last))
    )


def _is_sum(own: Consumption, terms: Sequence[tuple[Consumption, float]]) -> bool:
    """Return whether the readings confirm the weights, which they do not for another or nonlinear formula."""
    steps = []
    for term, weight in [(own, -1.0), *terms]:
        if term.first is None or term.last is None:
            return False
        steps += [term.last.value * weight, -term.first.value * weight]
    return abs(math.fsum(steps)) <= 1e-12 * max(map(abs, steps))
