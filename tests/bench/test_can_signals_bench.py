"""The CAN decoding benchmark measures the shipped code and counts wrong values."""

import pytest

from bench.fieldbus import can_signals
from bench.harness.rows import Plan
from drivers.can.database.dbc import read_dbc

pytest.importorskip("cantools")
PLAN = Plan(window_s=1.0, settle_s=0.0)


@pytest.mark.integration
def test_both_parts_are_measured_and_correct():
    figures = can_signals.measure_decoding(PLAN)
    assert figures.wrong == 0
    assert len(figures.lines) == 2
    assert all(figure > 0 for figure in figures.extra.values())


@pytest.mark.integration
def test_a_wrong_value_is_counted(monkeypatch):
    def read(text, file):
        return read_dbc(text.replace("(0.125,0)", "(0.25,0)"), file)

    monkeypatch.setattr(can_signals, "read_dbc", read)
    assert can_signals.measure_decoding(PLAN).wrong > 0
