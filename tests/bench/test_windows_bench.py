"""What the row about tags over time measures is the shipped code, and a wrong value in it is counted."""

import pytest

from bench import windows
from bench.rows import Plan

PLAN = Plan(window_s=0.4, settle_s=0.0)


@pytest.mark.long
def test_both_ways_are_measured_and_give_the_same():
    figures = windows.windows(PLAN)
    assert figures.wrong == 0
    assert figures.extra["objects x"] > 0
    assert len(figures.lines) == 1


@pytest.mark.long
def test_a_wrong_value_is_counted(monkeypatch):
    monkeypatch.setattr(windows, "SPANS_S", (600, 900))  # the objects end after ten minutes, too
    monkeypatch.setattr(windows, "FUNCTIONS", ("max", "min", "mean", "count", "total"))
    assert windows.windows(PLAN).wrong > 0
