"""Wrong readings do not blind a detector, and extreme values that recur are learned."""

from __future__ import annotations

import math
import random

import pytest

from gateway.core.quality import BAD, INVALID, PARTIAL, UNCERTAIN
from gateway.pipeline.flow.calculated.detection import DetectorSettings
from gateway.pipeline.flow.calculated.detectors import DetectorRunner
from tests.pipeline.flow.series_rig import DAY_S, scores

STEP_S = 600
PER_DAY = DAY_S // STEP_S


def noise(days: int, columns: int = 1) -> list[list[float]]:
    dice = random.Random(2)
    return [[dice.gauss(50, 1) for _ in range(columns)] for _ in range(days * PER_DAY)]


@pytest.mark.parametrize("function", ["outlier", "season", "unusual"])
@pytest.mark.parametrize(
    ("wrong", "at"),
    [
        (65535.0, 0),
        (1e300, 1),
        (-3.4e38, 20),
        (65535.0, 2 * PER_DAY),
        (65535.0, 6 * PER_DAY),
        (1e300, 10 * PER_DAY),
    ],
)
def test_a_fault_is_detected_after_an_extreme_reading(function: str, wrong: float, at: int) -> None:
    rows = noise(12, 2 if function == "unusual" else 1)
    rows[at][0] = wrong
    fault_index = 11 * PER_DAY + at % PER_DAY  # at the same time of day, for `season`
    for row in rows[fault_index : fault_index + 3]:
        row[0] = 90.0
    results = list(scores(function, rows[: fault_index + 3], every_s=STEP_S))
    assert results[fault_index - 1] < 1 < results[-1]
    if at == 10 * PER_DAY:
        assert results[at] > 1


@pytest.mark.parametrize(("function", "period", "width"), [("outlier", 12, 1), ("season", 288, 12)])
def test_recurring_peaks_become_normal(function: str, period: int, width: int) -> None:
    rows = [[5000.0 if (number - 150) % period < width else 50.0] for number in range(11 * 288)]
    assert max(list(scores(function, rows, every_s=300))[-288:]) < 1


@pytest.mark.parametrize("function", ["outlier", "season"])
def test_a_lasting_extreme_level_becomes_normal(function: str) -> None:
    rows = noise(17)
    for row in rows[10 * PER_DAY :]:
        row[0] += 1e6
    results = list(scores(function, rows, every_s=STEP_S))
    assert results[10 * PER_DAY] > 1 > results[-1]


@pytest.mark.parametrize("function", ["outlier", "season", "unusual", "despike"])
@pytest.mark.parametrize("wrong", [math.inf, -math.inf, math.nan])
def test_a_value_that_is_not_finite_is_invalid_and_not_learned(function: str, wrong: float) -> None:
    detector = DetectorRunner(DetectorSettings(function, DAY_S, 0.0))
    before = detector.saved_state()
    assert detector.evaluate((wrong,), 0, 0) == (None, BAD | INVALID)
    assert detector.saved_state() == before


@pytest.mark.parametrize("at", range(8))
def test_despike_never_reports_an_early_spike_as_good(at: int) -> None:
    detector = DetectorRunner(DetectorSettings("despike", DAY_S, 0.0))
    results = [detector.evaluate((999.0 if index == at else 5.0,), 0, index) for index in range(8)]
    assert [quality for _, quality in results] == [UNCERTAIN | PARTIAL] * 6 + [0] * 2
    assert {value for value, _ in results[2:]} == {5.0}
