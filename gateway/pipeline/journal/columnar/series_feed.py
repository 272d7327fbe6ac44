"""Adds a series of samples to a `Track`, with the same result as adding them one by one."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from itertools import pairwise

from gateway.core.changes.past_points import removals_of
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import Track
from gateway.pipeline.journal.columnar.runs import runs_of
from gateway.pipeline.journal.columnar.scan import Series
from gateway.pipeline.journal.distinct import DuplicateFilter
from gateway.pipeline.journal.span_summary import Run


def feed_series(series: Series, distinct: DuplicateFilter, track_for: Callable[[Sample], Track]) -> None:
    """Add the first sample of each run to the track that `track_for` returns, and then the rest in bulk."""
    slab, number, point = series.slab, series.number, series.point
    column = slab.columns[number]
    times = slab.times_ns(column, series.start, series.stop)
    for start, stop in _runs(series):
        for index in range(start, stop):
            (sample,) = slab.samples(number, point, (index,))
            track = track_for(sample)
            if distinct.is_new(sample):
                track.add_sample(sample)
            if index + 1 == stop:
                break
            if not _is_current(track.held, sample):  # a late event
                if index not in column.elided:
                    continue
                if (
                    track.held
                    and times[index + 1 - series.start] < track.held.time_ns
                    and not sample.is_stored
                ):
                    track.add_late(sample, column.elided[index])
                    continue
                track.hold_until(sample.time_ns)  # the aggregates cannot be split, so take them as they are
                track.start(sample)
            if track.restarts.holds_from_ns(sample) > sample.time_ns:
                if index in column.elided:  # the aggregates cannot be split, so they get no duration
                    track.add_late(sample, column.elided[index])
                    track.hold_until(sample.time_ns)
                continue
            (last,) = slab.samples(number, point, (stop - 1,))
            distinct.is_new(last)
            if stop - index == len(column.values):
                track.add_run(Run(times, column.values, column.elided), last)
            else:
                run_times = times[index - series.start : stop - series.start]
                elided = {at - index: part for at, part in column.elided.items() if index <= at < stop}
                track.add_run(Run(run_times, column.values[index:stop], elided), last)
            break


def _runs(series: Series) -> Iterable[tuple[int, int]]:
    """Return the runs of a series. One also ends where the tag was removed, except within an aggregate."""
    column = series.slab.columns[series.number]
    runs = runs_of(column, series.start, series.stop)
    if not (removals_ns := removals_of(series.point)):
        return runs
    received = series.slab.records.received_ns
    times = [received[record] for record in column.records[series.start : series.stop]]
    cuts = {series.start + bisect_right(times, at_ns) for at_ns in removals_ns}
    starts = {start for start, _ in runs} | {cut for cut in cuts if cut - 1 not in column.elided}
    return pairwise(sorted({*starts, series.stop}))


def _is_current(held: Sample | None, sample: Sample) -> bool:
    """Return whether the track's current sample is this one, or the one that it duplicates."""
    return held is sample or (
        held is not None
        and (held.key[0], held.monotonic_ns, held.time_ns)
        == (sample.key[0], sample.monotonic_ns, sample.time_ns)
        and (held.value, held.quality) == (sample.value, sample.quality)
    )
