"""A window whose state is only saved periodically can fall back after a crash, but never as good."""

from __future__ import annotations

from tests.pipeline.windows.interruption_rig import Kill

RISING = {
    "a/today": "expr: delta(energy), every: day, so_far: true",
    "a/highest": "expr: max(energy), every: day, so_far: true",
    "b/parts": "expr: sum(a/part), every: 10m, so_far: true",
}


def test_a_count_or_peak_that_falls_back_is_marked(tmp_path):
    fallen = []
    for at in range(28, 43):
        run = Kill(tmp_path, RISING | {"a/part": "expr: delta(energy), every: 2s"}, at, commits=False)
        for name in RISING:
            delivered = run.before[name][-1].value
            fallen += [r for r in run.after[name] if r.value is not None and r.value < delivered]
    assert fallen
    assert all(result.quality for result in fallen)
