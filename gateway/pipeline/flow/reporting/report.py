"""Report by exception: selects the values of a scan to send, for one layout and one policy."""

from __future__ import annotations

import enum
import functools
from collections.abc import Iterable, Mapping, Sequence
from itertools import compress
from operator import eq, ne
from typing import Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart
from gateway.core.errors import LocalProtocolError
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.pipeline.flow.reporting.batch_rows import expand_column, item_at, picker, slice_batch
from gateway.pipeline.flow.reporting.deadbands import beyond_deadband, deadband_of, deadbands_of
from gateway.pipeline.flow.reporting.event_heartbeats import NEVER_NS, TOGETHER_SHARE, EventHeartbeats
from gateway.pipeline.flow.reporting.scan_parts import merge_part, unread_scan


class ReportOn(enum.Enum):
    """The condition that triggers a report."""

    CHANGE = "change"  # the value moved beyond its deadband since the last report, or its quality changed
    SCAN = "scan"  # every time the value is read
    BEND = "bend"  # the trend bends at this value: see `bends.py`


_EVENT: Final = BatchKind.EVENT  # looking up an enum member is slow in Python 3.11
_ON_SCAN: Final = ReportOn.SCAN


class ReportPolicy(msgspec.Struct, frozen=True):
    """When values are reported. It never holds back an event. Durations are in ns; 0 disables them."""

    on: ReportOn = ReportOn.CHANGE
    min_ns: int = 0  # minimum interval between reports of a point; a change is deferred until it ends
    heartbeat_ns: int = 0  # maximum interval between reports of a point
    is_row: bool = False  # a scan in parts is reported as one batch: see `scan_rows.py`
    is_table: bool = False  # with `is_row`: a message is reported as one batch too: see `messages.py`
    has_time_column: bool = False  # with `is_table`: that also applies to a rule with a single tag
    keeps_parts: bool = False  # with `is_row`: the parts are also journaled, for the history
    keeps_scans_whole: bool = False  # after a whole scan, a named read is reported only for a new quality


class PointReportState(msgspec.Struct, frozen=True, kw_only=True):
    """The reporting state of one point: its last report, and the conditions for the next one."""

    policy: ReportPolicy
    deadband: float  # engineering units
    last: Value
    quality: Quality  # quality of `last`
    sent_ns: int | None  # monotonic time of the last report; None if the policy does not track it
    is_held: bool  # a change is deferred because of `min_ns`


class Reporter:
    """Report-by-exception state for one layout and policy: the last reported value and time of each point.

    Whole tuples are compared first, so an unchanged scan costs one comparison.
    """

    __slots__ = (
        "_columns", "_deadbands", "_deferred", "_event_heartbeats", "_index_of", "_last", "_last_quality",
        "_latest", "_layout", "_min_ns", "_pick", "_policy", "_sent_ns", "_throttle_ns", "_withheld_after",
        "deadline_ns", "throttled_values",
    )  # fmt: skip

    def __init__(
        self, layout: Layout, *, policy: ReportPolicy, columns: tuple[int, ...] | None = None
    ) -> None:
        """Initialise the reporter. `columns` selects the layout's columns, in order; None selects all."""
        self._layout = layout
        self._policy = policy
        self._min_ns = policy.min_ns
        self._throttle_ns = 0
        self.throttled_values = 0  # values dropped by throttling; the caller resets this counter
        self._columns = columns = _normalise_columns(layout, columns)
        self._pick = None if columns is None else picker(columns)
        layout_columns = range(len(layout)) if columns is None else columns
        self._index_of = _indexes(layout_columns)
        self._deadbands = deadbands_of(layout, layout_columns)
        self._latest: Batch | None = None  # latest values of all selected columns
        self._withheld_after: Batch | None = None  # `_latest` when a named read was last withheld
        # last reported values; copied to a list on a partial update
        self._last: list[Value] | tuple[Value, ...] = []
        self._last_quality: Quality | list[Quality] = 0
        self._sent_ns: list[int] = []
        self._deferred: list[int] = []  # indexes of changes that are deferred by `min_ns`
        self._event_heartbeats: EventHeartbeats | None = None
        self.deadline_ns = NEVER_NS

    def repeat_events(self, heartbeats: EventHeartbeats) -> None:
        """Send `heartbeats` for as long as the layout has had no scan."""
        self._event_heartbeats = heartbeats
        self.deadline_ns = heartbeats.deadline_ns

    def reports(self, policy: ReportPolicy, columns: tuple[int, ...] | None) -> bool:
        """Return whether this reporter uses the given policy and columns."""
        return self._policy == policy and self._columns == _normalise_columns(self._layout, columns)

    def needs_scan(self, column: int) -> bool:
        """Return whether a named read was withheld, so that only a scan can report the column's value."""
        withholds = self._policy.is_row or self._policy.keeps_scans_whole
        return withholds and column in self._index_of and self._withheld_after is self._latest

    def throttle(self, min_ns: int, now_ns: int) -> None:
        """Throttle to at most one report per point every `min_ns`, for a slow link. 0 ends the throttling."""
        if self._throttle_ns == min_ns:
            return
        self._throttle_ns = min_ns
        self._min_ns = max(self._policy.min_ns, min_ns)
        if self._latest is not None:
            self._sent_ns = self._sent_ns or [now_ns] * len(self._last)
            self._set_deadline()

    def discard_scans(self) -> None:
        """Discard the last scan and its deferred changes, so that the next scan is reported in full."""
        if self._latest is not None:
            self._latest = self._event_heartbeats = None
            self._deferred, self.deadline_ns = [], NEVER_NS

    def offer(self, batch: Batch, now_ns: int) -> Batch | None:
        """Return the part of `batch` to report now as a new batch, or None if there is nothing to report."""
        if batch.kind is _EVENT:
            return self._events(batch, now_ns)
        latest = self._latest
        if batch.columns is not None:
            return self._offer_part(batch, batch.columns, now_ns)
        if self._pick is not None:
            batch = self._select_rows(batch)
        if latest is None or self._policy.on is _ON_SCAN:
            self._latest = batch
            if self._throttle_ns and self._deferred:  # this scan replaces the deferred one
                self.throttled_values += len(batch.values)
            if latest is not None and self._min_ns and self._sent_ns[0] + self._min_ns > now_ns:
                if len(self._deferred) < len(self._last):  # it is reported when the minimum interval ends
                    self._deferred = list(range(len(self._last)))
                    self._set_deadline()
                return None
            return self._send_all(batch, now_ns)
        if batch.values is latest.values and batch.quality == latest.quality:
            self._latest = batch
            return self.due(now_ns) if now_ns >= self.deadline_ns else None
        if self._throttle_ns and self._deferred:
            self.throttled_values += sum(
                [batch.values[index] != latest.values[index] for index in self._deferred]
            )
        self._latest = batch
        if self._is_all_new(batch):
            return self._send_all(batch, now_ns)
        if self._deadbands is None and not self._sent_ns and batch.quality == self._last_quality:
            return self._send_differences(batch)
        return self._offer_changes(batch, now_ns)

    def _offer_changes(self, batch: Batch, now_ns: int) -> Batch | None:
        changed = self._changed_rows(batch)
        if self._min_ns and changed:
            changed = self._not_too_early(changed, now_ns)
        if len(changed) == len(self._index_of):
            return self._send_all(batch, now_ns)
        if now_ns >= self.deadline_ns:
            changed = self._with_heartbeats(changed, now_ns)
        return self._send(batch, changed, now_ns) if changed else None

    def _offer_part(self, part: Batch, columns: tuple[int, ...], now_ns: int) -> Batch | None:
        if part.part is None:
            raise LocalProtocolError("a scan must cover its whole layout; report individual tags as events")
        latest, index_of = self._latest, self._index_of
        if latest is None:
            if part.part is ScanPart.NAMED:  # the layout may never be scanned
                return self._events(part, now_ns)
            latest = self._latest = unread_scan(self._layout, self._columns)
            self._send_all(latest, now_ns - self._min_ns)  # so that no first value is deferred
        rows = {row: index_of[column] for row, column in enumerate(columns) if column in index_of}
        if not rows:
            return None
        batch = merge_part(latest, part, rows.items())
        is_extra = self._policy.keeps_scans_whole and part.part is ScanPart.NAMED and latest.part is None
        if is_extra and tuple(batch.quality_column()) == tuple(latest.quality_column()):
            self._withheld_after = latest
            return None
        self._latest = batch
        is_each_scan = self._policy.on is _ON_SCAN
        if self._throttle_ns:
            replaced = set(self._deferred).intersection(rows.values())
            self.throttled_values += sum(
                [is_each_scan or batch.values[index] != latest.values[index] for index in replaced]
            )
        ready = sorted({*rows.values(), *self._deferred}) if is_each_scan else self._changed_rows(batch)
        if self._min_ns:
            ready = self._not_too_early(ready, now_ns)
        return self._send(batch, ready, now_ns) if ready else None

    def due(self, now_ns: int) -> Batch | None:
        """Return the deferred changes and heartbeats that are due, with their last read values and times."""
        batch = self._latest
        if batch is None and self._event_heartbeats is not None:
            repeated = self._event_heartbeats.due(now_ns)
            self.deadline_ns = self._event_heartbeats.deadline_ns
            return repeated
        if batch is None or now_ns < self.deadline_ns:
            return None
        ready: list[int] = []
        if self._deferred:
            is_each_scan = self._policy.on is _ON_SCAN
            if is_each_scan and batch.part is None:
                return self._send_all(batch, now_ns)
            changed = self._deferred if is_each_scan else self._changed_rows(batch)
            ready = self._not_too_early(changed, now_ns)
        ready = self._with_heartbeats(ready, now_ns)
        if ready:
            return self._send(batch, ready, now_ns)
        self._set_deadline()
        return None

    @property
    def columns(self) -> Iterable[int]:
        """The layout columns that this reporter covers."""
        return self._index_of.keys()

    def deferred_columns(self) -> list[int]:
        """Return the layout columns whose reports wait for the minimum interval."""
        deferred = set(self._deferred)
        return [column for column, index in self._index_of.items() if index in deferred] if deferred else []

    @property
    def is_up_to_date(self) -> bool:
        """Whether a `snapshot` would only repeat the last reports, and replace no heartbeat."""
        if self._latest is None:
            return True
        return not (self._deferred or self._policy.heartbeat_ns) and self._latest.values == tuple(self._last)

    def snapshot(self, now_ns: int) -> Batch | None:
        """Return the last read values as a snapshot for resending, or None if there has been no complete
        scan.
        """
        if self._latest is None:
            return None
        snapshot = self._send_all(self._latest, now_ns)
        snapshot.kind = BatchKind.SNAPSHOT
        return snapshot

    def report_state(self, column: int) -> PointReportState | None:
        """Return the reporting state of a layout column, or None if it is not covered or not yet reported."""
        index = self._index_of.get(column)
        if index is None or self._latest is None:
            return None
        return PointReportState(
            policy=msgspec.structs.replace(self._policy, min_ns=self._min_ns),
            deadband=deadband_of(self._layout, column),
            last=self._last[index],
            quality=_as_list(self._last_quality, len(self._last))[index],
            sent_ns=self._sent_ns[index] if self._sent_ns else None,
            is_held=index in self._deferred,
        )

    # Change detection

    def _is_all_new(self, batch: Batch) -> bool:
        """Return whether every value differs from its last report.

        Stops at the first match and builds no list.
        """
        if self._deadbands is not None or self._min_ns:
            return False
        if batch.unlike is not None and batch.unlike is self._last:
            return True
        return True not in map(eq, batch.values, self._last)

    def _changed_rows(self, batch: Batch) -> list[int]:
        last, bands = self._last, self._deadbands
        changed = _indexes_that_differ(batch.values, last)
        if bands is not None and changed:
            changed = beyond_deadband(changed, batch.values, last, bands)
        quality, old_quality = batch.quality, self._last_quality
        if quality.__class__ is int and old_quality.__class__ is int:
            return changed if quality == old_quality else list(range(len(last)))
        new_column = batch.quality_column()
        old_column = _as_list(old_quality, len(last))
        moved = _indexes_that_differ(new_column, old_column)
        return sorted({*moved, *changed}) if moved else changed

    def _not_too_early(self, changed: list[int], now_ns: int) -> list[int]:
        limit, sent = now_ns - self._min_ns, self._sent_ns
        ready = [index for index in changed if sent[index] <= limit]
        if len(ready) == len(changed):
            self._deferred = []
        else:
            ready_set = set(ready)
            self._deferred = [index for index in changed if index not in ready_set]
            first_ns = min(sent[index] for index in self._deferred) + self._min_ns
            self.deadline_ns = min(self.deadline_ns, first_ns)
        return ready

    def _with_heartbeats(self, ready: list[int], now_ns: int) -> list[int]:
        heartbeat_ns = self._policy.heartbeat_ns
        if not heartbeat_ns or min(self._sent_ns) + heartbeat_ns > now_ns:
            return ready
        limit = now_ns - heartbeat_ns + heartbeat_ns // TOGETHER_SHARE
        alive = {index for index, sent_ns in enumerate(self._sent_ns) if sent_ns <= limit}
        return sorted(alive.union(ready))

    # Output

    def _send_all(self, batch: Batch, now_ns: int) -> Batch:
        quality = batch.quality
        self._last = batch.values
        self._last_quality = list(quality) if isinstance(quality, tuple) else quality
        self._deferred = []
        if self._min_ns or self._policy.heartbeat_ns:
            self._sent_ns = [now_ns] * len(self._last)
            self._set_deadline()
        elif self._event_heartbeats is not None:
            self._event_heartbeats, self.deadline_ns = None, NEVER_NS
        return slice_batch(batch, columns=self._columns, rows=None)

    def _send_differences(self, batch: Batch) -> Batch | None:
        """Report a scan with the same quality as the last, if no deadband or interval applies."""
        rows = tuple(compress(self._index_of.values(), map(ne, batch.values, self._last)))
        self._last = batch.values
        if not rows:
            return None
        columns = rows if self._columns is None else picker(rows)(self._columns)
        return slice_batch(batch, columns=columns, rows=rows)

    def _mutable_last(self) -> list[Value]:
        """Return the last reported values as a mutable list."""
        if not isinstance(self._last, list):
            self._last = list(self._last)
        return self._last

    def _send(self, batch: Batch, indexes: list[int], now_ns: int) -> Batch:
        values, last = batch.values, self._mutable_last()
        for index in indexes:
            last[index] = values[index]
        quality = batch.quality
        if quality != self._last_quality:
            column = _as_list(self._last_quality, len(last))
            new_column = batch.quality_column()
            for index in indexes:
                column[index] = new_column[index]
            same = column.count(column[0]) == len(column)
            self._last_quality = column[0] if same else column
        if self._sent_ns:
            sent = self._sent_ns
            for index in indexes:
                sent[index] = now_ns
            if self._deferred:
                done = set(indexes)
                self._deferred = [index for index in self._deferred if index not in done]
            self._set_deadline()
        layout_columns = self._columns
        columns = (
            tuple(indexes) if layout_columns is None else tuple([layout_columns[index] for index in indexes])
        )
        return slice_batch(batch, columns=columns, rows=indexes)

    def _set_deadline(self) -> None:
        deadline_ns = NEVER_NS
        if self._policy.heartbeat_ns:
            deadline_ns = min(self._sent_ns) + self._policy.heartbeat_ns
        if self._deferred:
            held_ns = min(self._sent_ns[index] for index in self._deferred) + self._min_ns
            deadline_ns = min(deadline_ns, held_ns)
        self.deadline_ns = deadline_ns

    # Column selection

    def _select_rows(self, batch: Batch) -> Batch:
        assert self._pick is not None
        latest, pick = self._latest, self._pick
        values = pick(batch.values)
        if latest is not None and values == latest.values:
            values = latest.values  # the same object, so that the next comparison is one of identity
        return Batch(
            layout=batch.layout,
            values=values,
            received_ns=batch.received_ns,
            monotonic_ns=batch.monotonic_ns,
            quality=pick(batch.quality) if isinstance(batch.quality, tuple) else batch.quality,
            columns=self._columns,
            kind=batch.kind,
            cause=batch.cause,
            source_time_ns=pick(batch.source_time_ns)
            if isinstance(batch.source_time_ns, tuple)
            else batch.source_time_ns,
            time_quality=pick(batch.time_quality)
            if isinstance(batch.time_quality, tuple)
            else batch.time_quality,
            native=pick(batch.native) if isinstance(batch.native, tuple) else batch.native,
            read_ns=batch.read_ns,
            recurrence=pick(batch.recurrence) if isinstance(batch.recurrence, tuple) else batch.recurrence,
        )

    def _events(self, batch: Batch, now_ns: int) -> Batch | None:
        """Return the events for this reporter's columns unfiltered, including repeated points."""
        columns = batch.columns if batch.columns is not None else tuple(range(len(batch.values)))
        if self._columns is None:
            rows: list[int] | None = None
        else:
            rows = [row for row, column in enumerate(columns) if column in self._index_of]
            if not rows:
                return None
            columns = tuple([columns[row] for row in rows])
        events = slice_batch(batch, columns=columns, rows=rows)
        events.is_retained, events.is_repeated = batch.is_retained, batch.is_repeated
        if self._latest is not None:
            if batch.cause is not BatchCause.HISTORY:
                self._merge_events(batch, columns, rows, self._latest)
        elif self._event_heartbeats is not None and batch.cause is not BatchCause.HISTORY:
            self._event_heartbeats.record(events, now_ns)
            self.deadline_ns = self._event_heartbeats.deadline_ns
        return events

    def _merge_events(
        self, events: Batch, columns: tuple[int, ...], rows: list[int] | None, latest: Batch
    ) -> None:
        """Merge events into the state of a scanned layout, so that comparisons and heartbeats use their
        values.
        """
        count = len(latest.values)
        values, quality = list(latest.values), _as_list(latest.quality, count)
        times = list(expand_column(latest.source_time_ns, count))
        doubts = list(expand_column(latest.time_quality, count))
        sent_quality, last = _as_list(self._last_quality, count), self._mutable_last()
        # other points keep their read time
        read_ns = list(latest.read_ns or (latest.received_ns,) * len(self._layout))
        for row, column in zip(range(len(columns)) if rows is None else rows, columns, strict=True):
            index, read_ns[column] = self._index_of[column], events.received_ns
            values[index] = last[index] = events.values[row]
            quality[index] = sent_quality[index] = item_at(events.quality, row)
            times[index] = item_at(events.source_time_ns, row)
            doubts[index] = item_at(events.time_quality, row)
        self._last_quality = sent_quality
        self._latest = msgspec.structs.replace(
            latest,
            values=tuple(values),
            quality=tuple(quality),
            source_time_ns=tuple(times),
            time_quality=tuple(doubts),
            received_ns=events.received_ns,
            monotonic_ns=events.monotonic_ns,
            read_ns=tuple(read_ns),
        )


def _indexes_that_differ(new: Sequence[object], old: Sequence[object]) -> list[int]:
    """Return the indexes at which two sequences differ. This is a hot path, so it avoids a Python loop."""
    return list(compress(range(len(old)), map(ne, new, old)))


def _normalise_columns(layout: Layout, columns: tuple[int, ...] | None) -> tuple[int, ...] | None:
    """Return `columns`, or None if they are the whole layout in order."""
    is_whole = columns is not None and len(columns) == len(layout)
    return None if is_whole and columns == tuple(range(len(layout))) else columns


@functools.lru_cache(maxsize=256)
def _indexes(columns: range | tuple[int, ...]) -> Mapping[int, int]:
    """Return the index of each column. Reporters with equal columns share the result."""
    return {column: index for index, column in enumerate(columns)}


def _as_list(quality: Quality | Sequence[Quality], count: int) -> list[Quality]:
    return [quality] * count if isinstance(quality, int) else list(quality)
