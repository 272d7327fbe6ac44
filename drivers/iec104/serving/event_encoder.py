"""Encode journal events as information objects, each with its type, cause and time tag.

The changes of one scan share a timestamp, so they may be reordered to share an ASDU.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from itertools import groupby
from operator import itemgetter
from typing import Final, TypeAlias

from drivers.iec104.serving.asdu_queue import AsduQueue, Fields, Header
from drivers.iec104.serving.group_clock import GroupClock
from drivers.iec104.serving.parameters import Parameters
from drivers.iec104.serving.returns import Commanded, Returns
from drivers.iec104.serving.served import ServedObject, can_carry_quality, has_time
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.terms import Cause
from drivers.iec104.wire.timetag import CP24_SIZE
from gateway.core import quality as q
from gateway.core.batch import NATIVE_STATE_BITS, Batch, BatchCause, BatchKind, columns_of
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry

Objects: TypeAlias = Mapping[int, tuple[ServedObject, ...]]
"""Layout column → the information objects that expose the point."""
_Row: TypeAlias = tuple[Header, Fields]


class EventEncoder:
    """Encodes journal entries as ASDUs for one client group."""

    def __init__(
        self, *, objects_of: Callable[[Layout], Objects], codec: Codec, zone: Zone, returns: Returns
    ) -> None:
        """`objects_of(layout)` must also handle layouts that exist only in the journal."""
        self._returns: Final = returns
        self._objects_of: Final = objects_of
        self._zone: Final = zone
        self.urgent: Final = AsduQueue(codec)
        self.other: Final = AsduQueue(codec)
        self.parameters: Final = Parameters()  # parameters loaded by the group's clients
        self.clock: Final = GroupClock()
        self.freezes: Final = Counter[tuple[int, int]]()  # by common address and counter group

    def add(self, entry: DeliveryEntry, queue: AsduQueue) -> None:
        """Encode an entry into `urgent` or `other`. An entry with nothing to send is finished immediately."""
        if entry.is_historical:  # it may have been recorded under another configuration
            objects = self._objects_of(entry.batch.layout)
            if not all(map(objects.__contains__, columns_of(entry.batch))):
                entry.drop_part(DropReason.NOT_CONFIGURED)
        queue.add(entry, self._group_objects(entry.batch.with_last_values()))

    def _group_objects(self, batch: Batch) -> Iterator[tuple[Header, list[Fields]]]:
        """Yield, in order, the groups of objects that can share an ASDU."""
        is_alike = batch.kind is not BatchKind.EVENT and not batch.quality and not batch.native
        if is_alike and not self.parameters.thresholds and not self._returns.may_be_in(batch):
            stamp = _TimeTags(batch, self._zone, self.clock)
            if stamp.is_uniform:
                yield from self._good_groups(batch, stamp.for_row(0))
                return
        for key, rows in groupby(self._rows_of(batch), key=itemgetter(0)):
            yield key, [row for _key, row in rows]

    def _good_groups(self, batch: Batch, time: bytes) -> Iterator[tuple[Header, list[Fields]]]:
        """Yield the groups of a scan whose values are all good and share `time`.

        This fast path encodes column by column.
        """
        objects, values = self._objects_of(batch.layout), batch.values
        columns = batch.columns if batch.columns is not None else range(len(values))
        groups: dict[tuple[int, int], list[tuple[ServedObject, Value]]] = {}
        for column, value in zip(columns, values, strict=True):
            for served in objects.get(column, ()):
                groups.setdefault((served.common_address, served.event_type), []).append((served, value))
        for (common_address, type_id), members in sorted(groups.items(), key=itemgetter(0)):
            encoded = members[0][0].family.write_good([served.on_wire(value) for served, value in members])
            if encoded is None:
                rows = [served.elements(type_id, value, q.GOOD, None) for served, value in members]
                encoded = tuple(zip(*rows, strict=True))
            if has_time(type_id):
                encoded = (
                    *encoded,
                    (time if type_id >= FIRST_CP56_TYPE else time[:CP24_SIZE],) * len(members),
                )
            addresses = [served.address for served, _value in members]
            yield (common_address, type_id, _SPONTANEOUS), list(zip(addresses, *encoded, strict=True))

    def _rows_of(self, batch: Batch) -> list[_Row]:
        objects = self._objects_of(batch.layout)
        columns = batch.columns if batch.columns is not None else range(len(batch.values))
        quality, native = batch.quality, batch.native
        stamp, thresholds = _TimeTags(batch, self._zone, self.clock), self.parameters.thresholds
        rows: list[_Row] = []
        ended = set[Commanded]() if self._returns.may_be_in(batch) else None
        for row, column in enumerate(columns):
            for served in objects.get(column, ()):
                type_id = served.event_type
                own_quality = quality[row] if isinstance(quality, tuple) else quality
                if not can_carry_quality(type_id, own_quality):
                    continue
                native_flags = native[row] if isinstance(native, tuple) else native
                fields = served.elements(type_id, batch.values[row], own_quality, native_flags)
                cause = _SPONTANEOUS
                if (
                    ended is not None
                    and served.command_address
                    and not own_quality & q.BAD
                    and self._returns.is_return(served, fields[0], batch, group=self, ended=ended)
                ):
                    cause = _RETURN_REMOTE
                if native_flags and served.has_native:
                    cause = _own_cause(batch, own_quality, native_flags) or cause
                # a snapshot passes, because the centre may have another value, such as the partner's
                if thresholds and not self.parameters.should_report(
                    served, fields, is_awaited=cause != _SPONTANEOUS or batch.kind is BatchKind.SNAPSHOT
                ):
                    continue
                if has_time(type_id):
                    fields = (
                        *fields,
                        stamp.for_row(row) if type_id >= FIRST_CP56_TYPE else stamp.for_row(row)[:CP24_SIZE],
                    )
                rows.append(((served.common_address, type_id, cause), (served.address, *fields)))
        if batch.kind is not BatchKind.EVENT and len(rows) > 1:
            rows.sort(key=itemgetter(0))
        return rows


def _own_cause(batch: Batch, quality: Quality, native: int) -> int:
    """Return the cause that a station gave an event, unless the row only repeats that event's flags."""
    is_event = batch.kind is BatchKind.EVENT and batch.cause in {BatchCause.EVENT, BatchCause.HISTORY}
    return native >> NATIVE_STATE_BITS if is_event and not quality & q.STALE else 0


_SPONTANEOUS: Final = int(Cause.SPONTANEOUS)
_RETURN_REMOTE: Final = int(Cause.RETURN_REMOTE)
FIRST_CP56_TYPE: Final = 30  # types from this one on have CP56Time2a, of which CP24Time2a is a prefix


class _TimeTags:
    """The time tags of one batch.

    A polled value carries the time at which the gateway read it, marked as genuine because the gateway is the
    station. An event without a device timestamp carries its arrival time, marked as substituted.
    """

    def __init__(self, batch: Batch, zone: Zone, clock: GroupClock) -> None:
        self._clock = clock
        self._monotonic_ns = batch.monotonic_ns
        self._times = batch.source_time_ns
        self._quality = batch.time_quality
        self._zone = zone
        self._time_ns = batch.time_ns
        self._own_mark: Quality = q.UNCERTAIN | q.SUBSTITUTED if batch.kind is BatchKind.EVENT else q.GOOD
        self.is_uniform: Final = not isinstance(self._times, tuple) and not isinstance(self._quality, tuple)
        self._cached = b""

    def for_row(self, row: int) -> bytes:
        """Return the CP56Time2a of the value in `row`."""
        if self.is_uniform and self._cached:
            return self._cached
        time_ns = self._times[row] if isinstance(self._times, tuple) else self._times
        quality = self._quality[row] if isinstance(self._quality, tuple) else self._quality
        if time_ns is None:
            is_undated = quality & q.CLOCK_NOT_SYNCHRONISED and not quality & q.DATED_LATER
            if is_undated and (centre := self._clock.valid_at(self._monotonic_ns)) is not None:
                time_ns = centre.convert(self._time_ns(), self._monotonic_ns)
                quality = quality if time_ns is None else q.GOOD
            quality = q.worst(quality, self._own_mark)
        self._cached = time_tag(self._zone, self._time_ns(time_ns), quality)
        return self._cached


def time_tag(zone: Zone, time_ns: int, quality: Quality) -> bytes:
    """Encode a time as CP56Time2a. A time that is out of range is replaced and marked invalid."""
    try:
        return zone.write(time_ns, quality)
    except ValueError:  # the year cannot be encoded: send a placeholder that is marked invalid
        return zone.write(_PLACEHOLDER_TIME_NS, q.worst(quality, q.BAD))


# 2000-01-01, the earliest time that a time tag can hold
_PLACEHOLDER_TIME_NS: Final = 946_684_800_000_000_000
