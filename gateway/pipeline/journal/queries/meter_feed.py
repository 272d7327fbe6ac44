"""Passes the samples, series and rises that a scan finds to the replays of their meters."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from collections.abc import Set as AbstractSet
from typing import Any, Final

from gateway.core.aggregates.counter_steps import is_steep
from gateway.core.aggregates.meter import Meter, advance_all, may_fall
from gateway.core.changes.past_points import PastPoint, is_redefined_during, series_of
from gateway.core.point import Point
from gateway.core.quality import GOOD
from gateway.core.samples import Gap, Sample
from gateway.disk.record import Position
from gateway.pipeline.journal.buckets import STEP_NS
from gateway.pipeline.journal.columnar.file_format import SlabEntry, SlabRises
from gateway.pipeline.journal.columnar.point_selection import SelectedColumns
from gateway.pipeline.journal.columnar.rises import extremes_after, odd_steps
from gateway.pipeline.journal.columnar.runs import runs_of
from gateway.pipeline.journal.columnar.scan import LostSeries, Series, SeriesItem
from gateway.pipeline.journal.columnar.selection import SelectedSlab
from gateway.pipeline.journal.queries.meter_replay import MeterReplay
from gateway.pipeline.journal.span_grid import HOUR_NS
from gateway.pipeline.journal.span_summary import to_number


class MeterFeed:
    """The replays of some tags. It implements `MeterUse`."""

    def __init__(
        self,
        boundaries_ns: Sequence[int],
        create: Callable[[Point], MeterReplay],
        cuts_ns: Iterable[int] = (),
    ) -> None:
        """`cuts_ns` are further boundaries, which only some replays have."""
        self.replays: Final[
            dict[str, list[MeterReplay]]
        ] = {}  # by tag; the series of the last sample is last
        self.lane = 0  # the number of the lane that is being read
        self._names: AbstractSet[str] = frozenset()
        self._boundaries_ns: Final = boundaries_ns
        self._off_hour_ns: Final = sorted(at_ns for at_ns in (*boundaries_ns, *cuts_ns) if at_ns % HOUR_NS)
        self._create: Final = create
        self._by_point: dict[int, tuple[Point, list[MeterReplay] | None]] = {}  # by id of the point
        self._lanes: Final[dict[str, set[int]]] = {}  # by tag

    def select(self, names: AbstractSet[str]) -> None:
        """Ignore all other tags from now on."""
        self._names, self._by_point = names, {}

    def add(self, item: SeriesItem) -> None:
        """Add an item of a scan."""
        if isinstance(item, list):
            for sample in item:
                if (replay := self._replay(sample.point, sample.time_ns)) is not None:
                    replay.add(sample)
        elif isinstance(item, Series):
            self._add_series(item)
        elif isinstance(item, LostSeries):
            self._interrupt([point.name for _, point in item.columns], item.from_ns)
        elif isinstance(item, Gap):
            self._interrupt([name for name, lanes in self._lanes.items() if self.lane in lanes], item.from_ns)

    def fits(self, entry: SlabEntry) -> bool:
        """Return whether the boundaries within a slab are full hours, or only its outline is left."""
        return entry.values is None or not _has_time_within(self._off_hour_ns, entry)

    def needs_values(self, series: Series) -> bool:
        """Return whether the order of the readings within the hours of an outline can matter."""
        column, point = series.slab.columns[series.number], series.point
        if point.name not in self._names:
            return False
        replays = self.replays.get(point.name)
        if replays and (meter := replays[-1].meter) is not None and _may_return(meter, column.values):
            return True
        if isinstance(point, PastPoint) and point.redefinitions_ns:
            records = series.slab.records
            times, (first, last) = (
                records.received_ns,
                (records.moment(at)[:2] for at in (0, len(records.seqs) - 1)),
            )
            if is_redefined_during(point, first, last) or any(
                times[0] <= at_ns <= times[-1] for at_ns in point.redefinitions_ns
            ):
                return True
        for start, stop in runs_of(column, series.start, series.stop):
            if stop - start < 2 or to_number(column.values[start]) is None:
                continue
            if not may_fall(point):
                if odd_steps(column, start, stop):
                    return True
                continue
            readings = [
                reading
                for at in range(start, stop)
                for reading in (column.values[at], *extremes_after(column, at))
            ]
            if advance_all(Meter(readings[0]), readings, may_fall=True).jumps:
                return True
        return False

    def take_rises(self, slab: SelectedSlab, rises: SlabRises | None) -> SelectedColumns:
        """Use the rises where they suffice, and return the columns that must be read."""
        entry = slab.entry
        if rises is None or _has_time_within(self._boundaries_ns, entry):
            return tuple([column for column in slab.columns if column[1].name in self._names])
        remaining: SelectedColumns = ()
        # The monotonic times of rises are approximate, so they cannot place a change that is close to them.
        since = entry.first[0], entry.low_ns - rises.clock_offset_ns - STEP_NS
        until = entry.last[0], entry.high_ns - rises.clock_offset_ns + STEP_NS
        for number, point in slab.columns:
            if (rise := rises.rises.get(number)) is None:
                if number in rises.others and point.name in self._names:
                    remaining += ((number, point),)
            elif is_steep(rise.first, rise.last) or (  # releases up to 0.5.0 stored steep steps as a rise
                type(point) is PastPoint and is_redefined_during(point, since, until)
            ):
                remaining += ((number, point),) * (point.name in self._names)
            elif (replay := self._replay(point, entry.low_ns + rise.first_ns)) is not None:
                first_ns, offset_ns = entry.low_ns + rise.first_ns, rises.clock_offset_ns
                last = _sample(entry.last, point, entry.low_ns + rise.last_ns, rise.last, offset_ns)
                if last.value is rise.last and replay.rise_to(last, rise.first, first_ns):
                    continue
                first = _sample(entry.first, point, first_ns, rise.first, offset_ns)
                replay.add(first)  # if the column is read after all, adding it twice does no harm
                if replay.last is not first or not replay.rise_to(last, first.value, first_ns):
                    remaining += ((number, point),)
        return remaining

    def _replay(self, point: Point, time_ns: int) -> MeterReplay | None:
        """Return the replay for a point's next sample, or None if its tag is not selected."""
        cached = self._by_point.get(id(point))
        if cached is None:
            replays = self.replays.setdefault(point.name, []) if point.name in self._names else None
            cached = self._by_point[id(point)] = point, replays
            self._lanes.setdefault(point.name, set()).add(self.lane)
        if (replays := cached[1]) is None:
            return None
        if replays and (replays[-1].point is point or series_of(replays[-1].point) == series_of(point)):
            return replays[-1]
        if replays:
            replays[-1].end_series(time_ns)
        earlier = [replay for replay in replays if series_of(replay.point) == series_of(point)]
        replays[:] = [replay for replay in replays if replay not in earlier] + (
            earlier or [self._create(point)]
        )
        return replays[-1]

    def _interrupt(self, names: Iterable[str], at_ns: int) -> None:
        for name in names:
            if name in self._names and (replays := self.replays.get(name)):
                replays[-1].interrupt(at_ns)

    def _add_series(self, series: Series) -> None:
        slab, number, point = series.slab, series.number, series.point
        column = slab.columns[number]
        times = slab.times_ns(column)
        if (replay := self._replay(point, times[series.start])) is None:
            return
        for start, stop in runs_of(column, series.start, series.stop):
            (sample,) = slab.samples(number, point, (start,))
            replay.add(sample)
            if stop - start < 2 or to_number(sample.value) is None:
                continue
            at, odd = start, [*odd_steps(column, start, stop), stop]
            while at + 1 < stop:
                end = bisect_left(times, replay.end_ns, at + 1, odd[bisect_right(odd, at)]) - 1
                is_current, first, first_ns = replay.last is sample, sample.value, sample.time_ns
                while is_current and end > at:
                    (sample,) = slab.samples(number, point, (end,))
                    if replay.rise_to(sample, first, first_ns):
                        break
                    end = (at + end) // 2
                else:
                    end = at + 1
                    (sample,) = slab.samples(number, point, (end,))
                    replay.add(sample, extremes_after(column, at) if at in column.elided else None)
                at = end


def _has_time_within(times_ns: Sequence[int], entry: SlabEntry) -> bool:
    return bisect_right(times_ns, entry.low_ns) != bisect_right(times_ns, entry.high_ns)


def _may_return(meter: Meter, values: Sequence[Any]) -> bool:
    """Return whether one of the values is at least halfway back to the level before a drop."""
    return any(
        abs(number - level.after) * 2 > abs(level.before - level.after)
        for level in meter.levels
        for value in values
        if (number := to_number(value)) is not None
    )


def _sample(position: Position, point: Point, time_ns: int, value: float, clock_offset_ns: int) -> Sample:
    conversion = point.conversion if type(point) is PastPoint else None
    return Sample(
        key=(position[0], position[1], 0),
        point=point,
        time_ns=time_ns,
        is_device_time=False,
        received_ns=time_ns,
        monotonic_ns=time_ns - clock_offset_ns,
        value=value if conversion is None else conversion.of_number(value),
        quality=GOOD,
        time_quality=GOOD,
    )
