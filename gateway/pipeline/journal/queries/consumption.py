"""The consumption of meters in consecutive periods, from values and hourly aggregates alike.

A pass reads the parts of the range once. It reads earlier parts until it has each meter's state at the start,
and later ones while an outage or a dropout at the end is undecided.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from itertools import chain, groupby, pairwise, takewhile
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.aggregates.counter_steps import is_marker
from gateway.core.aggregates.meter import Meter
from gateway.core.changes.past_points import is_superseded, series_of
from gateway.core.clock import NS_PER_S
from gateway.core.consumption import Billing, Consumption, Doubt, MeterPeriods
from gateway.core.history import Bucket, HistoryQuery
from gateway.core.meter_entries import DatedEntry
from gateway.core.point import Point, ValueType
from gateway.core.samples import Sample
from gateway.pipeline.journal.parts import IndexedSegments, SegmentPart, parts_before, parts_spanning
from gateway.pipeline.journal.queries.boundaries import BoundaryRule
from gateway.pipeline.journal.queries.entered_replay import EnteredReplay, cuts_ns, needed_ns
from gateway.pipeline.journal.queries.lane_scan import LaneScan
from gateway.pipeline.journal.queries.meter_feed import MeterFeed
from gateway.pipeline.journal.queries.meter_replay import MeterReplay
from gateway.pipeline.journal.segment_index import Run
from gateway.pipeline.journal.span_grid import HOUR_NS

LOOK_BACK_NS: Final = 60 * NS_PER_S  # of the first search for earlier readings
LOOK_BACK_GROWTH: Final = 8
ZERO_LOOK_BACK_NS: Final = 180 * 24 * HOUR_NS  # a meter that has shown 0 for longer counts as unused...
_PROBE_NS: Final = 60 * 24 * HOUR_NS  # ...if it also does in one earlier part for each such time
_ITEMS_PER_STEP: Final = 200

_Steps: TypeAlias = Generator[None, None, None]


class _LanePart(NamedTuple):
    lane: int
    part: SegmentPart


class ConsumptionPass:
    """One query for consumption. Its generators yield where other queries may run."""

    def __init__(
        self,
        lanes: Sequence[tuple[Callable[[], LaneScan], IndexedSegments]],
        runs: Mapping[int, Run],
        boundaries_ns: Sequence[int],
        now_ns: int,
        entries: Mapping[str, Sequence[DatedEntry]],
        billing: Billing | None = None,
    ) -> None:
        """Each lane is given as a function that starts a scan, and its segments."""
        self._lanes: Final = lanes
        self._runs: Final = runs
        self._entries: Final = entries
        self._billing: Final = billing
        self._has_days: Final = boundaries_ns[1] - boundaries_ns[0] > HOUR_NS
        needed = [needed_ns(item, boundaries_ns[0], boundaries_ns[-1]) for item in entries.values()]
        from_ns = min([start_ns for start_ns, _ in needed], default=now_ns)
        to_ns = min(now_ns, max([end_ns for _, end_ns in needed], default=boundaries_ns[-1]))
        self._count: Final = len(boundaries_ns) - 1  # of the requested periods
        boundaries_ns = [*boundaries_ns, to_ns] if to_ns > boundaries_ns[-1] else boundaries_ns
        self._skipped: Final = int(from_ns < min(boundaries_ns[0], now_ns))  # a period that only entries need
        boundaries_ns = [from_ns, *boundaries_ns] if self._skipped else boundaries_ns
        self._requested_ns: Final = boundaries_ns
        elapsed = bisect_left(boundaries_ns, now_ns)
        self._boundaries_ns: Final = [*boundaries_ns[:elapsed], now_ns][: len(boundaries_ns)]
        from_ns, to_ns = self._boundaries_ns[0], self._boundaries_ns[-1]
        self._parts: Final = [
            [_whole_if_columnar(part) for part in parts_spanning(segments, from_ns, to_ns, runs)]
            for _, segments in lanes
        ]
        self._late: Final[dict[tuple[str, tuple[str, str]], list[Sample]]] = {}  # by tag and series

    def run(self, names: Iterable[str]) -> Generator[None, None, list[MeterPeriods]]:
        """Return the periods of each series of the tags that has a sample."""
        if len(self._boundaries_ns) < 2:
            return []
        feed, selected = self._new_feed(), set(names)
        yield from self._look_back(feed, dict.fromkeys(selected, 0))
        yield from self._read_range(feed, selected)
        reaches = {name: replays[0].reach for name, replays in feed.replays.items() if replays}
        too_fast = {name for name in reaches if feed.replays[name][0].has_too_fast_step}
        for name, replays in feed.replays.items():
            self._late.update(
                ((name, series_of(replay.point)), replay.late) for replay in replays if replay.late
            )
        has_late = {name for name, _ in self._late}
        # Repeat the meters with late readings, or a step that earlier readings may explain.
        second = self._new_feed()
        reaches = {
            name: reach
            for name, reach in reaches.items()
            if name in has_late or not _has_moved(feed.replays[name][0], feed.replays[name][0].origin, reach)
        }
        yield from self._look_back(second, reaches)
        repeated = has_late | {
            name
            for name, replays in second.replays.items()
            if name in too_fast or any(replay.meter and replay.meter.levels for replay in replays)
        }
        yield from self._read_range(second, repeated)
        results = feed.replays | {name: second.replays.get(name, []) for name in repeated}
        results |= yield from self._with_known_pace(results)
        for name in self._entries.keys() - {name for name, replays in results.items() if replays}:
            device, _, tag = name.partition("/")  # a meter that has only been read by hand
            results[name] = [self._new_replay(Point(device=device, tag=tag, type=ValueType.FLOAT))]
        return [self._periods(replay) for replays in results.values() for replay in replays]

    def _with_known_pace(
        self, results: Mapping[str, list[MeterReplay]]
    ) -> Generator[None, None, dict[str, list[MeterReplay]]]:
        """Repeat the meters that have risen after a drop, if earlier readings show the pace before it."""
        amounts = {name: replays[0].amounts for name, replays in results.items() if replays}
        lacking = {name: item for name, item in amounts.items() if item and item.lacks_from_ns is not None}
        if not lacking:
            return {}
        feed, from_ns = self._new_feed(), min(item.lacks_from_ns or 0 for item in lacking.values())
        length_ns = max(self._boundaries_ns[0] - from_ns, LOOK_BACK_NS)
        yield from self._look_back(feed, dict.fromkeys(lacking, 0), length_ns)
        repeated = {
            name
            for name, replays in feed.replays.items()
            if replays and (item := replays[0].amounts) and item.first.time_ns < lacking[name].first.time_ns
        }
        yield from self._read_range(feed, repeated)
        return {name: feed.replays[name] for name in repeated}

    def _periods(self, replay: MeterReplay) -> MeterPeriods:
        periods = replay.finish()
        count, requested_ns = len(periods), self._requested_ns
        periods[-1] = msgspec.structs.replace(periods[-1], end_ns=requested_ns[count])
        periods += [Consumption(*ends) for ends in pairwise(requested_ns[count:])]
        return MeterPeriods(replay.point, periods[self._skipped : self._skipped + self._count])

    def _new_feed(self) -> MeterFeed:
        cuts = cuts_ns(chain.from_iterable(self._entries.values()), self._boundaries_ns)
        return MeterFeed(self._boundaries_ns, self._new_replay, cuts)

    def _new_replay(self, point: Point) -> MeterReplay:
        late = self._late.get((point.name, series_of(point)), ())
        entries, rule = self._entries.get(point.name, ()), None
        if self._billing is not None:
            rule = BoundaryRule(self._billing.intervals_ns.get(point.name, 0), may_move=self._has_days)
        if (entries or rule) and not is_superseded(point):
            return EnteredReplay(point, self._boundaries_ns, self._runs, late, entries, rule)
        return MeterReplay(point, self._boundaries_ns, self._runs, late)

    def _look_back(
        self, feed: MeterFeed, reaches: Mapping[str, float], length_ns: int = LOOK_BACK_NS
    ) -> _Steps:
        """Replay ever more earlier parts, until each meter has a reading and has moved by its reach."""
        open_names, count = set(reaches), 0
        while open_names:
            since_ns = self._boundaries_ns[0] - length_ns
            parts, is_all = self._parts_since(since_ns)
            if len(parts) > count:
                count = len(parts)
                for name in open_names:
                    feed.replays.pop(name, None)
                yield from self._read(feed, open_names, _joined(parts))
            if is_all:
                return
            settled = {
                name
                for name in open_names
                if _is_settled(feed.replays.get(name), reaches[name], since_ns, length_ns)
            }
            unused = {name for name in settled if _is_unused(feed.replays[name][-1].meter)}
            open_names -= settled - (yield from self._once_used(unused, since_ns))
            length_ns *= LOOK_BACK_GROWTH

    def _once_used(self, names: set[str], until_ns: int) -> Generator[None, None, set[str]]:
        """Return the meters that show more than 0 in a few parts before a time."""
        if not names:
            return names
        feed, parts = self._new_feed(), dict[tuple[int, int], _LanePart]()
        for lane in range(len(self._lanes)):
            for part, high_ns in self._parts_before(lane):
                if high_ns < until_ns:
                    parts[lane, high_ns // _PROBE_NS] = _LanePart(lane, part)
        yield from self._read(feed, names, list(parts.values()))
        return {
            name for name, replays in feed.replays.items() if not all(_is_unused(r.meter) for r in replays)
        }

    def _parts_since(self, since_ns: int) -> tuple[list[_LanePart], bool]:
        """Return the parts from a time up to the range, and whether there are no earlier ones."""
        parts, is_all = [], True
        for lane in range(len(self._lanes)):
            for part, high_ns in self._parts_before(lane):
                if high_ns < since_ns:
                    is_all = False
                    break
                parts.append(_LanePart(lane, part))
        return parts[::-1], is_all

    def _parts_before(self, lane: int) -> Iterator[tuple[SegmentPart, int]]:
        """Like `parts_before`, but a columnar segment is one part."""
        previous = None
        for part, high_ns in parts_before(self._lanes[lane][1], self._parts[lane], self._boundaries_ns[0]):
            if part.places.columnar is None or part.segment is not previous:
                yield _whole_if_columnar(part), high_ns
            previous = part.segment

    def _parts_after(self, lane: int) -> Iterator[_LanePart]:
        segments, parts = self._lanes[lane][1], self._parts[lane]
        last = parts[-1] if parts else next((part for part, _ in self._parts_before(lane)), None)
        later = takewhile(lambda indexed: last is None or indexed[0] is not last.segment, reversed(segments))
        whole = [SegmentPart(segment, index, 0, len(index.chunks)) for segment, index in later][::-1]
        rest = (
            []
            if last is None
            else [SegmentPart(last.segment, last.places, last.last, len(last.places.chunks))]
        )
        return (_LanePart(lane, part) for part in rest + whole if part.first < part.last)

    def _read_range(self, feed: MeterFeed, names: AbstractSet[str]) -> _Steps:
        if not names:
            return
        for name in names:
            for replay in feed.replays.get(name, ()):
                replay.start_range()
        lanes = range(len(self._lanes))
        yield from self._read(
            feed, names, [_LanePart(lane, part) for lane in lanes for part in self._parts[lane]]
        )
        for part in sorted((part for lane in lanes for part in self._parts_after(lane)), key=_position):
            names = {name for name in names if _needs_later_readings(feed.replays.get(name))}
            if not names:
                return
            yield from self._read(feed, names, [part])

    def _read(self, feed: MeterFeed, names: AbstractSet[str], parts: Sequence[_LanePart]) -> _Steps:
        feed.select(names)
        scans = [start_scan() for start_scan, _ in self._lanes]
        for feed.lane, part in sorted(parts, key=_position):
            for count, item in enumerate(scans[feed.lane].read_meters(part, feed), 1):
                feed.add(item)
                if not count % _ITEMS_PER_STEP:
                    yield
            yield
        for feed.lane, scan in enumerate(scans):
            feed.add(scan.end(self._boundaries_ns[-1]))


def _position(part: _LanePart) -> tuple[int, int]:
    return part.part.chunk.after


def _whole_if_columnar(part: SegmentPart) -> SegmentPart:
    if part.places.columnar is None:
        return part
    return SegmentPart(part.segment, part.places, 0, len(part.places.chunks))


def _joined(parts: Iterable[_LanePart]) -> list[_LanePart]:
    """Join the consecutive parts of each segment."""
    groups = (list(group) for _, group in groupby(parts, lambda item: (item.lane, item.part.segment.name)))
    return [
        _LanePart(group[0].lane, msgspec.structs.replace(group[0].part, last=group[-1].part.last))
        for group in groups
    ]


def _needs_later_readings(replays: Sequence[MeterReplay] | None) -> bool:
    return bool(replays and replays[-1].needs_later_readings)


def _has_moved(replay: MeterReplay, reading: float, reach: float) -> bool:
    """Return whether a meter has moved so far before a reading that no earlier drop can still be undone."""
    return not reach or replay.amounts is None or abs(reading - replay.amounts.first.value) >= reach


def _is_unused(meter: Meter | None) -> bool:
    """Return whether a meter has shown no true reading, unless that is 0."""
    if meter is None:
        return True
    origin = meter.levels[0].before if meter.levels else meter.last  # to which the meter may return
    return (origin == 0 or is_marker(origin)) and not meter.offset


def _is_settled(replays: Sequence[MeterReplay] | None, reach: float, since_ns: int, length_ns: int) -> bool:
    """Return whether readings before `since_ns` cannot change a meter's results."""
    if not replays or (meter := replays[-1].meter) is None or (last := replays[-1].last) is None:
        return False
    if last.time_ns < since_ns:  # another lane may have a later one
        return False
    if _is_unused(meter) and length_ns < ZERO_LOOK_BACK_NS:
        return False
    if meter.jumps:
        return True
    return _has_moved(replays[-1], meter.last, reach)


def by_tag(series: Sequence[MeterPeriods], query: HistoryQuery) -> dict[str, list[Consumption]]:
    """Return the periods of each of a query's meters, in its current unit."""
    unknown = [Consumption(*period) for period in pairwise(query.boundaries_ns)]
    results = dict.fromkeys(query.meters, unknown)
    results |= {meter.point.name: meter.periods for meter in series if not is_superseded(meter.point)}
    for meter in series:
        if is_superseded(meter.point):
            results[meter.point.name] = [
                period
                if other.amount is None or period.doubt is None
                else msgspec.structs.replace(period, doubt=Doubt.OTHER_UNIT)
                for period, other in zip(results[meter.point.name], meter.periods, strict=True)
            ]
    return results


def with_consumption(
    rows: Sequence[Bucket], meters: Iterable[MeterPeriods], query: HistoryQuery
) -> list[Bucket]:
    """Return aggregates with the result of `delta`, which they have been calculated without."""
    periods = {
        (meter.point.name, series_of(meter.point), period.start_ns): period
        for meter in meters
        for period in meter.periods
    }
    shifted = _shifted_times(rows, query)
    completed = []
    for row in rows:
        period = periods.get((row.point.name, series_of(row.point), row.start_ns))
        if period is None:
            period = Consumption(row.start_ns, row.end_ns)
        elif period.doubt is None and (row.start_ns in shifted or row.end_ns in shifted):
            period = msgspec.structs.replace(period, doubt=Doubt.HOURS)
        others = iter(row.states)
        states = tuple([None if function.name == "delta" else next(others) for function in query.functions])
        completed.append(msgspec.structs.replace(row, states=states, consumption=period))
    return completed


def _shifted_times(rows: Sequence[Bucket], query: HistoryQuery) -> set[int]:
    """Return the boundaries that were moved from those of the local calendar to full hours."""
    if (calendar := query.calendar) is None:
        return set()
    times_ns = {row.start_ns for row in rows} | {rows[-1].end_ns}
    return {
        at_ns
        for at_ns in times_ns - {query.from_ns, query.to_ns}
        if calendar.every.bounds_ns(at_ns, calendar.zone)[0] != at_ns
    }
