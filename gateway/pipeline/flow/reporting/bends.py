"""Swinging-door compression: a value is reported where the trend bends.

Starting at the last reported value, the reporter tracks the range of slopes that pass all later values within
the deadband. If no such line reaches the next value, the previous value is a corner: it is reported and
starts the next line. Linear interpolation between reported values therefore stays within the deadband of the
values read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.reporting.batch_rows import slice_batch
from gateway.pipeline.flow.reporting.deadbands import deadband_of
from gateway.pipeline.flow.reporting.event_heartbeats import EventHeartbeats
from gateway.pipeline.flow.reporting.report import PointReportState, Reporter, ReportPolicy
from gateway.pipeline.flow.reporting.scan_parts import merge_part, unread_scan

_NEVER_NS: Final = 1 << 63


class _Line(msgspec.Struct):
    """The line segment that starts at a tag's last reported value."""

    value: Value
    at_ns: int  # time at which `value` was read
    sent_ns: int
    low: float = float("-inf")  # range of slopes that fit all later values
    high: float = float("inf")
    is_flat: bool = True  # all later values equal `value`


class BendReporter:
    """A `Reporter` that uses swinging-door compression.

    Events, strings and booleans are reported on change.
    """

    def __init__(
        self, layout: Layout, *, policy: ReportPolicy, columns: tuple[int, ...] | None = None
    ) -> None:
        self._layout: Final = layout
        self._policy: Final = policy
        self._change_reporter: Final = Reporter(layout, policy=ReportPolicy(), columns=columns)
        self._columns: Final = tuple(self._change_reporter.columns)
        self._bands: Final = [deadband_of(layout, column) for column in self._columns]
        self._has_lines: Final = [_has_lines(layout.points[column]) for column in self._columns]
        self._latest: Batch | None = None  # latest batch, with all points of the layout
        self._read_ns: list[int] = []  # monotonic time by column, while `_latest` consists of parts
        self._lines: list[_Line] = []
        self._steps: list[int] = []  # indexes whose current value is due right after the preceding corner
        self._is_throttled = False
        self.deadline_ns = _NEVER_NS

    def repeat_events(self, heartbeats: EventHeartbeats) -> None:
        """Send `heartbeats` for as long as the layout has had no scan."""
        self._change_reporter.repeat_events(heartbeats)
        self.deadline_ns = heartbeats.deadline_ns

    @property
    def _reports_changes(self) -> bool:
        """Whether there are no lines to follow, because the link is throttled or nothing was scanned."""
        return self._is_throttled or not self._lines

    def reports(self, policy: ReportPolicy, columns: tuple[int, ...] | None) -> bool:
        """Return whether this reporter uses the given policy and columns."""
        return self._policy == policy and self._change_reporter.reports(ReportPolicy(), columns)

    @property
    def columns(self) -> Iterable[int]:
        """The layout columns that this reporter covers."""
        return self._columns

    @property
    def throttled_values(self) -> int:
        """Number of values that throttling has dropped."""
        return self._change_reporter.throttled_values

    @throttled_values.setter
    def throttled_values(self, count: int) -> None:
        self._change_reporter.throttled_values = count

    def throttle(self, min_ns: int, now_ns: int) -> None:
        """Throttle like `Reporter.throttle`. While throttled, changes are reported instead of corners."""
        self._change_reporter.throttle(min_ns, now_ns)
        if self._is_throttled and not min_ns:
            self._latest = None  # restart the lines
            self._change_reporter.discard_scans()  # it receives none until the next throttling
        self._is_throttled = min_ns > 0
        self.deadline_ns = self._change_reporter.deadline_ns if self._reports_changes else _NEVER_NS

    def offer(self, batch: Batch, now_ns: int) -> Batch | None:
        """Process a batch and return the values to report: corners from the previous
        batch, or step changes.
        """
        is_event = batch.kind is BatchKind.EVENT or (not self._lines and batch.part is ScanPart.NAMED)
        if self._is_throttled or is_event:
            out = self._change_reporter.offer(batch, now_ns)
            if self._reports_changes:
                self.deadline_ns = self._change_reporter.deadline_ns
            elif out is not None and batch.cause is BatchCause.INTEGRITY:
                # The batch corrects the last scan, so reset the state.
                self._latest, self.deadline_ns = None, _NEVER_NS
            return out
        if batch.columns is not None:
            return self._offer_part(batch, batch.columns, now_ns)
        before, self._latest = self._latest, batch
        if before is None:
            self._read_ns = []
            return self._send_now(range(len(self._columns)), now_ns)
        corners, steps = self._find_corners(before, batch, enumerate(self._columns), now_ns)
        self._read_ns.clear()
        return self._report(before, corners, steps, now_ns)

    def _offer_part(self, part: Batch, columns: tuple[int, ...], now_ns: int) -> Batch | None:
        if not columns:
            return None
        if self._latest is None:
            self._latest = unread_scan(self._layout)
            self._send_now(range(len(self._columns)), now_ns)
        before, read = self._latest, set(columns)
        self._latest = merge_part(before, part, enumerate(columns))
        self._read_ns = self._read_ns or [before.monotonic_ns] * len(self._layout)
        selected = [(index, column) for index, column in enumerate(self._columns) if column in read]
        corners, steps = self._find_corners(before, self._latest, selected, now_ns)
        for column in columns:
            self._read_ns[column] = part.monotonic_ns
        return self._report(before, corners, sorted({*self._steps, *steps}), now_ns)

    def _report(self, before: Batch, corners: list[int], steps: list[int], now_ns: int) -> Batch | None:
        out: Batch | None
        if corners:
            self._steps = steps
            out = self._part(before, corners)
        else:
            out = self._send_now(steps, now_ns) if steps else None
        self._set_deadline(now_ns)
        return out

    def due(self, now_ns: int) -> Batch | None:
        """Return the step changes that follow a corner, and the heartbeats that are due."""
        if self._reports_changes:
            out = self._change_reporter.due(now_ns)
            self.deadline_ns = self._change_reporter.deadline_ns
            return out
        if self._latest is None or now_ns < self.deadline_ns:
            return None
        limit_ns = now_ns - self._policy.heartbeat_ns
        alive = (
            [index for index, line in enumerate(self._lines) if line.sent_ns <= limit_ns]
            if self._policy.heartbeat_ns
            else []
        )
        out = self._send_now(sorted({*self._steps, *alive}), now_ns)
        self._set_deadline(now_ns)
        return out

    def deferred_columns(self) -> list[int]:
        """Return the layout columns whose reports wait for the minimum interval, or follow a corner."""
        return [*self._change_reporter.deferred_columns(), *(self._columns[index] for index in self._steps)]

    def snapshot(self, now_ns: int) -> Batch | None:
        """Return a snapshot of all current values for resending, or None if there are none yet."""
        if self._is_throttled:
            return self._change_reporter.snapshot(now_ns)
        if self._latest is None:
            return None
        snapshot = self._send_now(range(len(self._columns)), now_ns)
        assert snapshot is not None
        snapshot.kind = BatchKind.SNAPSHOT
        return snapshot

    def report_state(self, column: int) -> PointReportState | None:
        """Return the reporting state of a column, or None if it has not been reported."""
        if self._is_throttled:
            return self._change_reporter.report_state(column)
        if self._latest is None or column not in self._columns:
            return None
        index = self._columns.index(column)
        line = self._lines[index]
        return PointReportState(
            policy=self._policy,
            deadband=self._bands[index],
            last=line.value,
            quality=self._latest.quality_column()[column],
            sent_ns=line.sent_ns,
            is_held=not line.is_flat,
        )

    # Line tracking

    def _find_corners(
        self, before: Batch, batch: Batch, read: Iterable[tuple[int, int]], now_ns: int
    ) -> tuple[list[int], list[int]]:
        """Return the indexes whose previous value was a corner, and those whose current value must be
        reported. `read` has the index and column of each new value.
        """
        corners, steps = list[int](), list[int]()
        values, old, lines = batch.values, before.values, self._lines
        is_same = batch.quality == before.quality
        quality = () if is_same else batch.quality_column()
        old_quality = () if is_same else before.quality_column()
        for index, column in read:
            line, value = lines[index], values[column]
            has_changed = not is_same and quality[column] != old_quality[column]
            if line.is_flat and value == line.value and not has_changed:
                continue
            before_ns = self._read_ns[column] if self._read_ns else before.monotonic_ns
            if has_changed or not self._has_lines[index]:
                steps.append(index)
                is_corner = not line.is_flat
            else:
                is_corner = not self._reaches(index, value, before_ns, batch)
            if is_corner:
                corners.append(index)
                lines[index] = _Line(old[column], before_ns, now_ns)
                self._reaches(index, value, before_ns, batch)
        return corners, steps

    def _reaches(self, index: int, value: Value, before_ns: int, batch: Batch) -> bool:
        """Return whether a line from the last reported value reaches `value`; if so, narrow the range of
        slopes.
        """
        line, band = self._lines[index], self._bands[index]
        start_value = line.value
        if not isinstance(value, int | float) or not isinstance(start_value, int | float):
            return False
        flat_ns = before_ns - line.at_ns
        if line.is_flat and flat_ns > 0:
            line.low, line.high = -band / flat_ns, band / flat_ns
        line.is_flat = False
        took_ns = max(1, batch.monotonic_ns - line.at_ns)
        slope, give = (value - start_value) / took_ns, band / took_ns
        if not line.low <= slope <= line.high:
            return False
        line.low, line.high = max(line.low, slope - give), min(line.high, slope + give)
        return True

    # Output

    def _send_now(self, indexes: Collection[int], now_ns: int) -> Batch | None:
        """Return a batch of the current values at the given indexes, and start a new line at each."""
        batch = self._latest
        assert batch is not None
        self._steps = []
        if not self._lines:
            self._lines = [_Line(None, 0, 0) for _ in self._columns]
        for index in indexes:
            column = self._columns[index]
            read_ns = self._read_ns[column] if self._read_ns else batch.monotonic_ns
            self._lines[index] = _Line(batch.values[column], read_ns, now_ns)
        self._set_deadline(now_ns)
        return self._part(batch, indexes) if indexes else None

    def _part(self, batch: Batch, indexes: Collection[int]) -> Batch:
        columns = [self._columns[index] for index in indexes]
        is_whole = len(columns) == len(self._layout)
        return slice_batch(
            batch, columns=None if is_whole else tuple(columns), rows=None if is_whole else columns
        )

    def _set_deadline(self, now_ns: int) -> None:
        if self._steps:
            self.deadline_ns = now_ns
        elif self._policy.heartbeat_ns:
            self.deadline_ns = min(line.sent_ns for line in self._lines) + self._policy.heartbeat_ns
        else:
            self.deadline_ns = _NEVER_NS


def _has_lines(point: Point) -> bool:
    return point.type in {ValueType.INT, ValueType.FLOAT} and not point.labels and not point.flags
