"""Applies deadbands to readings that arrive as events. Only reports are filtered, as they are for scans."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import msgspec

from gateway.core.batch import ONLY_CHANGES, Batch, columns_of
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import select_rows
from gateway.pipeline.flow.reporting.deadbands import deadband_of

_NUMBERS: Final = (float, int)


class _Unreported(msgspec.Struct, gc=False):
    """A suppressed current value, and the range of the values that receivers have instead."""

    batch: Batch
    row: int
    low: float
    high: float


class EventDeadbands:
    """Selects the rows to report from batches with `Batch.deadbands`.

    A point needs state only while its last report is not its current value, which the image has.
    """

    def __init__(self) -> None:
        # by layout and column; None if the last report was an older event
        self.pending: Final[dict[Layout, dict[int, _Unreported | None]]] = {}

    def select(self, batch: Batch, before: Snapshot) -> Batch | None:
        """Return the part of a live batch to report, or None. `before` must not include the batch yet."""
        bands, pending = batch.deadbands or {}, self.pending.pop(batch.layout, {})
        values: tuple[Any, ...] = batch.values
        qualities = batch.quality_column()
        columns = columns_of(batch)
        current: tuple[Any, Any] = before.current_at(columns) if bands else ((), ())
        old_values, old_quality = current
        is_uniform = not isinstance(old_quality, tuple)
        rows: list[int] = []
        reported: dict[int, int] = {}  # the last row of each column, because events can repeat a point
        for row, column in enumerate(columns):
            band, value = bands.get(column), values[row]
            if band == ONLY_CHANGES:
                before_row = old_values[column], old_quality if is_uniform else old_quality[column]
                if before_row == (value, qualities[row]) and column not in pending and column not in reported:
                    continue
            elif band and value.__class__ in _NUMBERS:
                if column in reported:
                    last, quality = values[reported[column]], qualities[reported[column]]
                else:
                    last, quality = old_values[column], old_quality if is_uniform else old_quality[column]
                if quality == qualities[row] and last.__class__ in _NUMBERS:
                    if (held := pending.get(column)) is not None:
                        if value - held.low <= band and held.high - value <= band:
                            held.batch, held.row = batch, row
                            continue
                    elif column not in pending and abs(value - last) <= band:
                        pending[column] = _Unreported(batch, row, last, last)
                        continue
            pending.pop(column, None)
            reported[column] = row
            rows.append(row)
        if pending:
            self.pending[batch.layout] = pending
        if len(rows) == len(values):
            return batch
        return _part(batch, rows) if rows else None

    def release(self, older: Batch) -> list[Batch]:
        """Return the suppressed values of the points in `older`, and let their next readings pass.

        Otherwise an older event could be the latest record of its point.
        """
        released = []
        for column in dict.fromkeys(columns_of(older)):
            if column in self.pending.get(older.layout, ()) or deadband_of(older.layout, column):
                pending = self.pending.setdefault(older.layout, {})
                if (held := pending.get(column)) is not None:
                    released.append(_part(held.batch, [held.row]))
                pending[column] = None
        return released

    def record_repeat(self, layout: Layout, columns: Iterable[int] | None = None) -> None:
        """Record that some receivers got current values from the image, as in a heartbeat."""
        pending = self.pending.get(layout, {})
        for column in pending if columns is None or not pending else columns:
            if (held := pending.get(column)) is not None:
                value: Any = held.batch.values[held.row]
                held.low, held.high = min(held.low, value), max(held.high, value)

    def move(self, old: Layout, new: Layout, columns: Mapping[int, int]) -> None:
        """Let the next reading pass for each point whose suppressed value moves to a new layout."""
        for column in columns.keys() & self.pending.get(old, {}).keys():
            self.pending.setdefault(new, {})[columns[column]] = None

    def reload(self, exists: Callable[[Layout], bool]) -> None:
        """Discard the state of removed layouts. New receivers start with the current values."""
        for layout in list(self.pending):
            if exists(layout):
                self.record_repeat(layout)
            else:
                del self.pending[layout]


def _part(batch: Batch, rows: list[int]) -> Batch:
    part = select_rows(batch, rows)
    part.is_retained = batch.is_retained
    return part
