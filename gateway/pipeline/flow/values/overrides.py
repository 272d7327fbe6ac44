"""Operator overrides, which replace device values for everything downstream of the drivers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, BLOCKED, SUBSTITUTED, UNCERTAIN, Quality
from gateway.pipeline.flow.reporting.batch_rows import slice_batch
from gateway.pipeline.flow.values.frozen_values import FrozenValues, as_stale
from gateway.pipeline.flow.values.image import Image

OverrideValue: TypeAlias = tuple[Value, Quality]
OUT_OF_SERVICE: Final[OverrideValue] = (None, BAD | BLOCKED)


def mark_substituted(value: Value) -> OverrideValue:
    """Return an operator's value with the quality that marks it as usable but substituted."""
    return value, UNCERTAIN | SUBSTITUTED


class Change(msgspec.Struct, frozen=True):
    """A change of a point's visible value, caused by setting or releasing an override."""

    layout: Layout
    column: int
    shown: OverrideValue


class Overrides:
    """The active overrides of each layout, and the last device values that they hide."""

    def __init__(self) -> None:
        self._active: dict[Layout, dict[int, OverrideValue]] = {}
        self._device_values: dict[tuple[Layout, int], OverrideValue] = {}

    def set(self, requested: Mapping[str, OverrideValue], image: Image) -> list[Change]:
        """Replace all overrides with the given ones, keyed by device/tag, and return
        the resulting changes.
        """
        before, self._active = self._active, {}
        device_values, self._device_values = self._device_values, {}
        changes: list[Change] = []
        for name, override in requested.items():
            device, _, tag = name.partition("/")
            location, reading = image.place(device, tag), image.find(device, tag)
            if location is None or reading is None:
                continue  # the tag is not in the current configuration
            layout, column = location
            self._active.setdefault(layout, {})[column] = override
            now = (reading.value, reading.quality)
            self._device_values[location] = device_values.get(location, now)
            if now != override:
                changes.append(Change(layout, column, override))
        for layout, columns in before.items():
            free = columns.keys() - self._active.get(layout, {}).keys()
            changes += [Change(layout, column, device_values[layout, column]) for column in sorted(free)]
        return [change for change in changes if image.has(change.layout)]

    def unfreeze(self, frozen: FrozenValues) -> None:
        """Remove the marks of a pause from the hidden values, which may be shown again long after it."""
        for location, (value, quality) in self._device_values.items():
            original = frozen.original_quality(*location)
            if original is not None and quality == as_stale(original):
                self._device_values[location] = value, original

    def apply(self, batch: Batch) -> Batch | None:
        """Return the batch with the overrides applied, or None if all of its events are overridden."""
        overrides = self._active.get(batch.layout)
        if overrides is None:
            return batch
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        rows = [row for row, column in enumerate(columns) if column in overrides]
        if not rows:
            return batch
        quality = batch.quality_column()
        for row in rows if batch.cause is not BatchCause.HISTORY else ():
            self._device_values[batch.layout, columns[row]] = batch.values[row], quality[row]
        if batch.kind is BatchKind.EVENT:
            remaining = sorted(set(range(len(columns))).difference(rows))
            return (
                slice_batch(batch, columns=tuple([columns[row] for row in remaining]), rows=remaining)
                if remaining
                else None
            )
        values, qualities = list(batch.values), list(quality)
        for row in rows:
            values[row], qualities[row] = overrides[columns[row]]
        batch.values, batch.quality, batch.unlike = tuple(values), tuple(qualities), None
        batch.source_time_ns = _without(batch.source_time_ns, rows, len(values))
        batch.native = _without(batch.native, rows, len(values))
        return batch


def _without(column: Any, rows: list[int], count: int) -> Any:
    """Return the column with None in `rows`: device timestamps and flags do not apply to an override."""
    if column is None:
        return None
    items = list(column) if isinstance(column, tuple) else [column] * count
    for row in rows:
        items[row] = None
    return tuple(items)
