"""Compare smoothing and autoregression with statsmodels, which runs in a separate environment."""

from __future__ import annotations

import json
import random
import subprocess

import pytest

from gateway.cluster.replication.predictive import SMOOTHING_WEIGHT, ReadForecaster
from gateway.features.forecasts.forecast import autoregressive
from tests.support.peers import require

pytestmark = pytest.mark.interop

ORIGINS = range(120, 300, 25)
PROGRAM = """
import json, os, sys, warnings
os.environ["OPENBLAS_NUM_THREADS"] = "1"
from statsmodels.tsa.api import ARIMA, SimpleExpSmoothing
warnings.simplefilter("ignore")
asked = json.load(sys.stdin)
weeks = asked["weeks"]
model = SimpleExpSmoothing(weeks, initialization_method="known", initial_level=weeks[0])
smoothed = model.fit(smoothing_level=asked["newest"], optimized=False).forecast(1)[0]
values = asked["values"]
arima = [ARIMA(values[:end], order=(2, 0, 0)).fit().forecast(1)[0] for end in asked["origins"]]
json.dump({"smoothed": smoothed, "arima": arima}, sys.stdout)
"""


def test_forecasts_match_statsmodels() -> None:
    """Smoothing is identical. Autoregression is about as accurate as an ARIMA model of the true order."""
    dice = random.Random(3)
    weeks = [float(dice.random() < 0.7) for _ in range(30)]
    values = [0.0, 0.0]
    while len(values) < 320:
        values.append(1.2 * values[-1] - 0.5 * values[-2] + dice.gauss(0, 1))
    request = {"weeks": weeks, "newest": SMOOTHING_WEIGHT, "values": values, "origins": list(ORIGINS)}
    program = [require("statsmodels"), "-c", PROGRAM]
    done = subprocess.run(program, input=json.dumps(request), capture_output=True, text=True, check=True)
    reference = json.loads(done.stdout)
    reads = ReadForecaster()
    reads.end_shift(0, {"recipes"})  # registers the key
    reads.habits["recipes"].shifts.clear()
    for was in weeks:
        reads.end_shift(0, {"recipes"} if was else set())
    assert reads.expect(0)["recipes"] == pytest.approx(reference["smoothed"])
    forecasts = [autoregressive(values[:end], 1, differences=0) for end in ORIGINS]
    truth = [values[end] for end in ORIGINS]
    assert total_error(forecasts, truth) <= 1.1 * total_error(reference["arima"], truth)


def total_error(guesses, truth):
    return sum(abs(guess - actual) for guess, actual in zip(guesses, truth, strict=True))
