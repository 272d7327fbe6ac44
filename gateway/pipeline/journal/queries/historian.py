"""Runs history queries on the journal's segments, page by page and in bounded steps."""

from __future__ import annotations

import contextlib
import heapq
from collections import OrderedDict
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.core.aggregates.time_spans import BOOLEAN_FUNCTIONS
from gateway.core.changes.past_points import PastNames
from gateway.core.consumption import MeterPeriods
from gateway.core.errors import StorageError
from gateway.core.formatting import rfc3339
from gateway.core.history import (
    LIMIT_MAX,
    Bucket,
    HistoryError,
    HistoryPage,
    HistoryQuery,
    Pages,
    RunningEpoch,
    consumption_query,
)
from gateway.core.point import Point, ValueType
from gateway.core.samples import Gap, Key, Sample
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Damage
from gateway.disk.segment import Segment
from gateway.pipeline.journal.boots import Boot
from gateway.pipeline.journal.buckets import Spans
from gateway.pipeline.journal.distinct import DuplicateFilter
from gateway.pipeline.journal.history import is_trimmed
from gateway.pipeline.journal.lane_index import DECODED_MAX
from gateway.pipeline.journal.parts import (
    IndexedSegments,
    downtime_gaps,
    merged_runs,
    parts_with_values,
    recorded_since,
)
from gateway.pipeline.journal.queries.aggregation import Item, LaneAggregation, read_parts
from gateway.pipeline.journal.queries.calculated_meters import checked_against, inputs_since, unread
from gateway.pipeline.journal.queries.consumption import ConsumptionPass, by_tag, with_consumption
from gateway.pipeline.journal.queries.expired_values import (
    expired_until_ns,
    hourly_spans,
    with_values,
    without_expired_range,
)
from gateway.pipeline.journal.queries.lane_scan import HistoryLane, LaneScan, SegmentGoneError
from gateway.pipeline.journal.queries.query_cache import PageKey, QueryCaches
from gateway.pipeline.journal.queries.recorded_names import recorded_names
from gateway.pipeline.journal.queries.repeated_time import repeated_times, with_marks
from gateway.pipeline.journal.queries.series_tracks import AggregatePass, SeriesTracks
from gateway.pipeline.journal.queries.value_ends import value_end_ns
from gateway.pipeline.journal.segment_index import Run, SegmentIndex

# read limit for a page of raw values; the page ends early when it is reached
PAGE_BYTES_MAX: Final = 32 << 20
PAGES_AHEAD: Final = 12  # pages of aggregates that are computed in one pass
ATTEMPTS_MAX: Final = 5  # attempts per page if segments are deleted or rewritten during the read
LAST_ROW: Final = 1 << 31  # greater than any row number of a record
KEY_MIN: Final[Key] = (0, 0, -2)  # sorts before every key


class Historian:
    """Runs history queries on one worker thread, while other threads write to the journal."""

    def __init__(
        self,
        lanes: Sequence[HistoryLane],
        *,
        filesystem: FileSystem,
        report: Callable[[str, Damage], None],
        refresh: Callable[[], None] = lambda: None,
    ) -> None:
        """Initialise the historian.

        `report(lane, damage)` is called on the reading thread for corrupt data. `refresh` is called if a
        segment has disappeared, for lanes that do not update their list of segments themselves.
        """
        self._lanes = lanes
        self._filesystem = filesystem
        self._report = report
        self._refresh = refresh
        self._names: PastNames | None = None
        self._query_caches = QueryCaches()
        self._corrected_indexes: OrderedDict[
            tuple[str, int], tuple[SegmentIndex, tuple[Boot, ...], SegmentIndex]
        ] = OrderedDict()

    def use_names(self, names: PastNames) -> None:
        """Show the values of later pages with these names and units, instead of the recorded ones."""
        self._names, self._query_caches = names, QueryCaches(names)

    def query(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        """Return a generator that computes one page. Its steps raise `HistoryError` and `StorageError`."""
        if query.to_ns <= query.from_ns:
            raise HistoryError("the end of the time range must be after its start")
        if not 0 < query.limit <= LIMIT_MAX:
            raise HistoryError(f"limit: found {query.limit}, expected 1 to {LIMIT_MAX}")
        return self._run_with_retries(query, now)

    def _run_with_retries(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        work = self._values if query.every_ns is None else self._buckets
        if query.boundaries_ns:
            work = self._consumption
        try:
            for _ in range(ATTEMPTS_MAX):
                with contextlib.suppress(SegmentGoneError):
                    page = yield from work(query, now)
                    if not page.after:
                        self._query_caches.discard(query.wanted)
                    return page
                self._refresh()
        except OSError as error:
            raise StorageError(f"{error.filename or 'history'}: cannot read: {error.strerror}") from error
        raise HistoryError(
            "the journal is changing faster than it can be read: retry, or request a shorter time range"
        )

    def _scan(self, lane: HistoryLane, query: HistoryQuery) -> LaneScan:
        return LaneScan(
            lane,
            filesystem=self._filesystem,
            selection=self._query_caches.for_query(query).selection,
            report=self._report,
            recorded_from_ns=query.recorded_from_ns,
        )

    # Raw values

    def _values(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        after = _key(query.after)
        low, high = query.from_ns, query.to_ns
        segments_by_lane = yield from self._indexed_segments()
        scans = [self._scan(lane, query) for lane in self._lanes]
        sources: list[Iterator[Item | None]] = [iter(downtime_gaps(merged_runs(segments_by_lane.values())))]
        for lane, scan in zip(self._lanes, scans, strict=True):
            recent = recorded_since(with_values(segments_by_lane[lane.name]), query.recorded_from_ns)
            parts = parts_with_values(recent, low, high, after[:2])
            sources.append(read_parts(scan, parts, min(high, now.wall_ns)))
        rows: list[Sample | Gap] = []
        distinct = DuplicateFilter()
        reached = after
        merged = _Merged(sources, [None, *scans])
        with contextlib.closing(merged.items()) as items:
            for item in items:
                if item is None:
                    yield
                    reached = max(reached, merged.lower_bound())
                    if sum(scan.bytes_read for scan in scans) >= PAGE_BYTES_MAX and reached > after:
                        return HistoryPage(rows=rows, after=_token(reached))
                    continue
                for row in distinct.filter(item):
                    if row.key > after and _is_in_range(row, low, high):
                        if len(rows) == query.limit:
                            return HistoryPage(rows=rows, after=_token(rows[-1].key))
                        rows.append(row)
        expired_ns = expired_until_ns(segments_by_lane.values(), query, now.wall_ns)
        return HistoryPage(rows=rows, after="", values_from_ns=expired_ns)

    # Consumption

    def _consumption(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        series = yield from self._meters(query, now, query.meters, query.boundaries_ns)
        return HistoryPage(rows=(), after="", consumption=by_tag(series, query))

    def _meters(
        self, query: HistoryQuery, now: RunningEpoch, names: Iterable[str], boundaries_ns: Sequence[int]
    ) -> Generator[None, None, list[MeterPeriods]]:
        series = yield from self._replayed(query, now, names, boundaries_ns)
        if self._names is None:
            return series
        sums = {*names} & {*query.billing.sums} if query.billing else set()
        series += [unread(name, boundaries_ns) for name in sums - {meter.point.name for meter in series}]
        inputs = [inputs_since(self._names, meter.point.name, boundaries_ns[0]) for meter in series]
        needed = {
            name for dated in inputs for _, item in dated for name in (*dict(item.counters), *item.factors)
        }
        if not needed:
            return series
        # The inputs are split wherever a calculated meter is.
        calculated = [meter for meter, dated in zip(series, inputs, strict=True) if dated]
        parts = [part for meter in calculated for period in meter.periods for part in period.parts]
        boundaries_ns = sorted({*boundaries_ns, *(part.start_ns for part in parts)})
        of_inputs = msgspec.structs.replace(
            consumption_query(needed, boundaries_ns), entries=query.entries, billing=query.billing
        )
        results = by_tag((yield from self._replayed(of_inputs, now, needed, boundaries_ns)), of_inputs)
        self._query_caches.discard(of_inputs.wanted)
        return [
            checked_against(meter, dated, results, is_sum=meter.point.name in sums) if dated else meter
            for meter, dated in zip(series, inputs, strict=True)
        ]

    def _replayed(
        self, query: HistoryQuery, now: RunningEpoch, names: Iterable[str], boundaries_ns: Sequence[int]
    ) -> Generator[None, None, list[MeterPeriods]]:
        segments_by_lane = yield from self._indexed_segments()
        lanes = [(partial(self._scan, lane, query), segments_by_lane[lane.name]) for lane in self._lanes]
        runs = _runs_until(now, segments_by_lane)
        selected = set(names)
        entries = {name: of_tag for name, of_tag in query.entries.items() if of_tag and name in selected}
        work = ConsumptionPass(lanes, runs, boundaries_ns, now.wall_ns, entries, query.billing)
        return (yield from work.run(selected))

    # Aggregates

    def _buckets(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        """Return a page of aggregates. Only windows, which give `own_ns`, get the states of `delta`."""
        others = tuple([function for function in query.functions if function.name != "delta"])
        if query.own_ns or others == query.functions:
            return (yield from self._tracked_buckets(query, now))
        page = yield from self._tracked_buckets(msgspec.structs.replace(query, functions=others), now)
        rows = [row for row in page.rows if isinstance(row, Bucket)]
        if rows:
            boundaries_ns = sorted({*(row.start_ns for row in rows), rows[-1].end_ns})
            series = yield from self._meters(query, now, {row.point.name for row in rows}, boundaries_ns)
            rows = with_consumption(rows, series, query)
        widened = page.widened and msgspec.structs.replace(page.widened, functions=query.functions)
        return HistoryPage(rows=rows, after=page.after, widened=widened)

    def _tracked_buckets(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        every_ns = query.every_ns
        if every_ns is None or every_ns <= 0:
            raise HistoryError("every: expected a duration above 0")
        segments_by_lane = yield from self._indexed_segments()
        expired_ns = (
            expired_until_ns(segments_by_lane.values(), query, now.wall_ns) if query.may_widen_spans else None
        )
        if expired_ns is None:
            if query.functions or not query.may_widen_spans:
                segments_by_lane = {
                    name: without_expired_range(segments, query)
                    for name, segments in segments_by_lane.items()
                }
            return (yield from self._aggregate(query, now, every_ns, segments_by_lane))
        if query.functions:
            raise HistoryError(
                f"with: found {query.functions[0]}, which needs the recorded values, but before "
                f"{rfc3339(expired_ns)} only hourly aggregates are kept: start later, or request only delta"
            )
        spans = hourly_spans(Spans(query.from_ns, query.to_ns, every_ns, query.calendar), expired_ns)
        widened = msgspec.structs.replace(
            query, from_ns=spans.from_ns, to_ns=spans.to_ns, every_ns=spans.every_ns, calendar=spans.calendar
        )
        page = yield from self._aggregate(widened, now, spans.every_ns, segments_by_lane)
        if widened == query or widened.calendar is not None:  # the next page must repeat a calendar's range
            return page
        return HistoryPage(rows=page.rows, after=page.after, widened=widened)

    def _aggregate(
        self,
        query: HistoryQuery,
        now: RunningEpoch,
        every_ns: int,
        segments_by_lane: dict[str, IndexedSegments],
    ) -> Pages:
        spans = Spans(query.from_ns, query.to_ns, every_ns, query.calendar)
        from_ns = _time(query.after) if query.after else query.from_ns
        if query.after and not (
            spans.from_ns < from_ns < spans.to_ns and spans.bounds(spans.index(from_ns))[0] == from_ns
        ):
            raise HistoryError(f"after: found {query.after!r}, expected the value from the previous response")
        first, cache = spans.index(from_ns), self._query_caches.for_query(query)
        key = PageKey(query.after, spans, query.functions, query.limit)
        computed = cache.take_pass(key, now.wall_ns) or (
            yield from self._compute_pass(query, now, spans, first, segments_by_lane)
        )
        stop = min(first + computed.page_spans, computed.spans.stop)
        end_ns = spans.bounds(stop - 1)[1]
        after = "" if stop == spans.count else str(end_ns)
        if stop in computed.spans:
            cache.cache_pass(msgspec.structs.replace(key, after=after), now.wall_ns, computed)
        rows = with_marks(computed.rows(range(first, stop), end_ns), computed.repeated)
        return HistoryPage(rows=rows, after=after)

    def _compute_pass(
        self,
        query: HistoryQuery,
        now: RunningEpoch,
        all_spans: Spans,
        first: int,
        segments_by_lane: dict[str, IndexedSegments],
    ) -> Generator[None, None, AggregatePass]:
        """Compute the pass that contains the span with the index `first`."""
        findings = self._query_caches.for_query(query)
        runs = _runs_until(now, segments_by_lane)
        scans = {lane.name: self._scan(lane, query) for lane in self._lanes}
        names = yield from recorded_names(
            findings, scans, segments_by_lane, runs, (query.from_ns, query.to_ns)
        )
        self._check(names)
        page_spans = max(1, query.limit // max(1, len(names)))
        indexes = _pass_around(first, page_spans, all_spans.count)
        from_ns, to_ns = all_spans.bounds(indexes[0])[0], all_spans.bounds(indexes[-1])[1]
        spans = msgspec.structs.replace(all_spans, from_ns=from_ns, to_ns=to_ns)
        if indexes.start:  # do not search for the initial values of tags that only earlier runs had
            names = yield from recorded_names(findings, scans, segments_by_lane, runs, (from_ns, query.to_ns))
        tracks = SeriesTracks()
        for lane in self._lanes:
            yield from LaneAggregation(
                lane.name,
                scan=scans[lane.name],
                segments=segments_by_lane[lane.name],
                spans=spans,
                upto_ns=query.to_ns,
                runs=runs,
                cache=findings,
                names=frozenset(names),
                functions=tuple([function.name for function in query.functions]),
                own_ns=query.own_ns,
                continues=query.continues or not query.own_ns,
                counted_until=query.counted_until,
            ).feed(tracks)
        _check_types(query, [track.point for group in tracks.by_tag() for track in group])
        for track in tracks.active.values():
            if track.held is not None:
                track.hold_until(value_end_ns(track.held, runs))
        if query.own_ns:
            return AggregatePass(tracks.current_with_data(), indexes, page_spans, None)
        boots = self._lanes[0].boots if self._lanes else None
        repeated = repeated_times(merged_runs(segments_by_lane.values()).values(), now, boots)
        return AggregatePass(tracks.by_tag(), indexes, page_spans, spans, repeated)

    @staticmethod
    def _check(names: set[str]) -> None:
        if len(names) > LIMIT_MAX:
            raise HistoryError(
                f"{len(names)} tags match, but at most {LIMIT_MAX} can be aggregated in one query"
            )

    def _corrected_index(
        self, lane: HistoryLane, segment: Segment, segment_index: SegmentIndex
    ) -> SegmentIndex:
        """Return a segment's index with times corrected by the known boots.

        Cached, since every query needs it.
        """
        if lane.boots is None:
            return segment_index
        key, boots = (lane.name, segment.index), lane.boots.known
        cached = self._corrected_indexes.get(key)
        if cached is not None and cached[0] is segment_index and cached[1] is boots:
            return cached[2]
        dated = segment_index.with_corrected_times(lane.boots.started_ns)
        if dated is segment_index:
            self._corrected_indexes.pop(key, None)
            return segment_index
        self._corrected_indexes[key] = segment_index, boots, dated
        if len(self._corrected_indexes) > DECODED_MAX:
            self._corrected_indexes.popitem(last=False)
        return dated

    # Segment indexes

    def _indexed_segments(self) -> Generator[None, None, dict[str, IndexedSegments]]:
        """Return all segments with their indexes, by lane.

        A segment from an older version is read once to index it.
        """
        segments_by_lane: dict[str, IndexedSegments] = {}
        for lane in self._lanes:
            lane_segments: IndexedSegments = []
            for segment in lane.log.segments():
                segment_index = lane.places.for_segment(segment)
                if segment_index is None and segment.committed:
                    try:
                        segment_index = lane.places.read(self._filesystem, segment)
                    except FileNotFoundError:
                        raise SegmentGoneError(segment.name) from None
                    yield
                if segment_index is not None and not segment_index.runs and is_trimmed(segment):
                    lane_segments.clear()  # an older value would stay in effect across the removed ones
                elif segment_index is not None:
                    lane_segments.append((segment, self._corrected_index(lane, segment, segment_index)))
            segments_by_lane[lane.name] = lane_segments
            yield
        return segments_by_lane


def _runs_until(now: RunningEpoch, segments_by_lane: dict[str, IndexedSegments]) -> dict[int, Run]:
    runs = merged_runs(segments_by_lane.values())
    if now.epoch in runs:  # the current run lasts until now, even without new records
        runs[now.epoch] = Run(now.epoch, runs[now.epoch].first_ns, now.wall_ns)
    return runs


def _check_types(query: HistoryQuery, points: Sequence[Point]) -> None:
    """Reject a function of boolean values if none of the points is boolean."""
    if query.own_ns or query.after:
        return
    name = next((function.name for function in query.functions if function.name in BOOLEAN_FUNCTIONS), None)
    if name is not None and points and all(point.type is not ValueType.BOOL for point in points):
        description = f"{name} of {points[0].name}, which is {points[0].type.value}"
        raise HistoryError(f"with: found {description}, expected a boolean tag")


def _pass_around(span: int, page_spans: int, count: int) -> range:
    """Return the spans that are computed together with `span`, out of `count`.

    A client that requests a second page will want the rest. The boundaries do not depend on which pages were
    requested before, so a page is the same whether or not it was cached.
    """
    size = page_spans if span < page_spans else page_spans * PAGES_AHEAD
    start = span - (span - page_spans) % size
    return range(start, min(start + size, count))


class _Merged:
    """Merges the items of all sources in recording order, and yields None when a source pauses."""

    def __init__(self, sources: Sequence[Iterator[Item | None]], scans: Sequence[LaneScan | None]) -> None:
        self._sources = sources
        self._scans = scans
        self._heads: list[tuple[Key, int, Item]] = []
        self._open = set(range(len(sources)))  # sources that are not exhausted and have no item in the heap

    def items(self) -> Generator[Item | None, None, None]:
        while self._open or self._heads:
            for number in sorted(self._open):  # round-robin, so that all sources make progress
                yield from self._advance(number)
            if self._heads and not self._open:
                _, number, item = heapq.heappop(self._heads)
                self._open.add(number)
                yield item

    def lower_bound(self) -> Key:
        """Return a key that is lower than that of every remaining item."""
        reads = [scan.position for number in self._open if (scan := self._scans[number]) is not None]
        keys = [(*position, LAST_ROW) for position in reads]
        keys += [(epoch, seq, row - 1) for (epoch, seq, row), _number, _item in self._heads]
        return min(keys, default=KEY_MIN)

    def _advance(self, number: int) -> Generator[None, None, None]:
        """Read a source until it pauses, produces an item or ends."""
        for item in self._sources[number]:
            if item is None:
                yield
                return
            if item:
                key = item.key if isinstance(item, Gap) else item[0].key
                heapq.heappush(self._heads, (key, number, item))
                break
        self._open.discard(number)


def _is_in_range(row: Sample | Gap, from_ns: int, to_ns: int) -> bool:
    return row.touches(from_ns, to_ns) if isinstance(row, Gap) else from_ns <= row.time_ns < to_ns


def _token(key: Key) -> str:
    return "-".join(str(number) for number in (key[0], key[1], key[2] + 2))


def _key(token: str) -> Key:
    parts = token.split("-")
    if not token:
        return KEY_MIN
    if len(parts) != 3 or not all(part.isascii() and part.isdigit() and len(part) < 20 for part in parts):
        raise HistoryError(f"after: found {token[:80]!r}, expected the value from the previous response")
    epoch, seq, row = map(int, parts)
    return (epoch, seq, row - 2)


def _time(token: str) -> int:
    if not (token.isascii() and token.isdigit() and len(token) < 20):
        raise HistoryError(f"after: found {token[:80]!r}, expected the value from the previous response")
    return int(token)
