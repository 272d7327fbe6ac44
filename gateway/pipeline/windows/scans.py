"""Buffers the scans that feed time-window tags and aggregates them in bulk, column by column.

This keeps the cost per scan low. A value is valid until the next one, but no longer than it counts as fresh.
"""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from operator import is_, itemgetter
from typing import Any, Final, TypeAlias

from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, Times
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Point, Value, ValueType, with_device
from gateway.core.quality import BAD, LEVEL_MASK, NOT_YET_READ, STALE, UNCERTAIN, Quality, of_value, worst
from gateway.pipeline.journal.span_summary import is_outage
from gateway.pipeline.windows.folding import Row, by_marked_values, fold, fold_cells, pack_values
from gateway.pipeline.windows.numeric_scans import NumericScans
from gateway.pipeline.windows.outages import Event, Outages
from gateway.pipeline.windows.packed_tags import Folded, RunningTags
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.running import RunningTag

SCANS_PER_FOLD: Final = 96  # scans aggregated at once; more is faster but needs more memory
SMALL_SCANS_PER_FOLD: Final = 128  # the same for 16-bit values
ROWS_OVERTAKEN_MAX: Final = 32  # each costs a copy when an older event is inserted before it
# newer values are not aggregated yet, because the end of a span may be detected this late
LATE_NS: Final = NS_PER_S
NEVER_READ: Final = BAD | NOT_YET_READ
LONG_AGO_NS: Final = -(1 << 63)
_HELD: Final[frozenset[int]] = frozenset()
_EVENT_TIME: Final = itemgetter(0)


@lru_cache(maxsize=256)
def _intern_columns(columns: frozenset[int]) -> frozenset[int]:
    """Intern a set of columns, so that all devices of a template share one object."""
    return columns


class Source:
    """The buffered values of one layout that time-window tags use as input."""

    def __init__(
        self, layout: Layout, holds_ns: int, *, clock_offset_ns: int, is_of_spans: bool, number: int = 0
    ) -> None:
        """`clock_offset_ns` is the wall clock minus the monotonic clock.

        `number` is the index among all sources. It staggers their aggregation, which limits event loop delays
        and peak memory.
        """
        self.layout: Final = layout
        self._rows: list[Row] = []
        self._numeric_scans: Final = NumericScans(layout)  # scans that are newer than `_rows`
        self._scans_per_fold = SMALL_SCANS_PER_FOLD if self._numeric_scans.are_small else SCANS_PER_FOLD
        # batches since the last bulk aggregation; `aggregate_until` does not reset it
        self._batches_since_fold = number * 7 % self._scans_per_fold
        self._groups: Final[list[tuple[RunningTags, int]]] = []
        self._used: frozenset[int] = frozenset()  # columns that window tags use
        self._needs_begins = False
        # each group's unpacked tags, from which `_columns` was built
        self._unpacked_tags: list[list[RunningTag]] = []
        self._columns: dict[int, list[RunningTag]] = {}
        self.is_of_spans: Final = is_of_spans
        self.needs_backfill = False  # the first values have arrived, so the time before needs a backfill
        self.clock_offset_ns = clock_offset_ns
        self._holds_ns: Final = holds_ns
        self._scanned_ns = LONG_AGO_NS  # time of the last full scan
        self._newest_ns: dict[int, int] = {}  # time of each column's newest event
        self._replaceable_ns: Final[dict[int, int]] = {}  # by column: from when a next event can take effect
        # created once the source is known to possibly have stored events
        self._outages: Outages | None = None
        self._numbers = _intern_columns(
            frozenset([column for column, point in enumerate(layout.points) if point.type is ValueType.FLOAT])
        )  # columns that may be NaN

    def add(self, group: RunningTags, tags: Iterable[WindowTag], number: int) -> None:
        """Register a group whose tags use this source. `number` is this source's index in the group."""
        self._groups.append((group, number))
        source_tags = list(tags)
        self._used = _intern_columns(self._used.union([tag.column for tag in source_tags]))
        self._needs_begins |= any(TAG_FUNCTIONS[tag.function].needs_begins for tag in source_tags)

    @property
    def rows(self) -> list[Row]:
        """All rows that have not been aggregated yet."""
        if self._numeric_scans:
            self._rows += [
                Row(at_ns, at_ns, pack_values(scan), 0, None) for at_ns, scan in self._numeric_scans.drain()
            ]
        return self._rows

    @property
    def columns(self) -> dict[int, list[RunningTag]]:
        """The unpacked tags that use each column."""
        awake = [group.unpacked_tags for group, _ in self._groups]
        if len(awake) != len(self._unpacked_tags) or not all(map(is_, awake, self._unpacked_tags)):
            self._unpacked_tags, self._columns = awake, {}
            for (_, number), tags in zip(self._groups, awake, strict=True):
                for tag in tags:
                    if tag.tag.source == number:
                        self._columns.setdefault(tag.tag.column, []).append(tag)
        return self._columns

    def pack(self) -> None:
        """Pack the tags to save memory, unless the source delivers individual events, each of which needs
        them.
        """
        if not self._newest_ns:
            self._unpacked_tags, self._columns = [], {}
            for group, _ in self._groups:
                group.pack()

    def adopt(self, old: Source) -> None:
        """Carry over the buffered values of `old` after a reload."""
        self._rows, self._scanned_ns, self._newest_ns = list(old.rows), old._scanned_ns, old._newest_ns
        self._outages = old._outages

    def adopt_columns(self, origins: Origins) -> None:
        """After a reload that changed the layout: continue from the sources that had its points."""
        self._rows = _merged_rows(origins, len(self.layout))
        for old, columns in origins.items():
            self._adopt_times(old, columns)

    def _adopt_times(self, old: Source, columns: Mapping[int, int]) -> None:
        if self._holds_ns and not old._newest_ns:
            self._scanned_ns = max(self._scanned_ns, old._scanned_ns)
        else:  # track by column: the first event of a new point is its current value, however old it is
            self._newest_ns |= {column: old._latest_ns(before) for column, before in columns.items()}
        if old._outages is not None:
            self._outages = self._outages or Outages()
            self._outages.adopt(old._outages, columns)

    def used_points(self) -> list[Point]:
        """Return the points that window tags use."""
        points, device = self.layout.declared_points, self.layout.device
        return [with_device(points[column], device) for column in self._used]

    def has_current_value(self, column: int) -> bool:
        """Return whether the rows have the current value of a column. Unused columns miss their events."""
        return column in self._used or bool(self._holds_ns)

    def is_fresh(self, row: Row) -> bool:
        """Return whether the values of a row are still fresh at its start time."""
        return not self._holds_ns or row.from_ns <= row.read_ns + self._holds_ns

    @property
    def _uses_many_columns(self) -> bool:
        """Whether so many columns are used that transposing all of them at once is faster."""
        return 4 * len(self._used) > len(self.layout)

    def add_batch(self, batch: Batch) -> None:
        """Buffer a scan or a batch of events, and aggregate the buffer when it is full."""
        times_ns, now_ns, is_first = self._numeric_scans.times_ns, batch.monotonic_ns, False
        if times_ns:
            now_ns = max(now_ns, times_ns[-1])
        elif self._rows:
            now_ns = max(now_ns, self._rows[-1].from_ns)
        else:
            is_first = True
        if self._outages is None:
            if not self._holds_ns or ((batch.cause or batch.columns is not None) and batch.part is None):
                self._record_outages(batch, now_ns)
        elif batch.quality or self._outages.open:
            self._record_outages(batch, now_ns)
        if batch.columns is None:
            self._scanned_ns = now_ns
            if batch.quality != 0 or not self._numeric_scans.add(now_ns, batch.values):
                self.rows.append(Row(now_ns, now_ns, pack_values(batch.values), batch.quality, None))
        elif batch.part is not None and self._holds_ns and self._outages is None:
            self._add_part(batch, batch.columns, now_ns)
        elif not self._used.isdisjoint(batch.columns):
            self._add_events(batch, now_ns)
        if is_first and (times_ns or self._rows):
            self._record_first_values(times_ns[0] if times_ns else self._rows[0].from_ns, batch)
            self.pack()
        self._batches_since_fold += 1
        if self._batches_since_fold >= self._scans_per_fold and self._has_old(now_ns - LATE_NS):
            self._batches_since_fold = 0
            self._scans_per_fold = SMALL_SCANS_PER_FOLD if self._numeric_scans.are_small else SCANS_PER_FOLD
            self._advance(now_ns - LATE_NS)
            self.pack()

    def _add_part(self, batch: Batch, columns: Sequence[int], now_ns: int) -> None:
        """Add a part of a scan as one row, in which the other values are held."""
        values, qualities = self._copy_of(self.rows[-1] if self.rows else None)
        if self.rows and now_ns > self.rows[-1].read_ns + self._holds_ns:  # this part must not revive them
            qualities = [worst(quality, UNCERTAIN | STALE) for quality in qualities]
        for column, value, quality in zip(columns, batch.values, batch.quality_column(), strict=True):
            values[column], qualities[column] = value, quality
        self._scanned_ns = now_ns
        recorded = _HELD if batch.is_repeated else frozenset(columns)
        self.rows.append(
            Row(now_ns, now_ns, pack_values(values), qualities if any(qualities) else 0, recorded)
        )

    def _copy_of(self, row: Row | None) -> tuple[list[Value], list[Quality]]:
        """Return the values and qualities of a row, or those before the first one."""
        count = len(self.layout)
        if row is None:
            return [None] * count, [NEVER_READ] * count
        return list(row.values), [row.quality] * count if isinstance(row.quality, int) else list(row.quality)

    def values_at(self, at_ns: int) -> list[tuple[Value, Quality]]:
        """Return the values that were in effect at a time that has not been aggregated yet, by column."""
        row = next((row for row in reversed(self.rows) if row.from_ns <= at_ns), None)
        if row is None or 0 < self._holds_ns < at_ns - row.read_ns:
            return [(None, NEVER_READ if row is None else BAD | STALE)] * len(self.layout)
        return [row.cell(column, value)[:2] for column, value in enumerate(row.values)]

    def _record_outages(self, batch: Batch, now_ns: int) -> None:
        """Record the outages that a scan starts or ends, for a source that reports events."""
        if self._outages is None:
            if self._holds_ns and isinstance(batch.quality, int) and is_outage(batch.quality):
                return  # polled devices report their loss in this way too
            self._outages = Outages()
        outages = self._outages
        if batch.columns is not None:
            return
        if self._scanned_ns == LONG_AGO_NS and not self._newest_ns and not batch.quality:
            outages.first_scan_ns = now_ns
        elif batch.quality or outages.open:
            qualities = batch.quality_column()
            for column in self._used:
                outages.record_value(column, now_ns, qualities[column], previous_ns=self._latest_ns(column))

    def _latest_ns(self, column: int) -> int:
        return max(self._scanned_ns, self._newest_ns.get(column, LONG_AGO_NS))

    def add_stored_events(self, batch: Batch) -> None:
        """Add events that do not replace the current value."""
        if batch.source_time_ns is not None:
            for event in sorted(self._events(batch, batch.monotonic_ns), key=_EVENT_TIME):
                self._add_late_event(*event)

    def _add_late_event(self, happened_ns: int, column: int, value: Value, quality: Quality) -> None:
        if self._outages is None or not self._outages.add_stored_event(
            column, Event(happened_ns, value, quality)
        ):
            self._count(column, value, quality, happened_ns, is_late=True)
            return
        for tag in self.columns[column]:
            if tag.first_ns is not None:  # the history has this event too, so query only the time before it
                tag.first_ns = min(tag.first_ns, happened_ns + self.clock_offset_ns)

    def _has_old(self, old_ns: int) -> bool:
        """Return whether at least half of the buffered rows are no newer than `old_ns`."""
        if self._numeric_scans:
            return self._numeric_scans.times_ns[len(self._numeric_scans) // 2] <= old_ns
        return bool(self._rows) and self._rows[len(self._rows) // 2].from_ns <= old_ns

    def _events(self, batch: Batch, now_ns: int) -> list[tuple[int, int, Value, Quality]]:
        """Return (time, column, value, quality) for each used row. A column may occur several times."""
        times = batch.source_time_ns
        events = []
        for row, column in enumerate(range(len(batch.values)) if batch.columns is None else batch.columns):
            if column in self.columns:
                time_ns = times[row] if isinstance(times, tuple) else times
                # A future timestamp means that the device's clock is wrong.
                happened_ns = now_ns if time_ns is None else min(time_ns - self.clock_offset_ns, now_ns)
                quality = batch.quality[row] if isinstance(batch.quality, tuple) else batch.quality
                events.append((happened_ns, column, batch.values[row], quality))
        return events

    def _add_events(self, batch: Batch, now_ns: int) -> None:
        """Add events that the hub made current, each no earlier than the value that it replaced."""
        outages, events = self._outages, []
        for dated_ns, column, value, quality in self._events(batch, now_ns):
            latest_ns = self._latest_ns(column)
            # The replaced value keeps a nanosecond, so that an outage still marks its span.
            self._newest_ns[column] = happened_ns = dated_ns if dated_ns >= latest_ns else latest_ns + 1
            if outages is not None and (quality or outages.open or latest_ns == LONG_AGO_NS):
                if (column in outages.open or latest_ns == LONG_AGO_NS) and not is_outage(quality):
                    outages.backlogs.begin(column, dated_ns, now_ns)
                outages.record_value(column, happened_ns, quality, previous_ns=latest_ns)
            if outages is not None and dated_ns > latest_ns and not batch.is_repeated:
                outages.backlogs.check_lag(column, dated_ns, now_ns)
            events.append((happened_ns, column, value, quality, dated_ns))
        backlogs = None if outages is None else outages.backlogs
        for happened_ns, column, value, quality, dated_ns in sorted(events, key=_EVENT_TIME):
            is_new = all(tag.begins_ns <= happened_ns for tag in self.columns[column])
            if batch.is_repeated:
                is_new = False
            elif not is_new:  # the spans of some tags start after the event
                self._advance(happened_ns)
                self._count(column, value, quality, happened_ns, is_late=False)
            row_ns = self._insert(happened_ns, column, value, quality, is_new=is_new)
            if backlogs is not None and column in backlogs.open:
                backlogs.add(column, self.columns[column], dated_ns=dated_ns, now_ns=now_ns, row_ns=row_ns)

    def _insert(self, from_ns: int, column: int, value: Value, quality: Quality, *, is_new: bool) -> int:
        """Add the row of an event, before the later events of other columns. Return when it takes effect."""
        if rows := self.rows:
            from_ns = max(from_ns, rows[-min(len(rows), ROWS_OVERTAKEN_MAX)].from_ns)
        else:  # clip it to the start of the current spans
            from_ns = max(from_ns, *[tag.begins_ns for tags in self.columns.values() for tag in tags])
        from_ns = max(from_ns, self._replaceable_ns.get(column, from_ns))
        self._replaceable_ns[column] = from_ns + (not is_new)  # it has no other span in which to count
        at = (
            len(rows)
            if not rows or rows[-1].from_ns <= from_ns
            else bisect_right(rows, from_ns, key=_from_ns)
        )
        before = rows[at - 1] if rows else None
        later = [(row.from_ns, row.read_ns, row, row.recorded) for row in rows[at:]]
        del rows[at:]
        own = from_ns, from_ns, before, frozenset([column]) if is_new else _HELD
        for row_ns, read_ns, row, recorded in (own, *later):
            values, qualities = self._copy_of(row)
            values[column], qualities[column] = value, quality
            rows.append(Row(row_ns, read_ns, values, qualities, recorded))
        return from_ns

    def _count(self, column: int, value: Value, quality: Quality, happened_ns: int, *, is_late: bool) -> None:
        """Count an event, without a duration, in the spans in which it occurred."""
        if of_value(quality) & LEVEL_MASK or value != value:
            return
        for tag in self.columns[column]:
            # A step counts where the value takes effect, and an older value has no place in the order.
            is_step = tag.function.carry is not None
            if tag.begins_ns <= happened_ns and not (is_step or (is_late and tag.function.is_ordered)):
                times = Times((0.0,), ((happened_ns + self.clock_offset_ns) / NS_PER_S,))
                state = tag.function.of((value,), times, (value,))
                if state is not None:
                    tag.merge_state(state)
                    tag.is_partial |= is_late and tag.sliding is not None  # it leaves the window too late

    def add_span_results(self, batch: Batch, proven: Mapping[int, Value]) -> None:
        """Add results of whole spans, which start at `source_time_ns`. `proven` is by row."""
        for row, column in enumerate(range(len(batch.values)) if batch.columns is None else batch.columns):
            times = batch.source_time_ns
            time_ns = times[row] if isinstance(times, tuple) else times
            quality = batch.quality[row] if isinstance(batch.quality, tuple) else batch.quality
            for tag in self.columns.get(column, ()):
                if time_ns is None and batch.layout.is_of_spans:  # an override was set or released
                    tag.is_partial, tag.quality = True, quality
                    continue
                tag.add_inner_span(
                    batch.received_ns if time_ns is None else time_ns,
                    batch.values[row],
                    quality,
                    proven.get(row),
                )

    def aggregate_until(self, until_ns: int) -> None:
        """Add everything up to a time to the tags, so that their results can be read."""
        self._advance(until_ns)
        for column, outage in self._outages.pop_finished(until_ns) if self._outages else ():
            outage.fill(self.columns.get(column, ()), self.clock_offset_ns)

    def _advance(self, until_ns: int) -> None:
        """Aggregate the rows up to a time, splitting at the end of each outage and backlog."""
        outages = self._outages
        if outages is not None and outages.unsplit:
            ended = sorted(outages.unsplit)
            outages.unsplit = [end for end in ended if end[0] > until_ns]
            for end_ns, column in ended[: len(ended) - len(outages.unsplit)]:
                self._fold_rows(end_ns)
                for tag in self.columns.get(column, ()):
                    tag.end_outage()
        if outages is not None and outages.backlogs.unmarked:
            for end_ns, column, begins_ns, since_ns in outages.backlogs.pop_until(until_ns):
                self._fold_rows(end_ns)
                for tag in self.columns.get(column, ()):
                    if tag.begins_ns == begins_ns:
                        tag.end_backlog(since_ns)
        self._fold_rows(until_ns)

    def _fold_rows(self, until_ns: int) -> None:
        """Aggregate the rows up to a time in one pass, and free them."""
        if self.is_of_spans or self._fold_numeric_scans(until_ns):
            return
        begin_ns = self._rows[0].from_ns if self._rows else self._numeric_scans.first_ns
        if begin_ns >= until_ns:
            return
        buffered = self._rows + [
            Row(at_ns, at_ns, scan, 0, None) for at_ns, scan in self._numeric_scans.drain()
        ]
        count = bisect_left(buffered, until_ns, key=_from_ns)
        rows, next_row = buffered[:count], buffered[count] if count < len(buffered) else None
        rest = self._rows[count:]
        for row in buffered[max(count, len(self._rows)) :]:
            self._numeric_scans.add(row.from_ns, row.values)
        scans, last = [row.values for row in rows], rows[-1]
        times, is_whole = self._times([row.from_ns for row in rows], [row.read_ns for row in rows], until_ns)
        is_plain = is_whole and not any(row.quality for row in rows)
        is_plain = is_plain and not rows[0].recorded and all(row.recorded is None for row in rows[1:])
        is_carried_over = rows[0].recorded is not None
        is_fresh = not self._holds_ns or until_ns <= last.read_ns + self._holds_ns
        # the carried-over value was replaced immediately
        is_plain = is_plain and not (is_carried_over and not times.seconds[0])
        by_column: Any = list(zip(*scans, strict=True)) if is_plain and self._uses_many_columns else None

        def values_of(column: int) -> Sequence[Any]:
            return by_column[column] if by_column else [scan[column] for scan in scans]

        if is_plain and self._can_fold_packed and not self._has_nan(values_of):
            self._fold_packed(values_of, times, held=is_carried_over)
        else:
            stale = () if is_whole else self._stale_positions(rows, until_ns)
            for column, tags in self.columns.items():
                if is_plain:
                    for tag in tags:
                        tag.quality = 0
                    values = values_of(column)
                    fold(tags, values, times, values[is_carried_over:], may_be_nan=column in self._numbers)
                else:
                    cells = [row.cell(column, scan[column]) for row, scan in zip(rows, scans, strict=True)]
                    for counts, alike in by_marked_values(tags, cells):
                        fold_cells(
                            alike, cells, times, stale=stale, is_fresh=is_fresh,
                            may_be_nan=column in self._numbers, counts_marked=counts,
                        )  # fmt: skip
        if next_row is None or next_row.from_ns > until_ns or next_row.recorded is not None:
            rest.insert(0, Row(until_ns, last.read_ns, pack_values(last.values), last.quality, _HELD))
        self._rows[:] = rest

    def _stale_positions(self, rows: Sequence[Row], until_ns: int) -> set[int]:
        ends = [*(row.from_ns for row in rows[1:]), until_ns]
        return {at for at, end_ns in enumerate(ends) if end_ns > rows[at].read_ns + self._holds_ns}

    def _times(self, begins_ns: list[int], reads_ns: list[int], until_ns: int) -> tuple[Times, bool]:
        """Return how long each scan was valid, and whether each stayed fresh until the next."""
        ends, is_whole = [*begins_ns[1:], until_ns], True
        if self._holds_ns:
            fresh = [min(end, at + self._holds_ns) for at, end in zip(reads_ns, ends, strict=True)]
            is_whole, ends = fresh == ends, fresh
        seconds = [max(0, end - at) / NS_PER_S for at, end in zip(begins_ns, ends, strict=True)]
        begins = [(at + self.clock_offset_ns) / NS_PER_S for at in begins_ns] if self._needs_begins else ()
        return Times(seconds, begins), is_whole

    def _fold_numeric_scans(self, until_ns: int) -> bool:
        """Try the fast path of `_fold_rows`, for good scans and packed tags. Return whether it applied."""
        scans, count = self._numeric_scans, self._numeric_scans.before(until_ns)
        heads = self._rows
        if not count or len(heads) > 1 or not self._can_fold_packed:
            return False
        is_carried_over = bool(heads)
        if is_carried_over and (heads[0].quality or heads[0].recorded != _HELD):
            return False
        begins_ns = reads_ns = scans.times_ns[:count].tolist()
        if is_carried_over:
            begins_ns, reads_ns = [heads[0].from_ns, *begins_ns], [heads[0].read_ns, *reads_ns]
        times, is_whole = self._times(begins_ns, reads_ns, until_ns)
        first = heads[0].values if is_carried_over else ()
        if not is_whole or (is_carried_over and not times.seconds[0]) or scans.has_nan(self._used):
            return False
        if is_carried_over and any(first[column] != first[column] for column in self._numbers & self._used):
            return False

        def values_of(column: int) -> Sequence[Any]:
            values = scans.column(column, count)
            return [first[column], *values] if is_carried_over else values

        self._fold_packed(values_of, times, held=is_carried_over)
        last, last_ns = scans.scan(count - 1), reads_ns[-1]
        scans.drop(count)
        is_replaced = scans and scans.times_ns[0] == until_ns
        heads[:] = [] if is_replaced else [Row(until_ns, last_ns, pack_values(last), 0, _HELD)]
        return True

    @property
    def _can_fold_packed(self) -> bool:
        """Whether all groups can aggregate new values without unpacking their tags."""
        return all(group.can_fold_packed for group, _ in self._groups)

    def _fold_packed(self, values_of: Callable[[int], Sequence[Any]], times: Times, *, held: bool) -> None:
        folded: dict[int, Folded] = {}
        for group, _ in self._groups:
            group.fold_packed(folded, values_of, times, held=held)

    def _has_nan(self, values_of: Callable[[int], Sequence[Any]]) -> bool:
        return any(math.isnan(sum(values_of(column))) for column in self._used & self._numbers)

    def _record_first_values(self, now_ns: int, batch: Batch) -> None:
        """Record the first values, before which the tags have no data."""
        self.needs_backfill = True
        times = batch.source_time_ns if isinstance(batch.source_time_ns, tuple) else (batch.source_time_ns,)
        time_ns = min([batch.received_ns, *(time for time in times if time is not None)])
        for tags in self.columns.values():
            for tag in tags:
                tag.record_first_value(now_ns, time_ns)
                # The first value may begin a backlog, whose steps belong to earlier spans.
                if now_ns <= tag.begins_ns < batch.monotonic_ns and tag.function.carry is not None:
                    tag.mark_gap()


def _from_ns(row: Row) -> int:
    return row.from_ns


Origins: TypeAlias = Mapping[Source, Mapping[int, int]]
"""The previous sources of a layout, each with a mapping from new columns to its own."""


def _merged_rows(origins: Origins, count: int) -> list[Row]:
    """Return the rows of previous sources for a layout of `count` columns. Other columns are not yet read."""
    values: list[Value] = [None] * count
    qualities: list[Quality] = [BAD | NOT_YET_READ] * count
    previous = [(row, source) for source in origins for row in source.rows]
    read_ns = min([row.read_ns for row, _ in previous], default=0)
    rows = []
    for row, source in sorted(previous, key=lambda pair: pair[0].from_ns):
        old_values, recorded = row.values, set()
        for column, old in origins[source].items() if source.is_fresh(row) else ():
            values[column], qualities[column], is_new = row.cell(old, old_values[old])
            if is_new:
                recorded.add(column)
        read_ns = max(read_ns, row.read_ns)
        rows.append(Row(row.from_ns, read_ns, list(values), list(qualities), frozenset(recorded)))
    return rows
