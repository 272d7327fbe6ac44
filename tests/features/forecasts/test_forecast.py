"""Compare forecasts with the values that actually followed."""

import math
import random

import numpy
import pytest

from gateway.features.forecasts.forecast import autoregressive, fill_gaps, forecast, holt_forecast

DAY = 96


def series(kind, count=500, seed=3):
    dice, value = random.Random(seed), 0.0
    for step in range(count):
        noise = dice.gauss(0, 1)
        if kind == "ramp":
            yield 0.5 * step + noise
        elif kind == "day":
            yield 50 + 20 * math.sin(step / DAY * 2 * math.pi) + noise
        elif kind == "returns":
            value = 0.9 * value + noise
            yield value
        else:
            value += noise
            yield value


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["day", "walks", "ramp", "returns"])
def test_prediction_interval_coverage_matches_its_confidence(kind):
    confidences, inside = [], 0
    for seed in range(40):
        values = list(series(kind, seed=seed))
        result = forecast(values[:-12], 12, day=DAY)
        confidences.append(result.confidence)
        inside += result.low <= values[-1] <= result.high
    assert inside / 40 >= sum(confidences) / 40 - 0.2
    assert inside / 40 > 0.6


@pytest.mark.integration
def test_forecast_beats_the_naive_last_value_forecast():
    for kind in ("ramp", "day"):
        values = list(series(kind))
        truth = [values[end + 11] for end in range(300, 480, 9)]
        forecasts = [forecast(values[:end], 12, day=DAY).value for end in range(300, 480, 9)]
        same = [values[end - 1] for end in range(300, 480, 9)]
        assert total_error(forecasts, truth) < 0.5 * total_error(same, truth), kind


def total_error(guesses, truth):
    return sum(abs(guess - actual) for guess, actual in zip(guesses, truth, strict=True))


def test_autoregressive_weights_solve_the_yule_walker_equations():
    """The reference is numpy's solution of the full matrix."""
    values = list(series("returns", 300))
    centred = numpy.array(values) - numpy.mean(values)
    related = [float(centred[lag:] @ centred[: len(centred) - lag]) / len(centred) for lag in range(7)]
    best = None
    for order in range(1, 7):
        matrix = [[related[abs(row - column)] for column in range(order)] for row in range(order)]
        weights = numpy.linalg.solve(matrix, related[1 : order + 1])
        error = related[0] - weights @ related[1 : order + 1]
        criterion = len(values) * math.log(error) + 2 * order
        if best is None or criterion < best[0]:
            best = criterion, weights
    expected = float(numpy.mean(values) + best[1] @ centred[::-1][: len(best[1])])
    assert autoregressive(values, 1, differences=0) == pytest.approx(expected)


def test_gaps_are_forward_filled_and_short_series_give_no_forecast():
    assert fill_gaps([None, math.nan, 1.0, None, 3.0]) == [1.0, 1.0, 3.0]
    assert forecast([None] * 100 + [1.0] * 20, 1) is None
    assert forecast([1.0] * 40, 20) is None
    assert forecast([5.0] * 100, 12).value == 5.0
    assert holt_forecast([5.0, 5.0], 3) == 5.0
