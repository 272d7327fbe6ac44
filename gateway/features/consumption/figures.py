"""Turns the history's results for one meter into the figures of its rows."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Final

from gateway.core.consumption import Consumption, Doubt, joined
from gateway.core.encoding.float32 import as_singles, shortest_floats
from gateway.features.consumption.meters import Meter
from gateway.features.consumption.model import Figure
from gateway.features.consumption.texts import entry_text
from gateway.features.consumption.totals import DECIMALS, REMOVED

_DIGITS: Final = 7  # of a float32 register
_DECIMALS_MIN: Final = 2


def portion(period: Consumption, start_ns: int, end_ns: int) -> Consumption:
    """Return the part of a period that lies between two changes of its tenant."""
    if start_ns <= period.start_ns and period.end_ns <= end_ns:
        return period
    parts = [part for part in period.parts if start_ns <= part.start_ns < end_ns]
    return joined(parts) if parts else Consumption(max(start_ns, period.start_ns), min(end_ns, period.end_ns))


def figures(meter: Meter, periods: Sequence[Consumption], time_text: Callable[[int], str]) -> list[Figure]:
    """Return the figure of each period, in the unit of the meter's kind."""
    readings = list({end.value for period in periods for end in (period.first, period.last) if end})
    # A float32 reading of 12345.6 is 12345.599609375.
    shown = {
        raw: short if raw % 1 else raw for raw, short in zip(readings, shortest_floats(readings), strict=True)
    }
    if meter.ratio != 1:  # the product of a float32 has no more digits than the register
        singles = as_singles(displays := [raw / meter.ratio for raw in readings])
        for raw, display, single in zip(readings, displays, singles, strict=True):
            if display % 1 and math.isclose(display, single, rel_tol=1e-12):
                shown[raw] = float(f"{raw:.{_DIGITS}g}")
    convert, results = meter.converter(), []
    for period in periods:
        amount, first, last = period.amount, period.first, period.last
        reason, entries = _reason(meter, period), [entry_text(item.entry) for item in period.entries]
        if amount is None or first is None or last is None or not math.isfinite(amount):
            results.append(Figure(reason=reason or "the readings are not finite", entries=entries))
            continue
        ends = shown[first.value], shown[last.value]
        is_plain = math.isclose(amount, last.value - first.value, rel_tol=1e-12)
        results.append(
            Figure(
                consumption=round(
                    convert(ends[1] - ends[0] if is_plain else _rounded(amount, ends)), DECIMALS
                ),
                state="estimate" if reason else "exact",
                reason=reason,
                first=round(convert(ends[0]), DECIMALS),
                first_time=time_text(first.time_ns),
                last=round(convert(ends[1]), DECIMALS),
                last_time=time_text(last.time_ns),
                entries=entries,
            )
        )
    return results


def _reason(meter: Meter, period: Consumption) -> str:
    doubts = period.doubts
    if meter.removed_ns is not None and (
        meter.removed_ns <= period.start_ns
        or (meter.removed_ns < period.end_ns and period.doubt is Doubt.END)
    ):
        return REMOVED
    return "; ".join(
        [doubt.value for doubt in doubts if doubt is period.doubt or doubt is not Doubt.NO_READINGS]
    )


def _rounded(amount: float, readings: Sequence[float]) -> float:
    """Round a sum of several steps to the digits of the register."""
    whole_digits = len(str(int(max(map(abs, readings)))))
    decimals = [-int(Decimal(repr(float(reading))).as_tuple().exponent) for reading in readings]
    return round(amount, max(_DECIMALS_MIN, _DIGITS - whole_digits, *decimals))
