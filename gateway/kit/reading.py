"""The values of one response, and how the responses of a scan are joined."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from operator import itemgetter
from typing import Any, Final, TypeAlias, TypeVar

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Times
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.values.limit import Limit, apply_limit

_T = TypeVar("_T")
Cell: TypeAlias = tuple[Value, Quality, int | None]  # with the source time
Picker: TypeAlias = Callable[[Sequence[Any]], tuple[Any, ...]]


class Reading(msgspec.Struct, frozen=True, kw_only=True):
    """The values of a response or of a whole scan, like the columns of a `Batch`."""

    values: tuple[Value, ...]
    quality: Quality | tuple[Quality, ...] = q.GOOD
    source_time_ns: Times = None
    reason: str = ""  # human-readable reason for any bad values
    columns: Sequence[int] | None = None  # None for all tags in order; must not be modified later
    monotonic_ns: int | None = None  # when the response arrived, if the driver has held it back

    def column_numbers(self) -> Sequence[int]:
        """Return the layout's column for each value."""
        return range(len(self.values)) if self.columns is None else self.columns

    def cells(self) -> Iterable[tuple[int, Cell]]:
        """Return each column with its value, quality and source time."""
        count = len(self.values)
        times: tuple[int | None, ...] = _spread(self.source_time_ns, count)
        cells = zip(self.values, _spread(self.quality, count), times, strict=True)
        return zip(self.column_numbers(), cells, strict=True)

    def with_cells(self, cells: Mapping[int, Cell]) -> Reading:
        """Return a copy in which the given columns are replaced."""
        values, quality, times = zip(*[cells.get(column, cell) for column, cell in self.cells()], strict=True)
        source_ns = None if times.count(None) == len(times) else times
        return msgspec.structs.replace(self, values=values, quality=quality, source_time_ns=source_ns)

    def as_stale(self) -> Reading:
        """Return a copy in which every value that is not bad is `uncertain/stale`."""
        quality = (
            tuple(map(_stale, self.quality)) if isinstance(self.quality, tuple) else _stale(self.quality)
        )
        return msgspec.structs.replace(self, quality=quality)

    def limited(self, limits: Mapping[int, Limit]) -> Reading:
        """Return a copy with the ranges applied, which are keyed by column."""
        if self.columns is not None:
            limits = {row: limits[column] for row, column in enumerate(self.columns) if column in limits}
        values, qualities = list(self.values), list(_spread(self.quality, len(self.values)))
        for row, limit in limits.items():
            values[row], qualities[row] = apply_limit(values[row], qualities[row], limit)
        return msgspec.structs.replace(self, values=tuple(values), quality=tuple(qualities))


OnReading: TypeAlias = Callable[[Reading], None]
"""A callback that receives each `Reading` from a device."""


def picker(indexes: Sequence[int]) -> Picker:
    """Return a function that selects the items at `indexes`, always as a tuple."""
    if len(indexes) > 1:
        return itemgetter(*indexes)
    return lambda items: tuple(items[index] for index in indexes)


class Joiner:
    """Joins responses in the order of a layout. The order is cached, because scans repeat their requests."""

    def __init__(self, width: int) -> None:
        self._width: Final = width
        self._inputs: list[Sequence[int] | None] | None = None
        self._columns: tuple[int, ...] | None = None
        self._pick: Picker = tuple

    def join(self, readings: Sequence[Reading]) -> Reading:
        """Return one reading, without `columns` if it has all. A repeated column keeps its last value."""
        if len(readings) == 1 and readings[0].columns is None:
            return readings[0]
        if (inputs := [reading.columns for reading in readings]) != self._inputs:
            given = list(chain.from_iterable(reading.column_numbers() for reading in readings))
            rows = {column: row for row, column in enumerate(given)}
            columns = sorted(rows)
            if columns and (columns[0] < 0 or columns[-1] >= self._width):
                raise ValueError(f"columns: found {columns[0]}..{columns[-1]}, expected 0..{self._width - 1}")
            self._inputs, self._columns = inputs, None if len(columns) == self._width else tuple(columns)
            self._pick = tuple if columns == given else picker([rows[column] for column in columns])
        if len(readings) == 1 and self._pick is tuple:  # already in order
            return msgspec.structs.replace(readings[0], columns=self._columns)
        values: list[Value] = []
        for reading in readings:
            values += reading.values
        return Reading(
            columns=self._columns,
            values=self._pick(values),
            quality=self._join([reading.quality for reading in readings] or [q.GOOD], readings),
            source_time_ns=self._join([reading.source_time_ns for reading in readings] or [None], readings),
        )

    def _join(self, parts: list[Any], readings: Sequence[Reading]) -> Any:
        """Join qualities or times, each of which is a tuple or one item for a whole reading."""
        if not isinstance(parts[0], tuple) and parts.count(parts[0]) == len(parts):
            return parts[0]
        items: list[Any] = []
        for part, reading in zip(parts, readings, strict=True):
            items += _spread(part, len(reading.values))
        return self._pick(items)


def _spread(items: _T | tuple[_T, ...], count: int) -> tuple[_T, ...]:
    return items if isinstance(items, tuple) else (items,) * count


def _stale(quality: Quality) -> Quality:
    return quality if q.is_bad(quality) else q.worst(quality, q.UNCERTAIN | q.STALE)
