"""The time window benchmark measures the shipped code and counts wrong values."""

import pytest

from bench.harness.rows import Plan
from bench.pipeline import windows

PLAN = Plan(window_s=0.4, settle_s=0.0)


@pytest.fixture(autouse=True)
def _one_repetition(monkeypatch):
    monkeypatch.setattr(windows, "REPETITIONS", 1)


@pytest.mark.integration
def test_both_implementations_are_measured_and_agree():
    figures = windows.measure_windows(PLAN)
    assert figures.wrong == 0
    assert figures.extra["objects x"] > 0
    assert len(figures.lines) == 1


@pytest.mark.integration
def test_a_wrong_value_is_counted(monkeypatch):
    monkeypatch.setattr(windows, "SPANS_S", (600, 900))  # the object-based windows also end after ten minutes
    monkeypatch.setattr(windows, "FUNCTIONS", ("max", "min", "mean", "count", "total"))
    assert windows.measure_windows(PLAN).wrong > 0
