"""Decides which readings form one instant, however the drivers have packed them into batches."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence
from gateway.core.point import Point, ValueType
from gateway.pipeline.flow.reporting.batch_rows import expand_column, select_rows
from gateway.pipeline.flow.scans.schedule import ScanGrid

# A server dates the measurements of one sample one after the other.
SAME_SAMPLE_NS: Final = 10_000_000
NEVER_NS: Final = -(1 << 63)


class Instant(msgspec.Struct):
    """The time and cause of a calculation. The fields are as in `Batch`."""

    received_ns: int
    monotonic_ns: int
    cause: BatchCause = BatchCause.CYCLIC
    kind: BatchKind = BatchKind.SCAN
    is_retained: bool = False
    is_redelivered: bool = False

    @property
    def is_change_driven(self) -> bool:
        """Whether the values stay valid until the device reports a change, instead of being polled again."""
        return self.cause is not BatchCause.CYCLIC


def instant_of(batch: Batch) -> Instant:
    """Return the time and cause of a batch."""
    return Instant(
        batch.received_ns,
        batch.monotonic_ns,
        batch.cause,
        batch.kind,
        batch.is_retained,
        batch.is_redelivered,
    )


def event_at(received_ns: int, monotonic_ns: int, cause: BatchCause = BatchCause.EVENT) -> Instant:
    """Return an instant at which only the results that have changed are reported."""
    return Instant(received_ns, monotonic_ns, cause, BatchKind.EVENT)


def dated_from(instant: Instant, other: Instant) -> Instant:
    """Return an instant with the time of another if that is later."""
    if instant.monotonic_ns >= other.monotonic_ns:
        return instant
    return replace(instant, received_ns=other.received_ns, monotonic_ns=other.monotonic_ns)


def is_state(point: Point) -> bool:
    """Return whether a tag is a boolean or has named states, as opposed to a measurement."""
    return point.type is ValueType.BOOL or bool(point.labels or point.states)


def split_events(
    batch: Batch, users_of: Callable[[int], Collection[Hashable]], *, is_event_list: bool
) -> Sequence[Batch]:
    """Divide a batch of events so that no tag sees two instants in one part.

    `users_of(column)` returns the tags that depend on a column. With `is_event_list`, rows without a time
    have happened one after the other; otherwise they are the fields of one frame or message.
    """
    assert batch.columns is not None
    columns, points = batch.columns, batch.layout.points
    rows = [row for row, column in enumerate(columns) if users_of(column)]
    if len(rows) < 2:
        return (batch,)
    times = expand_column(batch.source_time_ns, len(columns))
    marks = expand_column(batch.recurrence, len(columns))
    are_events = (
        batch.cause is BatchCause.EVENT
        and not batch.is_message
        and any(marks[row] is Recurrence.NEW for row in rows)
    )
    if are_events and all(times[row] is not None for row in rows):
        rows = _by_time(rows, columns, times)

    def is_together(first: int, second: int) -> bool:
        first_ns, second_ns = times[first], times[second]
        if not are_events or (first_ns == second_ns and (first_ns is not None or not is_event_list)):
            return True
        if is_state(points[columns[first]]) or is_state(points[columns[second]]):
            return False
        return abs((first_ns or 0) - (second_ns or 0)) <= SAME_SAMPLE_NS

    parts: list[list[int]] = [[]]
    read, first_rows = dict[int, int](), dict[Hashable, int]()  # in the last part; by column, and by tag
    for row in rows:
        earlier = [first_rows[user] for user in users_of(columns[row]) if user in first_rows]
        other = next((first for first in earlier if not is_together(first, row)), read.get(columns[row]))
        joining = [row]
        if other is not None:  # the next part takes the whole instant of this row
            while is_together(last := parts[-1][-1], row) and not is_together(other, last):
                joining.append(parts[-1].pop())
            parts.append([])
            read, first_rows = {}, {}
        for each in reversed(joining):
            parts[-1].append(each)
            read[columns[each]] = each
            for user in users_of(columns[each]):
                first_rows.setdefault(user, each)
    return (batch,) if len(parts) == 1 else [select_rows(batch, part) for part in parts]


def _by_time(rows: Iterable[int], columns: Sequence[int], times: Sequence[int]) -> list[int]:
    """Sort rows by time, because protocols group them by type. The events of one tag keep their order."""
    newest, keys = dict[int, int](), dict[int, int]()
    for row in rows:
        keys[row] = newest[columns[row]] = max(times[row], newest.get(columns[row], NEVER_NS))
    return sorted(keys, key=keys.__getitem__)


class ScannedLayout:
    """When a layout was read, and whether to expect its next scan."""

    __slots__ = ("every_ns", "is_silent", "read_ns")

    def __init__(self, every_ns: int) -> None:
        self.every_ns: Final = every_ns
        self.read_ns = NEVER_NS  # monotonic
        self.is_silent = False  # lost, stale or never responding


class JointScan:
    """The scans of several layouts that are due in the same period of the fastest one."""

    def __init__(self, layouts: Collection[ScannedLayout], grid: ScanGrid) -> None:
        self.layouts: Final = layouts
        self.instant: Instant | None = None  # that of the newest reading, while others are awaited
        self.end_ns = NEVER_NS  # of the period
        self._missing: set[ScannedLayout] = set()
        self._every_ns: Final = min(layout.every_ns for layout in layouts)
        self._grid: Final = grid

    def add(self, layout: ScannedLayout, instant: Instant) -> bool:
        """Record a scan, and return whether no other is awaited."""
        self.open(instant)
        self._missing.discard(layout)
        return not self._missing

    def open(self, instant: Instant) -> None:
        """Wait for the scans that are due in the period of a reading."""
        self.instant = instant
        if instant.monotonic_ns >= self.end_ns:
            start_ns = self._grid.period_start_ns(instant.monotonic_ns, self._every_ns)
            self.end_ns = start_ns + self._every_ns
            due_ns = {
                every_ns: self._grid.period_start_ns(self.end_ns - 1, every_ns)
                for every_ns in {layout.every_ns for layout in self.layouts}
            }
            self._missing = {
                layout
                for layout in self.layouts
                if not layout.is_silent and due_ns[layout.every_ns] >= max(start_ns, layout.read_ns + 1)
            }

    def follow(self, other: Instant) -> None:
        """Date the open instant no earlier than one that has overtaken it."""
        if self.instant is not None:
            self.instant = dated_from(self.instant, other)

    def close(self, now_ns: int) -> Instant:
        """Stop waiting, and return the instant."""
        instant, self.instant = self.instant, None
        assert instant is not None
        for layout in self._missing if now_ns >= self.end_ns else ():
            layout.is_silent |= layout.read_ns == NEVER_NS
        return instant
