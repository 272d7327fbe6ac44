"""Values of a batch that become events of one kind: worked on together, column by column."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Any

import msgspec

from drivers.dnp3.quality import Flags
from drivers.dnp3.shown import ServedPoint, known_flags
from drivers.dnp3.wire.terms import STATE
from gateway.core.batch import Batch

_EACH_BY_ITSELF = frozenset({Flags.NONE, Flags.DOUBLE})


class Block(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Neighbours in a batch that are told alike."""

    shown: tuple[ServedPoint, ...]
    rows: tuple[int, ...]  # where their values are in the batch
    points: tuple[int, ...]  # their indexes
    event_class: int
    deadbands: tuple[float, ...] | None  # in the points' units; None: no point has one
    scales: tuple[float, ...] | None  # None: all are 1

    @property
    def first(self) -> ServedPoint:
        """What is the same for all of them can be seen from it."""
        return self.shown[0]

    def said(self, batch: Batch) -> tuple[Sequence[int], Sequence[Any]]:
        """As `ServedPoint.said` of each: flags, and values."""
        first, rows = self.first, self.rows
        kind = first.family.flags
        if kind in _EACH_BY_ITSELF or first.is_tally:
            return self._each(batch)
        quality, native = batch.quality, batch.native if first.has_native else None
        if isinstance(quality, tuple) or isinstance(native, tuple):
            qualities, natives = batch.quality_column(), _column(native, batch)
            flags = [known_flags(qualities[row], kind, natives[row]) for row in rows]
        else:
            flags = [known_flags(quality, kind, native)] * len(rows)
        values: list[Any] = [batch.values[row] for row in rows]
        if kind is Flags.BINARY or kind is Flags.OUTPUT:
            states = [one | STATE if value else one for one, value in zip(flags, values, strict=True)]
            return states, (0,) * len(rows)
        numbers = [value or 0 for value in values]  # a value that is not there has no number
        if self.scales is not None:
            numbers = [value / scale for value, scale in zip(numbers, self.scales, strict=True)]
        if kind is Flags.COUNTER and min(numbers) < 0:
            return self._each(batch)
        return flags, numbers

    def _each(self, batch: Batch) -> tuple[Sequence[int], Sequence[Any]]:
        qualities, natives = batch.quality_column(), _column(batch.native, batch)
        rows = zip(self.shown, self.rows, strict=True)
        said = [one.said(batch.values[row], qualities[row], natives[row]) for one, row in rows]
        return [flags for flags, _ in said], [value for _, value in said]


def _column(native: int | tuple[int | None, ...] | None, batch: Batch) -> tuple[int | None, ...]:
    return native if isinstance(native, tuple) else (native,) * len(batch.values)


def blocks_of(
    shown: Mapping[int, Sequence[ServedPoint]],
    columns: Sequence[int],
    *,
    class_of: Callable[[ServedPoint], int],
    deadband_of: Callable[[ServedPoint], float],
) -> tuple[Block, ...]:
    """What becomes of the `columns` of a batch, in their order. `shown`: by column; class 0: not wanted."""
    wanted = [
        (one, row, event_class)
        for row, column in enumerate(columns)
        for one in shown.get(column, ())
        if (event_class := class_of(one))
    ]
    found = []
    for _, alike in groupby(wanted, key=_treatment):
        chosen, rows, classes = zip(*alike, strict=True)
        deadbands = tuple(map(deadband_of, chosen))
        found.append(
            block_of(chosen, rows, event_class=classes[0], deadbands=deadbands if any(deadbands) else None)
        )
    return tuple(found)


def block_of(
    shown: Sequence[ServedPoint],
    rows: Sequence[int] | None = None,
    *,
    event_class: int = 0,
    deadbands: tuple[float, ...] | None = None,
) -> Block:
    """Points that are told alike. `rows`: None for a batch that has all columns of their layout."""
    scales = tuple([one.scale for one in shown])
    return Block(
        shown=tuple(shown),
        rows=tuple([one.column for one in shown] if rows is None else rows),
        points=tuple([one.index for one in shown]),
        event_class=event_class,
        deadbands=deadbands,
        scales=None if {*scales} == {1.0} else scales,
    )


def _treatment(wanted: tuple[ServedPoint, int, int]) -> tuple[object, ...]:
    one, _, event_class = wanted
    return event_class, one.family.key, one.event_variation, one.only_last, one.has_native, one.is_tally
