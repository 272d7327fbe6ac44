"""Converts the objects that one outstation reports into values of its tags."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final
from zlib import crc32

import msgspec

from drivers.dnp3.point_address import FAMILIES, FAMILY_OF, Family, PointAddress
from drivers.dnp3.polling.frozen_totals import FreezeTime, FrozenTotals, Total
from drivers.dnp3.polling.reading import read_values
from drivers.dnp3.polling.silent_points import SilentPoints
from drivers.dnp3.timestamps import UNSYNCHRONISED_TIME, UTC, Zone
from drivers.dnp3.wire.objects import Objects
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, columns_of
from gateway.core.point import Layout, Value, ValueType
from gateway.core.quality import Quality
from gateway.core.values.limit import Limit
from gateway.kit.event_batcher import EventBatcher, each, select_rows
from gateway.kit.unmapped_points import UnmappedPoints

_NO_NUMBERS: Final = frozenset({"bi", "dbi", "bo", "boc", "ctr", "fctr"})

_COMMANDED: Final = ("boc", "aoc")
_FROZEN: Final = ("fctr", "fai")
_NOT_TEXT: Final = q.BAD | q.INVALID


class QualityMark(msgspec.Struct, frozen=True):
    """A quality limit for some points, by point type. Bad points lose their value; others keep it."""

    places: Mapping[str, Collection[int]]
    quality: Quality


class Intake:
    """Converts one outstation's objects.

    Pass them to `add`, then read the values in order from `batches`.
    """

    def __init__(
        self,
        *,
        layout: Layout,
        places: Mapping[str, Mapping[int, int]],
        limits: Mapping[int, Limit] | None = None,
        deadbands: Sequence[float] = (),
        own_types: Mapping[int, ValueType] | None = None,
        freezes: bool = False,
        zone: Zone = UTC,
    ) -> None:
        """`places` maps each point type to its indexes and their layout columns.

        `deadbands`, by column, limit the reports of cyclically polled values.
        `own_types`, by column, override the default value type of analog points and strings.
        `freezes` is true if the gateway freezes the counters periodically.
        """
        lasting = [column for key in _COMMANDED for column in places.get(key, {}).values()]
        frozen = [column for key in _FROZEN for column in places.get(key, {}).values()]
        self.gathered: Final = EventBatcher(
            layout, limits=limits, deadbands=deadbands, lasting=lasting, occurrences=frozen
        )
        self.unmapped: Final = UnmappedPoints(layout.device)
        self.places: Final = {family.key: dict(places.get(family.key, {})) for family in FAMILIES.values()}
        self.outputs: Final = {  # by tag
            layout.points[column].tag: PointAddress(family, index)
            for family in FAMILIES.values()
            if family.command
            for index, column in self.places[family.key].items()
        }
        counted = [column for key in ("bi", "dbi", "ctr") for column in self.places[key].values()]
        self.silent: Final = SilentPoints(counted, self.gathered)
        self.totals: Final = FrozenTotals()
        self._doubtful: Final[set[int]] = set()  # columns whose pending total may be of an earlier period
        self._freezes: Final = freezes
        self._zone: Final = zone
        self._own_types: Final = dict(own_types or {})

    def add(
        self,
        objects: Objects,
        *,
        cause: BatchCause,
        has_time: bool,
        received_ns: int,
        monotonic_ns: int,
        dated_from_ns: int = 0,
    ) -> None:
        """Add the values of one object header.

        Unmapped points are recorded, and non-value objects are ignored.

        `cause` applies to static values only. `has_time` is true if the outstation's clock is currently
        valid. `dated_from_ns` is when it became valid; earlier timestamps are unreliable.
        """
        family = FAMILY_OF.get(objects.group)
        if family is None or not objects.columns or not objects.fields:
            return
        cause = BatchCause.EVENT if objects.group == family.events else cause
        self.gathered.begin(cause, received_ns=received_ns, monotonic_ns=monotonic_ns)
        columns = [*map(self.places[family.key].get, objects.indexes)]
        read = read_values(family, objects)
        values = self._convert_values(family, read.values, columns)
        flagged = read.flagged and self._convert_values(family, read.flagged, columns)
        count = len(columns)
        quality, native = each(read.quality, count), each(read.native, count)
        if family.key not in _NO_NUMBERS and family.value_type is not ValueType.FLOAT:
            pairs_of_text = zip(values, quality, strict=True)
            quality = [_NOT_TEXT if text is None and not old & q.BAD else old for text, old in pairs_of_text]
        times, guessed = self._zone.read_column(objects.times_ms() or (), received_ns)
        times = times or [None] * count
        if None in columns:
            pairs = zip(objects.indexes, columns, strict=True)
            self.unmapped.record([index for index, column in pairs if column is None], family.key)
        doubts = _time_qualities(objects, times, has_time=has_time, dated_from_ns=dated_from_ns)
        if guessed:
            doubts = [UNSYNCHRONISED_TIME if row in guessed else doubt for row, doubt in enumerate(doubts)]
        rows: list[int] | None = None
        if family.key == "fctr":
            rows, repeated = [], defaultdict[FreezeTime, list[int]](list)
            if self._freezes:
                kept = self._new_totals(columns, values, quality, cause)
            else:
                kept = self._rows_to_keep(columns, values, quality, cause, flagged=flagged)
            for row in kept:
                column, time = columns[row], FreezeTime(received_ns, times[row], doubts[row])
                assert column is not None
                earlier = self._earlier_time(column, (values[row], quality[row]), time, cause)
                (rows if earlier is None else repeated[earlier]).append(row)
            for time, group in repeated.items():
                with self.gathered.repeating(
                    time.received_ns, received_ns=received_ns, monotonic_ns=monotonic_ns
                ):
                    self.gathered.add(
                        select_rows(columns, group),  # type: ignore[arg-type]  # None was filtered out
                        values=select_rows(values, group),
                        quality=select_rows(quality, group),
                        native=select_rows(native, group),
                        times=[time.source_ns] * len(group),
                        doubts=[time.time_quality] * len(group),
                    )
        elif None in columns or cause is BatchCause.CYCLIC:
            rows = self._rows_to_keep(columns, values, quality, cause, flagged=flagged)
        if rows is not None:
            columns, values, quality = (
                select_rows(columns, rows),
                select_rows(values, rows),
                select_rows(quality, rows),
            )
            native, times = select_rows(native, rows), select_rows(times, rows)
            flagged, doubts = flagged and select_rows(flagged, rows), select_rows(doubts, rows)
        if self.silent.watched and family.value_type is not ValueType.FLOAT:
            self.silent.record(columns, values, cause)  # type: ignore[arg-type]  # None was filtered out
        if family.command and cause is BatchCause.INTERROGATION:  # it is read repeatedly after a command
            self.gathered.report_only_changes(columns)  # type: ignore[arg-type]  # as above
        self.gathered.add(
            columns,  # type: ignore[arg-type]  # None was filtered out
            values=values,
            quality=quality,
            native=native,
            times=times,
            flagged=flagged,
            doubts=doubts,
        )

    def batches(self, *, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Return the batches of everything that was added, with possible repeats marked."""
        batches = self.gathered.batches(received_ns=received_ns, monotonic_ns=monotonic_ns)
        for batch in batches if self._doubtful else ():
            if batch.cause is not BatchCause.EVENT:
                batch.is_redelivered = not self._doubtful.isdisjoint(columns_of(batch))
                pairs = zip(columns_of(batch), batch.quality_column(), strict=True)
                batch.quality = tuple(
                    [q.as_possible_repeat(old) if at in self._doubtful else old for at, old in pairs]
                )
        self._doubtful.clear()
        return batches

    def mark(self, mark: QualityMark, *, received_ns: int, monotonic_ns: int) -> None:
        """Lower the quality of points whose values were missing or unreadable."""
        columns = [
            column
            for key, indexes in mark.places.items()
            for index, column in self.places[key].items()
            if index in indexes
        ]
        self.gathered.begin(BatchCause.INTEGRITY, received_ns=received_ns, monotonic_ns=monotonic_ns)
        self.gathered.mark(columns, mark.quality)

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Return a batch that marks all points as lost, because the outstation is unreachable."""
        return self.gathered.lost(received_ns=received_ns, monotonic_ns=monotonic_ns)

    def _rows_to_keep(
        self,
        columns: Sequence[int | None],
        values: Sequence[Value],
        quality: Sequence[Quality],
        cause: BatchCause,
        *,
        flagged: Sequence[Value],
    ) -> list[int]:
        """Return the rows to pass on: those of mapped points, and for cyclic polls only those
        that changed.
        """
        if cause is BatchCause.CYCLIC:
            return self.gathered.changed_rows(columns, values, quality, flagged)
        return [row for row, column in enumerate(columns) if column is not None]

    def _earlier_time(
        self, column: int, total: Total, time: FreezeTime, cause: BatchCause
    ) -> FreezeTime | None:
        """Return the time of a total that a poll repeats. Record any other total, and return None."""
        is_freeze = cause is BatchCause.EVENT or (self._freezes and cause is BatchCause.INTERROGATION)
        is_undated = not is_freeze and time.source_ns is None
        if is_undated and (earlier := self.totals.time_of(column, total)):
            return earlier
        key = f"total {crc32(self.gathered.layout.points[column].name.encode())}"
        if self.totals.is_last(key, total[0]) and is_undated:
            self._doubtful.add(column)
        elif self._freezes or (is_freeze and total[0] is not None):
            self.totals.record_report(column, total, time)
        else:  # the outstation may freeze without events, so an equal total can be that of a new period
            self.totals.forget(column)
        return None

    def _new_totals(
        self,
        columns: Sequence[int | None],
        values: Sequence[Value],
        quality: Sequence[Quality],
        cause: BatchCause,
    ) -> list[int]:
        """Return the rows of the frozen counters that have a new total or need a current one."""
        rows, totals = [], self.totals
        for row, column in enumerate(columns):
            if column is None:
                continue
            total = values[row], quality[row]
            if cause is BatchCause.EVENT:
                is_new = totals.accept_event(column, total)
            elif cause is BatchCause.INTERROGATION:
                is_new = totals.accept_read(column, total) or not self.gathered.is_known(column)
            else:
                totals.record_poll(column)
                is_new = self.gathered.has_changed(column, *total)
            if is_new:
                rows.append(row)
        return rows

    def _convert_values(
        self, family: Family, values: Sequence[Value], columns: Sequence[int | None]
    ) -> Sequence[Value]:
        """Convert values to their tags' types.

        By default, analog values become floats and octet strings text.
        """
        if family.key in _NO_NUMBERS:
            return values
        converted: list[Value] = list(values)
        if family.value_type is not ValueType.FLOAT:
            converted = [_text(value) for value in values]
        elif int in set(map(type, values)):
            converted = [float(value) if isinstance(value, int) else value for value in values]
        if self._own_types:
            for row, column in enumerate(columns):
                if column in self._own_types and values[row] is not None:
                    is_integer = self._own_types[column] is ValueType.INT
                    converted[row] = round(values[row]) if is_integer else values[row]  # type: ignore[arg-type]  # as above
        return converted


def _time_qualities(
    objects: Objects, times: Sequence[int | None], *, has_time: bool, dated_from_ns: int
) -> Sequence[Quality]:
    """Return the quality of each timestamp.

    A missing one is good, because the gateway's time is used instead.
    """
    if not has_time or (objects.common is not None and not objects.common.synchronized):
        return [q.GOOD if time is None else UNSYNCHRONISED_TIME for time in times]
    if dated_from_ns:
        return [q.GOOD if time is None or time >= dated_from_ns else UNSYNCHRONISED_TIME for time in times]
    return (q.GOOD,) * len(times)


def _text(value: Value) -> Value:
    """Decode an octet string; None if it is not UTF-8."""
    try:
        return value.rstrip(b"\0").decode() if isinstance(value, bytes) else value
    except UnicodeDecodeError:
        return None
