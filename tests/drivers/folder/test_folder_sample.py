"""The sample configuration of the folder driver."""

from __future__ import annotations

from pathlib import Path

from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds

ROOT = Path(__file__).parents[3]


def test_sample_is_valid() -> None:
    report = check(ROOT / "drivers" / "folder" / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())
