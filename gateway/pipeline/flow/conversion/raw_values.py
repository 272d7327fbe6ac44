"""Applies the `encoding`, `invalid` and `scale` of a layout's tags to the driver's batches."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from gateway.core.batch import Batch
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.values.raw_conversion import RawConversion

_Rows = tuple[tuple[Value, ...], Quality | tuple[Quality, ...]]


class BlockConversions:
    """The conversions of one layout. Values that a scan repeats are not converted again."""

    __slots__ = ("_converted", "_raw", "by_column")

    def __init__(self, by_column: Mapping[int, RawConversion]) -> None:
        self.by_column: Final = by_column
        self._raw: _Rows = (), 0  # the last complete batch
        self._converted: _Rows = (), 0

    def apply(self, batch: Batch) -> None:
        """Replace the batch's raw values and their qualities."""
        raw, by_column = (batch.values, batch.quality), self.by_column
        if batch.columns is None:
            if raw != self._raw:
                self._raw, self._converted = raw, self._convert_scan(batch)
            batch.values, batch.quality = self._converted
        elif not by_column.keys().isdisjoint(batch.columns):
            values, qualities = list(batch.values), list(batch.quality_column())
            for row, column in enumerate(batch.columns):
                if column in by_column:
                    values[row], qualities[row] = by_column[column].read(values[row], qualities[row])
            batch.values, batch.quality = _rows(values, qualities)

    def _convert_scan(self, batch: Batch) -> _Rows:
        values, qualities = list(batch.values), list(batch.quality_column())
        (last_raw, raw_quality), (last, quality) = self._raw, self._converted
        is_comparable = bool(last_raw) and raw_quality == batch.quality
        last_qualities = quality if isinstance(quality, tuple) else (quality,) * len(last)
        for column, conversion in self.by_column.items():
            if is_comparable and values[column] == last_raw[column]:
                values[column], qualities[column] = last[column], last_qualities[column]
            else:
                values[column], qualities[column] = conversion.read(values[column], qualities[column])
        return _rows(values, qualities)


def _rows(values: list[Value], qualities: list[Quality]) -> _Rows:
    is_uniform = qualities.count(qualities[0]) == len(qualities)
    return tuple(values), qualities[0] if is_uniform else tuple(qualities)
