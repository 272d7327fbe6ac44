"""Convert a station's reports to batches.

Consecutive ASDUs with the same kind of cause are merged into one batch.
"""

from __future__ import annotations

import logging
from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Final

from drivers.iec104.information import FAMILIES, FAMILY_OF, Read
from drivers.iec104.polling.interrogated import InterrogatedPoints
from drivers.iec104.polling.periodic import PeriodicPoints
from drivers.iec104.polling.short_times import ShortTimes
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import TYPE_NAMES
from drivers.iec104.wire.terms import Cause as Why
from drivers.iec104.wire.timetag import CP24_SIZE
from gateway.core import quality as q
from gateway.core.batch import NATIVE_STATE_BITS, Batch, BatchCause
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.values.limit import Limit
from gateway.kit.event_batcher import EventBatcher, each, select_rows
from gateway.kit.unmapped_points import UnmappedPoints

_log = logging.getLogger("drivers.iec104")

_PERIODIC: Final = frozenset({Why.PERIODIC, Why.BACKGROUND_SCAN})
_RETURNS: Final = frozenset({Why.RETURN_REMOTE, Why.RETURN_LOCAL})  # servers pass these causes on
_CAUSES: Final[Mapping[int, BatchCause]] = {
    **dict.fromkeys(_PERIODIC, BatchCause.CYCLIC),
    Why.REQUEST: BatchCause.INTERROGATION,
    **dict.fromkeys(
        range(Why.INTERROGATED_BY_STATION, Why.REQUESTED_BY_COUNTER_GROUP_4 + 1), BatchCause.INTERROGATION
    ),
}
"""Cause of transmission → batch cause.

Any other cause is an event: spontaneous, or the return information of a command.
"""
MISSING: Final[Quality] = q.BAD | q.NO_SUCH_ADDRESS
STALE: Final[Quality] = q.UNCERTAIN | q.STALE  # a newer value exists but could not be decoded
_NOT_YET_READ: Final[Quality] = q.BAD | q.NOT_YET_READ
_TYPE_MISMATCH: Final[Quality] = q.BAD | q.CONFIG_FAULT
_FIRST_VALUE_NS: Final = 70_000_000_000  # periodic objects need not be part of an interrogation


class Intake:
    """Decodes the values of one station's points.

    Pass ASDUs to `handle`; `gathered` then holds their values in order.
    """

    def __init__(
        self,
        *,
        layout: Layout,
        objects: Mapping[str, Mapping[int, int]],
        zone: Zone,
        limits: Mapping[int, Limit] | None = None,
        deadbands: Sequence[float] = (),
    ) -> None:
        """`objects` maps each family to its addresses and their columns in the layout.

        `deadbands` is indexed by column, and limits the reports of periodic values.
        """
        occurrences = [
            column
            for name, columns in objects.items()
            if name == "counter" or FAMILIES[name].plain is None  # totals and protection events
            for column in columns.values()
        ]
        self.gathered: Final = EventBatcher(
            layout, limits=limits, deadbands=deadbands, occurrences=occurrences
        )
        self.unmapped: Final = UnmappedPoints(layout.device)
        self.periodic: Final = PeriodicPoints()
        self.short_times: Final = ShortTimes(zone)
        self.oldest_time_ns: int | None = None  # oldest timestamp in the most recent event ASDU
        self._zone: Final = zone
        self._columns: Final = {
            type_id: objects.get(family.name, {}) for family in FAMILIES.values() for type_id in family.types
        }
        self._family_at: Final = {at: name for name, columns in objects.items() for at in columns}
        self._column_at: Final = {
            at: column for columns in objects.values() for at, column in columns.items()
        }
        self._address_of: Final = {column: at for at, column in self._column_at.items()}
        # columns that had an event during the current interrogation
        self._changed_columns: set[int] | None = None
        # columns received in an interrogation response or periodically
        self._reported_columns: set[int | None] = set()
        self._mismatched: set[int] = set()  # addresses whose type mismatch has been logged
        self._interrogated: Final = InterrogatedPoints()
        self._was_lost = False  # all points were marked as lost
        self._omitted: set[int] | None = None  # columns that have had no value since the first interrogation
        self._omitted_due_ns = 0

    # Interrogations

    def start_interrogation(self, *, has_counters: bool = False) -> None:
        """Start an interrogation.

        Until it ends, an event takes precedence over the interrogated value of its point.

        Counters are exempt: both the value frozen for this request and spontaneous reports are kept.
        """
        self._interrogated.start()
        self._changed_columns = None if has_counters else set()

    def missing(self) -> list[str]:
        """Return the tags, with their addresses, that the station has not reported by the end of an
        interrogation.

        Counters and protection events are excluded, because a general interrogation never contains them.
        """
        return list(map(self._describe, self._missing_columns()))

    def _describe(self, column: int) -> str:
        return f"{self.gathered.layout.points[column].tag} ({self._address_of[column]})"

    def _missing_columns(self) -> list[int]:
        seen = self._reported_columns | (self._changed_columns or set())
        return [
            column
            for address, name in self._family_at.items()
            if FAMILIES[name].plain is not None
            and name != "counter"
            and address not in self._mismatched
            and (column := self._columns[FAMILIES[name].types[0]][address]) not in seen
        ]

    def expect_missing(self, now_ns: int) -> None:
        """Start waiting for the first values of the tags that a complete station interrogation omitted."""
        if self._omitted is None:
            self._omitted, self._omitted_due_ns = set(self._missing_columns()), now_ns + _FIRST_VALUE_NS

    def never_reported(self, now_ns: int) -> dict[str, str]:
        """Return the family of each omitted `device/tag` whose first value has not arrived in time."""
        if not self._omitted or now_ns < self._omitted_due_ns:
            return {}
        points = self.gathered.layout.points
        return {
            points[column].name: self._family_at[self._address_of[column]] for column in sorted(self._omitted)
        }

    def abort_interrogation(self) -> None:
        """Abort the interrogation without marking any point as missing."""
        self._changed_columns = None
        self._interrogated.end(None, is_whole=False)

    def end_interrogation(
        self, request: Hashable, *, is_whole: bool, is_last: bool, received_ns: int, monotonic_ns: int
    ) -> list[str]:
        """End an interrogation and return the tags that earlier interrogations contained but that are now
        missing.

        `is_whole` means that the entire response could be decoded, and `is_last` that no other request is
        queued.
        """
        self._changed_columns = None
        missing = self._interrogated.end(request, is_whole=is_whole)
        self.gathered.begin(BatchCause.INTERROGATION, received_ns=received_ns, monotonic_ns=monotonic_ns)
        self.gathered.mark(missing | self._interrogated.missing, MISSING)
        if self._was_lost and is_last:
            self._was_lost = False
            count = len(self.gathered.layout)
            self.gathered.mark(
                [column for column in range(count) if not self.gathered.is_known(column)], _NOT_YET_READ
            )
        return list(map(self._describe, sorted(missing)))

    # Quality changes without a value

    def lost(self, *, received_ns: int, monotonic_ns: int) -> Batch:
        """Return a batch that marks every value as lost because the link is down."""
        self._was_lost = True
        return self.gathered.lost(received_ns=received_ns, monotonic_ns=monotonic_ns)

    def end(self, quality: Quality, *, received_ns: int, monotonic_ns: int) -> None:
        """Set `quality` on all points because the station is unavailable although the link is up."""
        self._was_lost = True
        self.gathered.begin(BatchCause.INTERROGATION, received_ns=received_ns, monotonic_ns=monotonic_ns)
        self.gathered.mark(range(len(self.gathered.layout)), quality)

    def mark_overdue(self, *, received_ns: int, monotonic_ns: int) -> None:
        """Mark points as stale if their periodic transmission has stopped."""
        if columns := self.periodic.pop_overdue(monotonic_ns):
            self.gathered.begin(BatchCause.INTEGRITY, received_ns=received_ns, monotonic_ns=monotonic_ns)
            self.gathered.mark(columns, STALE)

    def mark_undecodable(self, addresses: Iterable[int], *, received_ns: int, monotonic_ns: int) -> bool:
        """Mark these objects as stale because an update for them could not be decoded.

        Return False if none of them has a tag.
        """
        columns = {column for address in addresses if (column := self._column_at.get(address)) is not None}
        if columns:
            self.gathered.begin(BatchCause.EVENT, received_ns=received_ns, monotonic_ns=monotonic_ns)
            self.gathered.mark(columns, STALE)
            if self._changed_columns is not None:  # the response to an interrogation in progress may be older
                self._changed_columns |= {column for column in columns if self.gathered.is_known(column)}
        return bool(columns)

    # Incoming values

    def handle(self, asdu: Asdu, *, received_ns: int, monotonic_ns: int) -> None:
        """Handle an ASDU of a monitor type.

        Objects without a tag are counted, and a type mismatch makes the tag bad.
        """
        cause = _CAUSES.get(asdu.cause, BatchCause.EVENT)
        self.gathered.begin(cause, received_ns=received_ns, monotonic_ns=monotonic_ns)
        if cause is not BatchCause.CYCLIC:
            self.short_times.on_traffic(received_ns)
        column_by_address = self._columns[asdu.type_id]
        columns = list(map(column_by_address.get, asdu.addresses))
        if asdu.cause == Why.PERIODIC:
            self.periodic.measure_period(columns, monotonic_ns)
        elif self.periodic.periods_ns:
            self.periodic.record_other(columns, monotonic_ns)
        read = FAMILY_OF[asdu.type_id].read(asdu.columns)
        count = len(columns)
        times: Sequence[int | None]
        time_quality: Sequence[Quality]
        if LAYOUTS[asdu.type_id].fields[-1] != "time":
            times, time_quality = (None,) * count, (q.GOOD,) * count
        else:
            times, time_quality = self._read_times(asdu.columns[-1], cause, received_ns)
            if cause is BatchCause.EVENT:
                self.oldest_time_ns = min([time for time in times if time is not None], default=None)
        values: Sequence[Value] = read.values
        quality, native = each(read.quality, count), each(read.native, count)
        if asdu.cause in _RETURNS:
            native = [flags | asdu.cause << NATIVE_STATE_BITS for flags in native]
        rows = self._select_rows(asdu, cause, columns, read, quality)
        flagged = read.flagged
        if rows is not None:
            flagged = flagged and select_rows(flagged, rows)
            columns, values, quality = (
                select_rows(columns, rows),
                select_rows(values, rows),
                select_rows(quality, rows),
            )
            native, times, time_quality = (
                select_rows(native, rows),
                select_rows(times, rows),
                select_rows(time_quality, rows),
            )
        self.gathered.add(
            columns,  # type: ignore[arg-type]  # no column is None at this point
            values=values,
            quality=quality,
            native=native,
            times=times,
            doubts=time_quality,
            flagged=flagged,
        )

    # Helpers

    def _read_times(
        self, octets: Sequence[bytes], cause: BatchCause, received_ns: int
    ) -> tuple[list[int | None], list[Quality]]:
        zone = self._zone
        if octets and len(octets[0]) == CP24_SIZE:
            read = self.short_times.read if cause is BatchCause.EVENT else zone.read_short
            pairs = [read(raw, received_ns) for raw in octets]
        else:
            pairs = [zone.read(raw) for raw in octets]
        return [time for time, _ in pairs], [time_quality for _, time_quality in pairs]

    def _select_rows(
        self,
        asdu: Asdu,
        cause: BatchCause,
        columns: list[int | None],
        read: Read,
        quality: Sequence[Quality],
    ) -> list[int] | None:
        """Return the indices of the rows to pass on, or None for all rows."""
        all_mapped = None not in columns
        if not all_mapped:
            self._record_unmapped(asdu, columns)
        if self._omitted:
            self._omitted.difference_update(columns)
        is_response = cause is BatchCause.INTERROGATION and asdu.cause != Why.REQUEST
        self._interrogated.mark_received(columns, is_answer=is_response)
        if cause is BatchCause.EVENT:
            if self._changed_columns is not None:
                self._changed_columns.update([column for column in columns if column is not None])
            return None if all_mapped else [row for row, column in enumerate(columns) if column is not None]
        if cause is BatchCause.INTERROGATION:
            self._reported_columns.update(columns)
            # the response to a read command is newer than both the event and the interrogation
            moved = None if asdu.cause == Why.REQUEST else self._changed_columns
            if all_mapped and not moved:
                return None
            return [
                row
                for row, column in enumerate(columns)
                if column is not None and not (moved and column in moved)
            ]
        self._reported_columns.update(columns)
        return self.gathered.changed_rows(columns, read.values, quality, read.flagged)

    def _record_unmapped(self, asdu: Asdu, columns: list[int | None]) -> None:
        unknown = [address for address, column in zip(asdu.addresses, columns, strict=True) if column is None]
        self.unmapped.record([address for address in unknown if address not in self._family_at])
        for address in unknown:
            family = self._family_at.get(address)
            if family is None:
                continue
            if address in self._mismatched:
                # the point was marked as lost and is reported again
                if not self.gathered.is_known(self._column_at[address]):
                    self.gathered.mark([self._column_at[address]], _TYPE_MISMATCH)
            else:
                self._mismatched.add(address)  # at most one for each tag
                self.gathered.mark([self._column_at[address]], _TYPE_MISMATCH)
                _log.warning(
                    "type reported by the station does not match the tag; the tag is set to bad quality",
                    extra={
                        "device": self.gathered.layout.device,
                        "address": address,
                        "found": TYPE_NAMES[asdu.type_id],
                        "expected": family,
                    },
                )
