"""Spans that last while a condition is true, such as each run of a machine."""

from __future__ import annotations

from pathlib import Path

from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

PARTIAL_QUALITY = UNCERTAIN | PARTIAL


def test_the_condition_may_be_calculated_and_a_run_is_shown_while_it_lasts(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "made: {expr: delta(pump-1/i), while: pump-1/u > 50, so_far: true}")
    [moments] = [layout for layout in site.compiled.layouts if layout.device == "bridge:hall"]
    assert [point.tag for point in moments.points] == ["while pump-1/u > 50"]


def test_run_that_is_in_progress_at_start_up_is_partial(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "peak: {expr: max(pump-1/u), while: pump-1/on}")
    for second in range(20):
        site.read(second, 0, second < 10)
        site.wait(1)
    assert site.published["hall/peak"] == [(9.0, PARTIAL_QUALITY, START)]


def test_a_run_continues_across_a_restart(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, "peak: {expr: max(pump-1/u), while: pump-1/on}")
    for second in range(50):
        site.read(99 if second == 12 else 5, 0, 10 <= second < 40)
        site.wait(1)
        if second == 20:
            site.restart(2)
    assert site.published["hall/peak"] == [(99.0, PARTIAL_QUALITY, START + 10 * SECOND)]
