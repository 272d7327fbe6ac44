"""The example that users copy."""

from __future__ import annotations

from pathlib import Path

from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds

ROOT = Path(__file__).parents[3]


def test_the_sample_is_sound() -> None:
    report = check(ROOT / "drivers" / "folder" / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())
