"""Finds the time that the clock has shown twice, because it was set back during a run or between two.

A query need not read both periods, so the runs alone decide that its spans are partial.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from gateway.core.history import Bucket, RunningEpoch
from gateway.pipeline.journal.boots import Boots
from gateway.pipeline.journal.segment_index import NO_TIME, STEP_NS, Run, Span


def repeated_times(runs: Iterable[Run], now: RunningEpoch, boots: Boots | None) -> list[Span]:
    """Return the ranges in which periods overlap. `runs` are as recorded, in the order of their epochs."""
    earlier, repeated, highest_ns = list[Span](), list[Span](), NO_TIME[1]
    for first_ns, last_ns in _shown(runs, now, boots):
        if first_ns < highest_ns:
            common = ((max(first_ns, low_ns), min(last_ns, high_ns)) for low_ns, high_ns in earlier)
            repeated += [(low_ns, high_ns) for low_ns, high_ns in common if low_ns < high_ns]
        earlier.append((first_ns, last_ns))
        highest_ns = max(highest_ns, last_ns)
    return repeated


def _shown(runs: Iterable[Run], now: RunningEpoch, boots: Boots | None) -> Iterator[Span]:
    """Yield the time that each run may have shown, after the part that it had to repeat."""
    offsets: dict[int, int] = {}  # by the start of a boot: its wall clock minus its monotonic clock so far
    for run in runs:
        first_ns, offset_ns = run.first_ns, run.last_ns - run.last_monotonic_ns
        last_ns = now.wall_ns if run.epoch == now.epoch else run.last_ns
        booted_ns = None if boots is None else boots.started_ns(run.epoch)
        if not run.last_monotonic_ns:
            continue  # recorded by an earlier release: its clock may have skipped most of that time
        if booted_ns is None:
            yield max(first_ns, offset_ns), last_ns
        elif first_ns >= (before_ns := offsets.get(booted_ns, booted_ns)):  # or its times were corrected
            step_ns, offsets[booted_ns] = offset_ns - before_ns, offset_ns
            lowest_ns = first_ns
            for low_ns, high_ns in run.set_backs if step_ns < -STEP_NS else ():
                yield max(lowest_ns, low_ns), high_ns
                lowest_ns = min(lowest_ns, low_ns)
            yield first_ns + (step_ns if abs(step_ns) > STEP_NS else 0), last_ns


def with_marks(rows: list[Bucket], repeated: Sequence[Span]) -> list[Bucket]:
    """Mark the spans that contain repeated time. `rows` are in the order of their times."""
    near = [
        (low, high) for low, high in repeated if rows and low < rows[-1].end_ns and rows[0].start_ns < high
    ]
    if not near:
        return rows
    return [
        replace(row, is_out_of_order=True)
        if any(low_ns < row.end_ns and row.start_ns < high_ns for low_ns, high_ns in near)
        else row
        for row in rows
    ]
