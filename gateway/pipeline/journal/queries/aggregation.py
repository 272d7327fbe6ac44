"""Feeds aggregates from one lane: the values in effect at the start of the query, and
those recorded later.
"""

from __future__ import annotations

import itertools
import math
from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator, Mapping
from functools import partial
from types import MappingProxyType
from typing import Final, TypeAlias

from gateway.core.aggregates.time_functions import FUNCTIONS
from gateway.core.changes.past_points import removals_of, series_of
from gateway.core.history import Moment
from gateway.core.point import Point
from gateway.core.samples import Gap, GapReason, Sample
from gateway.disk.record import Position
from gateway.pipeline.journal.buckets import LONG_AGO_NS, STEP_NS, Spans, Track, is_late
from gateway.pipeline.journal.columnar.scan import HourlyUse, LostSeries, Series, SeriesItem
from gateway.pipeline.journal.columnar.series_feed import feed_series
from gateway.pipeline.journal.distinct import DuplicateFilter
from gateway.pipeline.journal.parts import (
    IndexedSegments,
    SegmentPart,
    first_epoch,
    parts_before,
    parts_spanning,
)
from gateway.pipeline.journal.queries.carried_values import last_values
from gateway.pipeline.journal.queries.ended_values import ended_values, lowest_times
from gateway.pipeline.journal.queries.lane_scan import LaneScan
from gateway.pipeline.journal.queries.query_cache import LastValues, QueryCache
from gateway.pipeline.journal.queries.series_tracks import SeriesTracks
from gateway.pipeline.journal.queries.value_ends import read_ns, removal_ns, value_end_ns
from gateway.pipeline.journal.restarts import downtimes_of, predates_restart
from gateway.pipeline.journal.segment_index import Run
from gateway.pipeline.journal.span_summary import is_outage

LOOK_BACK_BYTES_MAX: Final = 64 << 20  # limit of the search for initial values; beyond it they are unknown

Item: TypeAlias = list[Sample] | Gap


class LaneAggregation:
    """One pass over one lane, for one page of an aggregate query.

    Initial values are found by searching backwards. Points that were never recorded would make every page
    read all earlier data, so each pass caches the values in effect at the start of the next page.
    """

    def __init__(
        self,
        lane: str,
        *,
        scan: LaneScan,
        segments: IndexedSegments,
        spans: Spans,
        upto_ns: int,
        runs: Mapping[int, Run],
        cache: QueryCache,
        names: frozenset[str],
        functions: tuple[str, ...] = (),
        own_ns: Mapping[str, tuple[int, int]] = MappingProxyType({}),
        continues: bool = True,
        counted_until: Moment | None = None,
    ) -> None:
        """Initialise the pass.

        `upto_ns` is the end of the last page and `names` are all requested points. See `HistoryQuery` for the
        other arguments.
        """
        self._lane = lane
        self._scan = scan
        self._segments = segments
        self._spans = spans
        self._runs = runs
        self._downtimes = downtimes_of(runs)
        self._cache = cache
        self._names = names
        self._functions = functions
        self._own_ns = own_ns
        self._continues = continues
        self._counted_until = counted_until
        self._parts = parts_spanning(segments, spans.from_ns, spans.to_ns, runs)
        self._ahead = parts_spanning(segments, spans.to_ns, upto_ns, runs) if spans.to_ns < upto_ns else []
        # for each chunk: the position before it, and its lowest time
        self._lows: tuple[list[Position], list[int]] | None = None
        # current value of each point, while tracked for the next page
        self._last: dict[str, Sample] | None = None
        self._carried: dict[str, list[Sample]] = {}  # earlier samples that counters continue from, by point
        self._ended: dict[str, tuple[Sample, int]] = {}  # values that ended before the spans, and when

    def feed(self, series: SeriesTracks) -> Generator[None, None, None]:
        """Feed the lane's samples within the spans to the tracks."""
        runs, tracks = self._runs, series.active
        lane_tracks: dict[str, Track] = {}
        epoch = self._first_epoch()
        initial = [] if epoch is None else (yield from self._initial_values(epoch))
        yield from () if epoch is None else self._find_ended(initial, epoch)
        yield from self._find_carried(tracks)
        for sample in initial:
            track = tracks.setdefault(sample.point.name, self._new_track(sample.point))
            if series_of(track.point) != series_of(sample.point):
                track = self._switch(series, sample)
            lane_tracks[sample.point.name] = track
            if track.held is not None and track.held.key[0] < sample.key[0]:
                track.hold_until(value_end_ns(track.held, runs))
            track.start(sample)
            track.since_ns = LONG_AGO_NS
        if epoch is not None:
            self._start_tracking(initial)
        distinct, track_for = DuplicateFilter(), partial(self._track_for, series, lane_tracks)
        for item in self._read(tracks):
            if item is None:
                yield
            elif isinstance(item, Series):
                self._last = None  # the next page finds its initial values quickly in columnar segments
                feed_series(item, distinct, track_for)
            elif isinstance(item, LostSeries):
                self._last = None
                lost = (lane_tracks.get(point.name) for _, point in item.columns)
                self._end_values(filter(None, lost), item.from_ns)
            else:
                if self._last is not None:
                    self._track_last_values(item, epoch or 0)
                if isinstance(item, Gap):
                    self._end_values(lane_tracks.values(), item.from_ns)
                    continue
                for sample in item:
                    if distinct.is_new(sample):
                        track_for(sample).add_sample(sample)
        if self._last is not None and self._parts:
            self._cache_last_values(self._parts[-1], epoch or 0)
        yield from self._look_ahead(lane_tracks)

    def _first_epoch(self) -> int | None:
        """Return the first run whose values can hold in the spans, or can make an event in the parts late.

        If its clock was set back, a run has values beyond its end.
        """
        epochs = [first_epoch(self._runs, self._spans.from_ns), *(p.chunk.after[0] for p in self._parts[:1])]
        return min((epoch for epoch in epochs if epoch is not None), default=None)

    def _read(self, tracks: Mapping[str, Track]) -> Iterator[SeriesItem]:
        if self._functions:  # they need every sample
            yield from read_parts(self._scan, self._parts, self._spans.to_ns)
            return
        hourly = None if self._own_ns else HourlyUse(self._spans, tracks, self._downtimes)
        for part in self._parts:
            yield from self._scan.read_series(part, hourly)
        yield self._scan.end(self._spans.to_ns)

    def _track_for(self, series: SeriesTracks, lane_tracks: dict[str, Track], sample: Sample) -> Track:
        """Return the track to add a sample to, after ending its value from an earlier run."""
        name, tracks = sample.point.name, series.active
        track = tracks.get(name)
        if track is None:
            track = tracks[name] = self._new_track(sample.point)
            track.since_ns = self._low_ns(sample.key[:2])
        elif name not in lane_tracks:
            track.since_ns = min(track.since_ns, self._low_ns(sample.key[:2]))
        if sample.point is not track.point:
            if series_of(sample.point) != series_of(track.point):
                track = self._switch(series, sample)
            track.point = sample.point
        lane_tracks[name] = track
        if (held := track.held) is not None:
            if held.key[0] != sample.key[0]:
                track.hold_until(value_end_ns(held, self._runs))
            elif removals_of(held.point) and (end_ns := removal_ns(held, read_ns(sample))) is not None:
                track.hold_until(end_ns)
        return track

    def _switch(self, series: SeriesTracks, sample: Sample) -> Track:
        """End a tag's current value where its type or unit changes, and return the track that continues."""
        self._end_values([series.active[sample.point.name]], sample.time_ns)
        return series.switch(sample.point, self._new_track)

    def _end_values(self, tracks: Iterable[Track], at_ns: int) -> None:
        """End the current values where damage starts, or with their run if that ended earlier."""
        for track in tracks:
            if track.held is not None:
                track.hold_until(min(at_ns, value_end_ns(track.held, self._runs)))

    def _look_ahead(self, tracks: Mapping[str, Track]) -> Generator[None, None, None]:
        """Read the chunk after the spans if a pause precedes it: the clock may have skipped that time."""
        to_ns = self._spans.to_ns
        highest_ns = LONG_AGO_NS
        for segment, segment_index in self._segments:
            if (high_ns := segment_index.bounds()[1]) < to_ns:
                highest_ns = max(highest_ns, high_ns)
                continue
            for at, chunk in enumerate(segment_index.chunks):
                if highest_ns >= to_ns:
                    return
                if chunk.low_ns >= to_ns and highest_ns + STEP_NS < chunk.low_ns:
                    yield from self._peek(SegmentPart(segment, segment_index, at, at + 1), dict(tracks))
                    return
                highest_ns = max(highest_ns, chunk.high_ns)

    def _peek(self, part: SegmentPart, waiting: dict[str, Track]) -> Generator[None, None, None]:
        """Show each track the first sample of its point in a part."""
        for item in self._scan.read(part):
            for sample in item if isinstance(item, list) else ():
                track = waiting.pop(sample.point.name, None)
                if track is not None and track.held is not None and track.held.key < sample.key:
                    track.look_ahead(sample)
            yield

    def _find_carried(self, tracks: dict[str, Track]) -> Generator[None, None, None]:
        """Find the values that `delta` and `starts` continue from, if one of them is requested."""
        if self._continues and any(FUNCTIONS[name].carry for name in self._functions):
            from_ns = self._spans.from_ns
            parts = (part for part, _ in parts_before(self._segments, self._parts, from_ns))
            self._carried = yield from last_values(self._scan, parts, self._names, from_ns)
        if self._own_ns:  # a window continues from them even if nothing was recorded since
            tracks.update(
                {
                    name: self._new_track(samples[-1].point)
                    for name, samples in self._carried.items()
                    if name not in tracks
                }
            )

    def _find_ended(self, initial: list[Sample], first: int) -> Generator[None, None, None]:
        """Find the values that ended before the spans, if a run from `first` on may have older events."""
        from_ns = self._spans.from_ns
        later = (at for at, gap in self._downtimes.items() if at >= first and gap.to_ns >= from_ns)
        if (epoch := next(later, None)) is None:
            return
        times = [sample.time_ns for sample in initial if sample.key[0] >= epoch]
        oldest_ns = min([from_ns, *times, *lowest_times(self._parts, epoch)])
        if oldest_ns < from_ns:
            held = {s.point.name for s in initial if s.key[0] < epoch and not is_outage(s.quality)}
            parts = parts_before(self._segments, self._parts, from_ns)
            self._ended = yield from ended_values(
                self._scan, parts, self._names - held, runs=self._runs, before_epoch=epoch, since_ns=oldest_ns
            )

    def _new_track(self, point: Point) -> Track:
        spans, own_ns = self._spans, self._own_ns.get(point.device)
        if own_ns is not None:
            from_ns, to_ns = max(spans.from_ns, own_ns[0]), min(spans.to_ns, own_ns[1])
            spans = Spans(from_ns, to_ns, spans.every_ns)
        track = Track(
            spans, point, self._functions, continues=self._continues, counted_until=self._counted_until,
            downtimes=self._downtimes,
        )  # fmt: skip
        if point.name in self._ended:
            track.restarts.end(*self._ended[point.name])
        for sample in self._carried.get(point.name, ()):
            if series_of(sample.point) == series_of(point):
                track.add_prior_sample(sample)
        return track

    def _low_ns(self, position: Position) -> int:
        """Return the lowest time in a record's chunk and all later chunks.

        A query that ends earlier reads none of them.
        """
        if self._lows is None:
            chunks = [chunk for part in self._parts for chunk in part.places.chunks[part.first : part.last]]
            lows = list(itertools.accumulate((chunk.low_ns for chunk in reversed(chunks)), min))
            self._lows = [chunk.after for chunk in chunks], lows[::-1]
        afters, lowest = self._lows
        return lowest[max(0, bisect_left(afters, position) - 1)]

    # Caching the initial values of the next page

    def _start_tracking(self, initial: Iterable[Sample]) -> None:
        """Start tracking values for the next page, unless it starts in the same chunk as this pass."""
        if self._parts and (not self._ahead or _part_order(self._ahead[0]) > _part_order(self._parts[0])):
            self._last = {sample.point.name: sample for sample in initial}

    def _track_last_values(self, item: Item, epoch: int) -> None:
        if isinstance(item, Gap):  # the lost data may be newer, so the next page must search itself
            if item.why is GapReason.DAMAGED:
                self._last = None
            return
        if self._last is None or not item:
            return
        if self._ahead and item[0].key[:2] > self._ahead[0].chunk.after:
            first = next(parts_before(self._segments, self._ahead, self._spans.to_ns), None)
            if first is not None:
                self._cache_last_values(first[0], epoch)
            self._last = None
        else:
            _update_last_values(self._last, item)

    def _cache_last_values(self, part: SegmentPart, epoch: int) -> None:
        if self._last is not None:
            self._cache.cache_last_values(
                self._lane, part, self._last_values_entry(epoch, self._last.values())
            )

    def _last_values_entry(self, epoch: int, samples: Iterable[Sample]) -> LastValues:
        return LastValues(epoch, self._names, self._scan.boots, tuple(samples))

    def _initial_values(self, epoch: int) -> Generator[None, None, list[Sample]]:
        """Return each point's last sample, preceded by those of the earlier runs that it predates."""
        initial = yield from self._look_back(epoch, self._names)
        later = [sample for sample in initial if sample.key[0] > epoch]
        while later := [sample for sample in later if predates_restart(sample, self._downtimes)]:
            before = max(sample.key[0] for sample in later)
            names = frozenset([sample.point.name for sample in later if sample.key[0] == before])
            found = yield from self._look_back(epoch, names, before)
            older = [sample for sample in found if sample.point.name in names]
            initial = older + initial
            later = [sample for sample in later + older if epoch < sample.key[0] < before]
        return [sample for sample in initial if removal_ns(sample, self._spans.from_ns) is None]

    def _look_back(
        self, epoch: int, names: frozenset[str], before: float = math.inf
    ) -> Generator[None, None, list[Sample]]:
        """Return the last sample of each point before the first part, from the epochs [epoch, before)."""
        scan, from_ns, is_cached = self._scan, self._spans.from_ns, before == math.inf
        latest: dict[str, Sample] = {}
        resolved: set[str] = set()  # points with a gateway timestamp, for which no earlier record matters
        nearest: SegmentPart | None = None
        limit = scan.bytes_read + LOOK_BACK_BYTES_MAX
        for part, high_ns in parts_before(self._segments, self._parts, from_ns):
            if part.chunk.after[0] >= before:
                continue
            nearest = nearest or part
            if names <= {name for name in latest if name in resolved or latest[name].time_ns >= high_ns}:
                break
            cached = self._cache.last_values(self._lane, part, self._last_values_entry(epoch, ()))
            if is_cached and cached is not None:
                _add_older(latest, resolved, cached)
                break
            last: dict[str, Sample] = {}
            gateway_timed: set[str] = set()
            is_whole = True
            for item in scan.read(part, without=resolved):
                if item is None:
                    yield
                elif isinstance(item, Gap):
                    last.clear()  # the lost data may be newer
                    is_whole = False
                else:
                    gateway_timed |= _update_last_values(
                        last, (sample for sample in item if epoch <= sample.key[0] < before)
                    )
            if scan.end(from_ns) is not None:
                last.clear()
                is_whole = False
            _add_older(latest, resolved, last.values())
            resolved |= gateway_timed
            if not is_whole or part.chunk.after[0] < epoch or scan.bytes_read >= limit:
                break
        if is_cached and nearest is not None:
            self._cache.cache_last_values(
                self._lane, nearest, self._last_values_entry(epoch, latest.values())
            )
        return list(latest.values())


def read_parts(scan: LaneScan, parts: list[SegmentPart], end_ns: int) -> Iterator[Item | None]:
    """Yield the requested samples and gaps of the parts, and None where other queries may run."""
    for part in parts:
        yield from scan.read(part)
    if (gap := scan.end(end_ns)) is not None:
        yield gap


def _part_order(part: SegmentPart) -> tuple[int, int]:
    return part.segment.index, part.first


def _add_older(latest: dict[str, Sample], resolved: set[str], older: Iterable[Sample]) -> None:
    """Merge older samples into the result. One replaces an existing sample only if that was a late event."""
    for sample in older:
        name = sample.point.name
        current = latest.get(name)
        if current is None or (name not in resolved and _is_late(sample, current)):
            latest[name] = sample


def _update_last_values(last: dict[str, Sample], samples: Iterable[Sample]) -> set[str]:
    """Update `last` with the samples, and return the names of the points that had a gateway timestamp."""
    gateway_timed: set[str] = set()
    for sample in samples:
        name = sample.point.name
        current = last.get(name)
        if current is None or not _is_late(current, sample):
            last[name] = sample
        if not sample.is_device_time:
            gateway_timed.add(name)
    return gateway_timed


def _is_late(current: Sample, sample: Sample) -> bool:
    return current.key[0] == sample.key[0] and is_late(current, sample)
