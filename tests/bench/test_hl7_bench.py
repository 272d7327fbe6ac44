"""The HL7 benchmark measures the shipped parser and counts wrong values."""

import pytest

from bench.harness.rows import Plan
from bench.hospital import hl7

pytest.importorskip("hl7")
PLAN = Plan(window_s=1.0, settle_s=0.0)


def test_both_parsers_agree():
    figures = hl7.measure_parsing(PLAN)
    assert figures.wrong == 0
    assert all(figure > 0 for figure in figures.extra.values())


def test_a_wrong_value_is_counted(monkeypatch):
    monkeypatch.setattr(hl7.KIND, "select", lambda _path: lambda _part: "other", raising=False)
    assert hl7.measure_parsing(PLAN).wrong == 1
