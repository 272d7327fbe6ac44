"""Groups the values of a batch that become the same kind of event, so that they are converted column-wise."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Any

import msgspec

from drivers.dnp3.quality import Flags
from drivers.dnp3.serving.served_point import ServedPoint, cached_flags
from drivers.dnp3.wire.terms import STATE
from gateway.core.batch import Batch
from gateway.core.values.point_kind import PointKind


class Block(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Adjacent points in a batch whose events have the same type, variation and class."""

    shown: tuple[ServedPoint, ...]
    rows: tuple[int, ...]  # positions of their values in the batch
    points: tuple[int, ...]  # their DNP3 point indexes
    event_class: int
    deadbands: tuple[float, ...] | None  # in the points' units; None if no point has one
    scales: tuple[float, ...] | None  # None if all are 1
    is_columnar: bool  # false if a value needs more than a division or a test for zero

    @property
    def first(self) -> ServedPoint:
        """The first point, which represents the properties that all points in the block share."""
        return self.shown[0]

    def flags_and_values(self, batch: Batch) -> tuple[Sequence[int], Sequence[Any]]:
        """Return the flags and values of all points, as `ServedPoint.to_wire` does for one."""
        first, rows = self.first, self.rows
        kind = first.family.flags
        if not self.is_columnar:
            return self._each(batch)
        quality, native = batch.quality, batch.native if first.has_native else None
        if isinstance(quality, tuple) or isinstance(native, tuple):
            qualities, natives = batch.quality_column(), _column(native, batch)
            flags = [cached_flags(qualities[row], kind, natives[row]) for row in rows]
        else:
            flags = [cached_flags(quality, kind, native)] * len(rows)
        values: list[Any] = [batch.values[row] for row in rows]
        if kind is Flags.BINARY or kind is Flags.OUTPUT:
            states = [
                point_flags | STATE if value else point_flags
                for point_flags, value in zip(flags, values, strict=True)
            ]
            return states, (0,) * len(rows)
        numbers = [value or 0 for value in values]  # a missing value is sent as 0
        if self.scales is not None:
            numbers = [value / scale for value, scale in zip(numbers, self.scales, strict=True)]
        if kind is Flags.COUNTER and min(numbers) < 0:
            return self._each(batch)
        return flags, numbers

    def _each(self, batch: Batch) -> tuple[Sequence[int], Sequence[Any]]:
        qualities, natives = batch.quality_column(), _column(batch.native, batch)
        rows = zip(self.shown, self.rows, strict=True)
        converted = [point.to_wire(batch.values[row], qualities[row], natives[row]) for point, row in rows]
        return [flags for flags, _ in converted], [value for _, value in converted]


def _column(native: int | tuple[int | None, ...] | None, batch: Batch) -> tuple[int | None, ...]:
    return native if isinstance(native, tuple) else (native,) * len(batch.values)


def split_into_blocks(
    served: Mapping[int, Sequence[ServedPoint]],
    columns: Sequence[int],
    *,
    class_of: Callable[[ServedPoint], int],
    deadband_of: Callable[[ServedPoint], float],
) -> tuple[Block, ...]:
    """Split the `columns` of a batch into blocks, in order.

    `served` holds the served points by column. Points of class 0 are omitted.
    """
    entries = [
        (point, row, event_class)
        for row, column in enumerate(columns)
        for point in served.get(column, ())
        if (event_class := class_of(point))
    ]
    blocks = []
    for _, alike in groupby(entries, key=_block_key):
        chosen, rows, classes = zip(*alike, strict=True)
        deadbands = tuple(map(deadband_of, chosen))
        blocks.append(
            build_block(chosen, rows, event_class=classes[0], deadbands=deadbands if any(deadbands) else None)
        )
    return tuple(blocks)


def build_block(
    served: Sequence[ServedPoint],
    rows: Sequence[int] | None = None,
    *,
    event_class: int = 0,
    deadbands: tuple[float, ...] | None = None,
) -> Block:
    """Build a block from points of the same kind.

    `rows` is None if the batch has all columns of their layout.
    """
    scales = tuple([point.scale for point in served])
    return Block(
        shown=tuple(served),
        rows=tuple([point.column for point in served] if rows is None else rows),
        points=tuple([point.index for point in served]),
        event_class=event_class,
        deadbands=deadbands,
        scales=None if {*scales} == {1.0} else scales,
        is_columnar=all(map(_is_columnar, served)),
    )


def _is_columnar(point: ServedPoint) -> bool:
    kind = point.family.flags
    if kind is Flags.BINARY or kind is Flags.OUTPUT:
        return point.divisor is not None or point.conversion.point.kind is PointKind.MEASUREMENT
    return not (kind is Flags.NONE or kind is Flags.DOUBLE or point.is_tally)


def _block_key(entry: tuple[ServedPoint, int, int]) -> tuple[object, ...]:
    point, _, event_class = entry
    return (
        event_class,
        point.family.key,
        point.event_variation,
        point.only_last,
        point.has_native,
        point.is_tally,
    )
