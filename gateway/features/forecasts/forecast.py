"""What a series will probably be: three usual methods, of which the one wins that foresaw the past best.

Smoothing with a damped trend (Holt), an autoregressive model of the values or of their changes
(ARIMA(p,d,0)), and yesterday with today's offset. Pure, for at most some thousand values.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import Final, TypeAlias

import msgspec

VALUES_MIN: Final = 24
ORIGINS: Final = 24  # moments of the past from which each method is tried
INSIDE: Final = 0.9  # how often the truth is to be between `low` and `high`
ORDER_MAX: Final = 6
DAMPING: Final = 0.95
_SMOOTHING: Final = (0.1, 0.3, 0.6, 1.0)
_TREND: Final = (0.0, 0.1, 0.3)
Method: TypeAlias = Callable[[Sequence[float], int], float | None]
"""(values, how many steps ahead) → value; None where there is too little."""


class Forecast(msgspec.Struct, frozen=True, kw_only=True):
    """A value to come."""

    value: float
    low: float
    high: float
    confidence: float  # in how many past cases the truth was between such a `low` and `high`
    method: str


def forecast(values: Sequence[float | None], ahead: int, *, day: int = 0) -> Forecast | None:
    """`ahead` steps behind the last value, `day` steps are a day. None where there is too little."""
    known = filled(values)
    if len(known) < max(VALUES_MIN, 3 * ahead):
        return None
    methods: dict[str, Method] = {"smoothing": smoothed, "arima": partial(autoregressive, differences=0)}
    methods["arima of changes"] = partial(autoregressive, differences=1)
    if day and len(known) > day + ahead:
        methods["yesterday"] = partial(yesterday, day=day)
    errors = {name: _errors(method, known, ahead) for name, method in methods.items()}
    able = {name: found for name, found in errors.items() if found}
    if not able:
        return None
    best = min(able, key=lambda name: sum(map(abs, able[name])) / len(able[name]))
    value = methods[best](known, ahead)
    if value is None or not math.isfinite(value):
        return None
    older, newer = able[best][::2], able[best][1::2]  # what is learned from some is judged by others
    width = _share_of(older, INSIDE)
    inside = sum([abs(error) <= width for error in newer]) / len(newer)
    return Forecast(value=value, low=value - width, high=value + width, confidence=inside, method=best)


def filled(values: Sequence[float | None]) -> list[float]:
    """Without the gaps at the beginning; in others the value before holds."""
    known: list[float] = []
    for value in values:
        if value is not None and math.isfinite(value):
            known.append(value)
        elif known:
            known.append(known[-1])
    return known


def _errors(method: Method, values: Sequence[float], ahead: int) -> list[float]:
    """How far it was off from moments in the last two thirds."""
    first, last = max(VALUES_MIN // 2, len(values) // 3), len(values) - ahead
    step = max(1, (last - first) // ORIGINS)
    found = []
    for origin in range(first, last + 1, step):
        guess = method(values[:origin], ahead)
        if guess is None or not math.isfinite(guess):
            return []
        found.append(values[origin + ahead - 1] - guess)
    return found if len(found) > 1 else []


def _share_of(errors: Sequence[float], share: float) -> float:
    """What so many of them do not exceed."""
    ordered = sorted(map(abs, errors))
    return ordered[min(len(ordered) - 1, math.ceil(share * len(ordered)))]


def smoothed(values: Sequence[float], ahead: int) -> float | None:
    """Holt's method, with the settings that were best from one value to the next."""
    best, found = math.inf, values[-1]
    reach = sum(DAMPING**step for step in range(1, ahead + 1))
    for alpha in _SMOOTHING:
        for beta in _TREND:
            level, trend, total = values[0], 0.0, 0.0
            for value in values[1:]:
                guess = level + DAMPING * trend
                error = value - guess
                total += error * error
                level = guess + alpha * error
                trend = DAMPING * trend + alpha * beta * error
            if total < best:
                best, found = total, level + reach * trend
    return found


def autoregressive(values: Sequence[float], ahead: int, *, differences: int) -> float | None:
    """Yule and Walker's equations by Levinson's recursion; the order by Akaike's criterion."""
    series = [after - before for before, after in pairwise(values)] if differences else list(values)
    count = len(series)
    mean = sum(series) / count
    apart = [value - mean for value in series]
    related = [
        sum([a * b for a, b in zip(apart, apart[lag:], strict=False)]) / count
        for lag in range(min(ORDER_MAX, count // 4) + 1)
    ]
    weights = _weights(related, count)
    for _ in range(ahead):
        apart.append(sum([weight * apart[-1 - lag] for lag, weight in enumerate(weights)]))
    to_come = [mean + value for value in apart[count:]]
    return values[-1] + sum(to_come) if differences else to_come[-1]


def _weights(related: Sequence[float], count: int) -> list[float]:
    error, weights = related[0], list[float]()
    if error <= 0:
        return []
    best, chosen = count * math.log(error), weights
    for order in range(1, len(related)):
        reflection = (
            related[order] - sum([weight * related[order - 1 - lag] for lag, weight in enumerate(weights)])
        ) / error
        weights = [
            *[one - reflection * other for one, other in zip(weights, reversed(weights), strict=True)],
            reflection,
        ]
        error *= 1 - reflection * reflection
        if error <= related[0] * 1e-12:
            return weights
        criterion = count * math.log(error) + 2 * order
        if criterion < best:
            best, chosen = criterion, weights
    return chosen


def yesterday(values: Sequence[float], ahead: int, *, day: int) -> float | None:
    """What it was then, and by how much today is off now."""
    if len(values) <= day or ahead > day:
        return None
    return values[len(values) - 1 + ahead - day] + values[-1] - values[-1 - day]
