"""Checks the consumption of a calculated meter against that of its inputs.

The readings of `main - shop` do not show a reset of `shop`: it is a plain rise.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from gateway.core.consumption import Consumption, Doubt, MeterInputs, MeterPeriods

_JUMPS: Final = frozenset({Doubt.REDEFINED, Doubt.JUMP, Doubt.TOO_FAST, Doubt.STUCK})
_OWN_JUMPS: Final = frozenset({Doubt.JUMP, Doubt.TOO_FAST})  # which exact inputs refute


def checked_against(
    meter: MeterPeriods, inputs: MeterInputs, results: Mapping[str, Sequence[Consumption]]
) -> MeterPeriods:
    """Return a meter's periods, corrected or marked where one of its inputs has jumped."""
    periods = [
        _checked(
            period,
            [(results[name][index], weight) for name, weight in inputs.counters],
            [results[name][index] for name in inputs.factors],
        )
        for index, period in enumerate(meter.periods)
    ]
    return MeterPeriods(meter.point, periods)


def _checked(
    own: Consumption, terms: Sequence[tuple[Consumption, float]], factors: Sequence[Consumption]
) -> Consumption:
    if own.amount is None or own.doubt is Doubt.REDEFINED:
        return own
    largest = max([abs(weight) for _, weight in terms], default=0)
    counters = [term for term, weight in terms if not _is_low_register(term, weight, largest)]
    has_jump = any(term.doubt in _JUMPS for term in counters) or any(
        factor.amount or factor.doubt in _JUMPS for factor in factors
    )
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
