"""The real gateway on a serial line with realistic timing and ten meters, one of which is dead."""

from __future__ import annotations

from pathlib import Path

import pytest

from bench.fieldbus.serial_line import measure_serial_line
from bench.harness.rows import Plan
from tests.support.timeouts import scaled_timeout


@pytest.mark.kills
def test_live_meters_keep_their_period_and_writes_have_priority(tmp_path: Path) -> None:
    figures = measure_serial_line(tmp_path, Plan(window_s=3, settle_s=0))
    assert figures.wrong == 0, "a frame was corrupted or collided with another"
    assert figures.extra["requests between"] < scaled_timeout(1), "a command is on disk before it is sent"
    assert figures.extra["period x"] < scaled_timeout(1.3)
