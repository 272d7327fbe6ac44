"""Applies the counter rules to each meter of a sum, which would hide the jump of a small meter."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from gateway.core.aggregates.counter_steps import are_small_rises, is_drop, is_leap, is_outlier, is_recovery
from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.core.quality import LEVEL_MASK, of_value
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.reporting.batch_rows import item_at, picker
from gateway.pipeline.windows.plan import MeterSum, MeterTerm
from gateway.pipeline.windows.saved import SavedMeter


class _Meter:
    __slots__ = ("changed_ns", "drop", "identity", "indexes", "last", "sums")

    def __init__(self, identity: str, indexes: tuple[int, ...]) -> None:
        self.identity, self.indexes = identity, indexes
        self.sums: list[tuple[MeterSum, MeterTerm]] = []
        self.last: Any = None
        self.changed_ns = -1  # monotonic time of the last change
        self.drop: tuple[Any, Any] | None = None  # the readings around a drop from which it may recover

    def reading(self, value: Any) -> float | None:
        """Return the meter's number within the value of its tag, or None if there is none."""
        for index in self.indexes:
            value = value[index] if isinstance(value, list) and index < len(value) else None
        return value if isinstance(value, (int, float)) and value == value else None

    def is_jump(self, before: Any, after: Any) -> bool:
        """Return whether a step is implausible, or undoes an earlier drop."""
        if after < before:
            if is_dropped := is_drop(before, after):
                self.drop = before, after
            return is_dropped
        if self.drop is not None:
            peak, trough = self.drop
            if after >= peak:
                self.drop = None
            if (before == trough and is_outlier(peak, trough, after)) or is_recovery(
                peak, trough, before, after
            ):
                return True
        return is_leap(before, after)


class _LayoutMeters:
    """The meters of one layout, by column and indexes."""

    __slots__ = ("columns", "meters", "pick", "scan")

    def __init__(self, columns: dict[int, dict[tuple[int, ...], _Meter]]) -> None:
        self.columns = columns
        self.meters = [meter for meters in columns.values() for meter in meters.values()]
        self.pick = None if any(meter.indexes for meter in self.meters) else picker(tuple(columns))
        # the last good scan, if it needed no check of single meters; newer than their `last`
        self.scan: tuple[Any, ...] = ()

    def unpack_scan(self) -> None:
        """Bring each meter's `last` up to date."""
        for meter, value in zip(self.meters, self.scan, strict=False):
            meter.last = value
        self.scan = ()


class MeterJumps:
    """Compares consecutive good readings of the summed meters."""

    def __init__(self, sums: Iterable[MeterSum], identity: Callable[[str], str]) -> None:
        layouts: dict[Layout, dict[int, dict[tuple[int, ...], _Meter]]] = {}
        for total in sums:
            for term in total.terms:
                layout, column = term.position
                meter = _Meter(identity(layout.points[column].name), term.indexes)
                meters = layouts.setdefault(layout, {}).setdefault(column, {})
                meters.setdefault(term.indexes, meter).sums.append((total, term))
        self.layouts: Final = {layout: _LayoutMeters(columns) for layout, columns in layouts.items()}

    def states(self) -> Iterator[list[SavedMeter]]:
        """Yield the state of each layout's meters."""
        for layout in self.layouts.values():
            layout.unpack_scan()
            yield [
                SavedMeter(meter.identity, meter.indexes, meter.last, meter.drop) for meter in layout.meters
            ]

    def restore(self, states: Iterable[Iterable[SavedMeter]]) -> None:
        """Continue from the `states` before a reload or a restart."""
        previous = {(saved.identity, saved.indexes): saved for meters in states for saved in meters}
        for layout in self.layouts.values():
            for meter in layout.meters:
                if (saved := previous.get((meter.identity, meter.indexes))) is not None:
                    meter.last, meter.drop = saved.last, saved.drop

    def find(self, batch: Batch) -> list[tuple[MeterSum, int]]:
        """Return each sum in which a meter jumps, with the row of that reading."""
        layout, scan = self.layouts[batch.layout], None
        if batch.columns is None and not batch.quality and layout.pick is not None:
            scan = layout.pick(batch.values)
            try:
                if layout.scan and are_small_rises(layout.scan, scan):
                    layout.scan = scan
                    return []
            except TypeError:  # a value is not a number
                scan = None
        layout.unpack_scan()
        jumps = self._check_each(layout, batch)
        if scan is not None and not any(meter.drop for meter in layout.meters):
            layout.scan = tuple([meter.last for meter in layout.meters])
        return jumps

    def _check_each(self, layout: _LayoutMeters, batch: Batch) -> list[tuple[MeterSum, int]]:
        columns, quality = layout.columns, batch.quality
        rows: Iterable[tuple[int, dict[tuple[int, ...], _Meter]]] = columns.items()
        if batch.columns is not None:
            rows = [(row, columns[column]) for row, column in enumerate(batch.columns) if column in columns]
        jumps = []
        for row, meters in rows:
            value = batch.values[row]
            if quality and element_quality(value, of_value(item_at(quality, row))) & LEVEL_MASK:
                continue
            for meter in meters.values():
                before, after = meter.last, meter.reading(value)
                if after is not None and after != before:
                    meter.last, meter.changed_ns = after, batch.monotonic_ns
                    if before is not None and meter.is_jump(before, after):
                        jumps.append((meter, before, row))
        return [
            (total, row)
            for meter, before, row in jumps
            for total, term in meter.sums
            if not self._is_carry(total, term, before)
        ]

    def _meter(self, term: MeterTerm) -> _Meter:
        return self.layouts[term.position.layout].columns[term.position.column][term.indexes]

    def _is_carry(self, total: MeterSum, low: MeterTerm, before: float) -> bool:
        """Return whether the low part of one counter, as in `mwh * 1000 + kwh`, has wrapped."""
        meter, least = self._meter(low), low.weight * max(before, 1)
        return meter.last < before and any(
            high.scope == low.scope
            and high.weight > least
            and self._meter(high).changed_ns == meter.changed_ns
            for high in total.terms
        )
