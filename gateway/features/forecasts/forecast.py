"""Time series forecasting: tries three common methods and uses the one that predicts past values best.

The methods are smoothing with a damped trend (Holt), an autoregressive model of the values or their
differences (ARIMA(p,d,0)), and yesterday's value plus today's offset. The functions are pure and meant for a
few thousand values at most.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import Final, TypeAlias

import msgspec

VALUES_MIN: Final = 24
ORIGINS: Final = 24  # number of past points in time from which each method is backtested
TARGET_COVERAGE: Final = 0.9  # target probability that the actual value is between `low` and `high`
ORDER_MAX: Final = 6
DAMPING: Final = 0.95
_SMOOTHING: Final = (0.1, 0.3, 0.6, 1.0)
_TREND: Final = (0.0, 0.1, 0.3)
Method: TypeAlias = Callable[[Sequence[float], int], float | None]
"""A forecasting method: (values, steps ahead) → forecast value, or None if there is too little data."""


class Forecast(msgspec.Struct, frozen=True, kw_only=True):
    """A forecast value with its prediction interval."""

    value: float
    low: float
    high: float
    confidence: float  # fraction of backtests in which the actual value was inside an interval of this width
    method: str


def forecast(values: Sequence[float | None], ahead: int, *, day: int = 0) -> Forecast | None:
    """Forecast the value `ahead` steps after the last one. Return None if there is too little data.

    `day` is the number of steps in a day.
    """
    series = fill_gaps(values)
    if len(series) < max(VALUES_MIN, 3 * ahead):
        return None
    methods: dict[str, Method] = {"smoothing": holt_forecast, "arima": partial(autoregressive, differences=0)}
    methods["arima of changes"] = partial(autoregressive, differences=1)
    if day and len(series) > day + ahead:
        methods["yesterday"] = partial(yesterday, day=day)
    errors = {name: _backtest(method, series, ahead) for name, method in methods.items()}
    usable = {name: residuals for name, residuals in errors.items() if residuals}
    if not usable:
        return None
    best = min(usable, key=lambda name: sum(map(abs, usable[name])) / len(usable[name]))
    value = methods[best](series, ahead)
    if value is None or not math.isfinite(value):
        return None
    # estimate the interval from half of the errors and validate it on the other half
    older, newer = usable[best][::2], usable[best][1::2]
    width = _quantile(older, TARGET_COVERAGE)
    inside = sum([abs(error) <= width for error in newer]) / len(newer)
    return Forecast(value=value, low=value - width, high=value + width, confidence=inside, method=best)


def fill_gaps(values: Sequence[float | None]) -> list[float]:
    """Return `values` without leading gaps, and with each other gap filled with the previous value."""
    result: list[float] = []
    for value in values:
        if value is not None and math.isfinite(value):
            result.append(value)
        elif result:
            result.append(result[-1])
    return result


def _backtest(method: Method, values: Sequence[float], ahead: int) -> list[float]:
    """Backtest `method` from points in the last two thirds of `values` and return its errors."""
    first, last = max(VALUES_MIN // 2, len(values) // 3), len(values) - ahead
    step = max(1, (last - first) // ORIGINS)
    errors = []
    for origin in range(first, last + 1, step):
        guess = method(values[:origin], ahead)
        if guess is None or not math.isfinite(guess):
            return []
        errors.append(values[origin + ahead - 1] - guess)
    return errors if len(errors) > 1 else []


def _quantile(errors: Sequence[float], share: float) -> float:
    """Return the `share` quantile of the absolute errors."""
    ordered = sorted(map(abs, errors))
    return ordered[min(len(ordered) - 1, math.ceil(share * len(ordered)))]


def holt_forecast(values: Sequence[float], ahead: int) -> float | None:
    """Forecast with Holt's method, using the parameters with the smallest one-step error."""
    best, prediction = math.inf, values[-1]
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
                best, prediction = total, level + reach * trend
    return prediction


def autoregressive(values: Sequence[float], ahead: int, *, differences: int) -> float | None:
    """Forecast with an autoregressive model.

    The Yule-Walker equations are solved by Levinson recursion, and the Akaike criterion selects the order.
    """
    series = [after - before for before, after in pairwise(values)] if differences else list(values)
    count = len(series)
    mean = sum(series) / count
    centred = [value - mean for value in series]
    autocovariances = [
        sum([a * b for a, b in zip(centred, centred[lag:], strict=False)]) / count
        for lag in range(min(ORDER_MAX, count // 4) + 1)
    ]
    weights = _weights(autocovariances, count)
    for _ in range(ahead):
        centred.append(sum([weight * centred[-1 - lag] for lag, weight in enumerate(weights)]))
    predictions = [mean + value for value in centred[count:]]
    return values[-1] + sum(predictions) if differences else predictions[-1]


def _weights(autocovariances: Sequence[float], count: int) -> list[float]:
    error, weights = autocovariances[0], list[float]()
    if error <= 0:
        return []
    best, chosen = count * math.log(error), weights
    for order in range(1, len(autocovariances)):
        reflection = (
            autocovariances[order]
            - sum([weight * autocovariances[order - 1 - lag] for lag, weight in enumerate(weights)])
        ) / error
        weights = [
            *[weight - reflection * other for weight, other in zip(weights, reversed(weights), strict=True)],
            reflection,
        ]
        error *= 1 - reflection * reflection
        if error <= autocovariances[0] * 1e-12:
            return weights
        criterion = count * math.log(error) + 2 * order
        if criterion < best:
            best, chosen = criterion, weights
    return chosen


def yesterday(values: Sequence[float], ahead: int, *, day: int) -> float | None:
    """Forecast the value as that at the same time yesterday plus the current offset from yesterday."""
    if len(values) <= day or ahead > day:
        return None
    return values[len(values) - 1 + ahead - day] + values[-1] - values[-1 - day]
