"""The translation benchmark measures the shipped code and counts wrong values."""

from __future__ import annotations

from pathlib import Path

import pytest

from bench.harness.rows import Plan
from bench.pipeline import translation


@pytest.mark.integration
def test_every_part_is_measured_and_correct(tmp_path: Path) -> None:
    figures = translation.measure_translation(tmp_path, Plan(window_s=1.0, settle_s=0.0))
    assert figures.wrong == 0
    assert len(figures.lines) == 4
    assert all(figure > 0 for figure in figures.extra.values())


def test_a_wrong_value_is_counted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(translation, "FIELDS", "{v: value, q: quality, t: received, u: label}")
    assert translation._build_json_object_case(tmp_path).wrong == translation.BATCHES
    assert translation._build_message_per_tag_case(tmp_path).wrong == translation.BATCHES * translation.POINTS
