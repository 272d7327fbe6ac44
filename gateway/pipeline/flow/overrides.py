"""Values that people set in the place of what devices say, for everything behind the drivers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, BLOCKED, SUBSTITUTED, UNCERTAIN, Quality
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.report import part_of

Shown: TypeAlias = tuple[Value, Quality]
OUT_OF_SERVICE: Final[Shown] = (None, BAD | BLOCKED)


def substituted(value: Value) -> Shown:
    """A value of people: usable, and everybody sees that it is theirs."""
    return value, UNCERTAIN | SUBSTITUTED


class Change(msgspec.Struct, frozen=True):
    """One point that shows something else from now on."""

    layout: Layout
    column: int
    shown: Shown


class Overrides:
    """What is set of each layout, and beside it what its device said last."""

    def __init__(self) -> None:
        self._set: dict[Layout, dict[int, Shown]] = {}
        self._true: dict[tuple[Layout, int], Shown] = {}

    def set(self, wanted: Mapping[str, Shown], image: Image) -> list[Change]:
        """From now on these, by device/tag, and no others; what changes with that."""
        before, self._set = self._set, {}
        true, self._true = self._true, {}
        changes: list[Change] = []
        for name, shown in wanted.items():
            device, _, tag = name.partition("/")
            place, reading = image.place(device, tag), image.find(device, tag)
            if place is None or reading is None:
                continue  # the configuration has no such tag now
            layout, column = place
            self._set.setdefault(layout, {})[column] = shown
            now = (reading.value, reading.quality)
            self._true[place] = true.get(place, now)
            if now != shown:
                changes.append(Change(layout, column, shown))
        for layout, columns in before.items():
            free = columns.keys() - self._set.get(layout, {}).keys()
            changes += [Change(layout, column, true[layout, column]) for column in sorted(free)]
        return [one for one in changes if image.has(one.layout)]

    def apply(self, batch: Batch) -> Batch | None:
        """The batch as it is to be seen; None where nothing of it is."""
        own = self._set.get(batch.layout)
        if own is None:
            return batch
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        rows = [row for row, column in enumerate(columns) if column in own]
        if not rows:
            return batch
        quality = batch.quality_column()
        for row in rows if batch.cause is not Cause.HISTORY else ():
            self._true[batch.layout, columns[row]] = batch.values[row], quality[row]
        if batch.kind is Kind.EVENT:
            kept = sorted(set(range(len(columns))).difference(rows))
            return part_of(batch, columns=tuple([columns[row] for row in kept]), rows=kept) if kept else None
        values, qualities = list(batch.values), list(quality)
        for row in rows:
            values[row], qualities[row] = own[columns[row]]
        batch.values, batch.quality, batch.unlike = tuple(values), tuple(qualities), None
        batch.source_time_ns = _without(batch.source_time_ns, rows, len(values))
        batch.native = _without(batch.native, rows, len(values))
        return batch


def _without(column: Any, rows: list[int], count: int) -> Any:
    """A column in which these rows have nothing: time and bits of the device belong to its own value."""
    if column is None:
        return None
    found = list(column) if isinstance(column, tuple) else [column] * count
    for row in rows:
        found[row] = None
    return tuple(found)
