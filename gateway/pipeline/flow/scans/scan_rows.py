"""Reporters for receivers that need one row for each scan, even if the scan arrives in parts.

The row is assembled before the journal, so it is one record and is delivered or replayed as a whole.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from gateway.core.batch import Batch, ScanPart
from gateway.core.point import Layout
from gateway.pipeline.flow.reporting.report import Reporter, ReportPolicy
from gateway.pipeline.flow.reporting.scan_parts import merge_part, unread_scan

PARTS_STREAM: Final = "history-parts"  # cannot clash with publish rule streams, whose names contain spaces


class UnfinishedRows:
    """The reporters that have a part of a scan in memory."""

    def __init__(self) -> None:
        self.streams: Final[dict[RowReporter, str]] = {}
        self.on_change: Callable[[], None] = lambda: None

    def update(self, stream: str, reporter: RowReporter) -> None:
        """Note that a reporter has begun or ended a row."""
        if reporter.is_unfinished:
            self.streams[reporter] = stream
        else:
            self.streams.pop(reporter, None)
        self.on_change()


class RowReporter(Reporter):
    """Reports a scan in parts when it ends, with the time of the first value. A named read makes no row."""

    __slots__ = (
        "_first",
        "_may_have_missed_parts",
        "_parts",
        "_read",
        "_row",
        "emit",
        "has_long_scans",
        "is_polled",
        "on_change",
    )

    def __init__(self, layout: Layout, *, policy: ReportPolicy, columns: tuple[int, ...] | None) -> None:
        super().__init__(layout, policy=policy, columns=columns)
        self._row: Batch | None = None  # has all columns of the layout
        self._first: Batch | None = None  # the first part of the current scan with a selected column
        self._read: set[int] = set()  # the selected columns in the current scan so far
        self._may_have_missed_parts = True  # a reload can create the reporter during a scan
        self._parts: deque[Batch] = deque(maxlen=len(layout))  # of the current scan, for `continue_scan`
        self.has_long_scans = False  # the last scan arrived in parts
        # The hub sets these. A calculated layout is not polled: its tags keep their values between scans.
        self.is_polled: Callable[[Layout], bool] = lambda _layout: False
        self.emit: Callable[[Batch], object] = lambda _row: None
        self.on_change: Callable[[], None] = lambda: None  # of `is_unfinished`

    @property
    def is_unfinished(self) -> bool:
        """Whether a scan has begun whose row is not reported yet."""
        return self._first is not None

    def continue_scan(self, reporters: Iterable[object], now_ns: int, *, has_had_parts: bool) -> None:
        """Take over the scan in progress from the layout's reporters of the previous configuration."""
        self._may_have_missed_parts = has_had_parts
        if previous := next((other for other in reporters if isinstance(other, RowReporter)), None):
            for part in previous._parts:  # noqa: SLF001 - the same class
                self.offer(part, now_ns)

    def abandon_scan(self, now_ns: int) -> None:
        """Emit the row of a scan whose last part will not arrive."""
        if self._first is not None and (row := self._end_scan(now_ns, is_abandoned=True)) is not None:
            self.emit(row)

    def offer(self, batch: Batch, now_ns: int) -> Batch | None:
        """Return the row that `batch` completes, if any."""
        if batch.part is None:
            if batch.columns is None:
                if self._parts:
                    self._restart(now_ns)
                self._row, self._may_have_missed_parts = batch, False
                self.has_long_scans = False
            return super().offer(batch, now_ns)
        rows = {column: row for row, column in enumerate(batch.columns or ()) if column in self._index_of}
        if batch.part is ScanPart.NAMED:
            self._withheld_after = self._latest
            rows = {column: row for column, row in rows.items() if column not in self._read}
        else:
            if not self._read.isdisjoint(rows):
                self._restart(now_ns)
            if rows and self._first is None:
                self._first = batch
                self.on_change()
            self._read.update(rows)
            self._parts.append(batch)
            self.has_long_scans = True
        if rows:
            pairs = zip(rows.values(), rows, strict=True)
            self._row = merge_part(self._row or unread_scan(self._layout), batch, pairs)
        return self._end_scan(now_ns) if batch.part is ScanPart.LAST else None

    def _restart(self, now_ns: int) -> None:
        """Make way for a scan that begins before the current one has ended."""
        if self.is_polled(self._layout):
            self.abandon_scan(now_ns)
        self._forget_scan()

    def _forget_scan(self) -> None:
        self._first, self._read = None, set()
        self._parts.clear()
        self.on_change()

    def _end_scan(self, now_ns: int, *, is_abandoned: bool = False) -> Batch | None:
        first, unread = self._first, tuple(self._index_of.keys() - self._read)
        is_cut = self._may_have_missed_parts and unread and not is_abandoned
        self._may_have_missed_parts = False
        self._forget_scan()
        if first is None or self._row is None or is_cut:
            return None
        if unread and (is_abandoned or self.is_polled(self._layout)):  # never values of an earlier scan
            self._row = merge_part(self._row, unread_scan(self._layout, unread), enumerate(unread))
        row = msgspec.structs.replace(
            self._row, received_ns=first.received_ns, monotonic_ns=first.monotonic_ns, read_ns=None, part=None
        )
        report = super().offer(row, now_ns)
        if report is not None:
            report.is_copy = self._policy.keeps_parts
        return report


class PartReporter(Reporter):
    """Reports only parts. The history uses them instead of the row, because each has its own time."""

    __slots__ = ()

    def offer(self, batch: Batch, now_ns: int) -> Batch | None:
        """Return the selected values if `batch` is a part."""
        return self._events(batch, now_ns) if batch.part is not None and batch.values else None
