"""Smoothing and autoregression beside those of statsmodels, which runs in an environment of its own."""

from __future__ import annotations

import json
import random
import subprocess

import pytest

from gateway.cluster.replication.predictive import NEWEST, Reads
from gateway.features.forecasts.forecast import autoregressive
from tests.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.long]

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


def test_forecasts_are_those_of_statsmodels() -> None:
    """The same smoothing; an autoregression that errs no more than one whose order is the true one."""
    dice = random.Random(3)
    weeks = [float(dice.random() < 0.7) for _ in range(30)]
    values = [0.0, 0.0]
    while len(values) < 320:
        values.append(1.2 * values[-1] - 0.5 * values[-2] + dice.gauss(0, 1))
    asked = {"weeks": weeks, "newest": NEWEST, "values": values, "origins": list(ORIGINS)}
    program = [require("statsmodels"), "-c", PROGRAM]
    done = subprocess.run(program, input=json.dumps(asked), capture_output=True, text=True, check=True)
    theirs = json.loads(done.stdout)
    reads = Reads()
    reads.end_shift(0, {"recipes"})  # it is known from then on
    reads.habits["recipes"].shifts.clear()
    for was in weeks:
        reads.end_shift(0, {"recipes"} if was else set())
    assert reads.expect(0)["recipes"] == pytest.approx(theirs["smoothed"])
    ours = [autoregressive(values[:end], 1, differences=0) for end in ORIGINS]
    truth = [values[end] for end in ORIGINS]
    assert off(ours, truth) <= 1.1 * off(theirs["arima"], truth)


def off(guesses, truth):
    return sum(abs(one - other) for one, other in zip(guesses, truth, strict=True))
