"""Spans that last while a condition is true, such as each run of a machine."""

from __future__ import annotations

from pathlib import Path

from gateway.core.batch import Batch
from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.pipeline.windows.engine import TimeWindows
from gateway.pipeline.windows.saved import NEVER_NS, SavedSpans, with_committed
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


def test_the_state_after_a_run_is_ready_before_its_result_is_stored(tmp_path: Path) -> None:
    plan = WindowsRig(tmp_path, "peak: {expr: max(pump-1/u), while: pump-1/on}").compiled.windows
    [group] = plan.groups
    windows = TimeWindows(plan, wall_ns=START, monotonic_ns=0, epoch=1, committed=[group.layout])
    states = []
    for second, is_on in enumerate([False, True, True, False]):
        now_ns = second * SECOND
        scan = Batch(
            layout=group.sources[0], values=(is_on, 7, 0), received_ns=START + now_ns, monotonic_ns=now_ns
        )
        for _ in windows.after(scan):
            states += (
                SavedSpans(with_committed([*windows.take_unsaved()])[0]).of_device(group.identity).values()
            )
    assert [(state.start_ns, state.told.value) for state in states] == [(NEVER_NS, 7)]
