"""Checks a driver's `Reading`, so that a mistake in one driver cannot reach the journal and its readers."""

from __future__ import annotations

from collections.abc import Sequence
from types import NoneType
from typing import Final

from msgspec.structs import replace

from gateway.core import quality as q
from gateway.core.point import Layout, Value, ValueType
from gateway.kit.reading import Reading

_CLASSES: Final[dict[ValueType, tuple[type, ...]]] = {
    ValueType.BOOL: (bool, NoneType),
    ValueType.INT: (int, NoneType),
    ValueType.FLOAT: (float, int, NoneType),
    ValueType.STRING: (str, NoneType),
    ValueType.BYTES: (bytes, bytearray, NoneType),
    ValueType.STRUCTURE: (list, tuple, dict, int, float, str, bytes, NoneType),
}
_FIELDS: Final = (("values", None), ("quality", {int}), ("source_time_ns", {int, NoneType}))


class ReadingChecker:
    """Checks the readings of one layout."""

    def __init__(self, layout: Layout) -> None:
        self._layout: Final = layout
        self._classes: Final = [_CLASSES[raw_type] for raw_type in layout.raw_types]

    def check(self, reading: Reading, columns: Sequence[int]) -> Reading:
        """Return the reading with lists copied, and with values of the wrong type marked as bad.

        Raises `ValueError` if it is malformed.
        """
        for field, allowed in _FIELDS:
            items = getattr(reading, field)
            if allowed and type(items) in allowed:
                continue
            if isinstance(items, list):  # the driver may reuse it
                items = tuple(items)
                reading = replace(reading, **{field: items})
            if not isinstance(items, tuple) or (allowed and not allowed.issuperset(map(type, items))):
                raise ValueError(
                    f"{field}: found {items!r:.60}, expected {'integers' if allowed else 'a tuple'}"
                )
            if len(items) != len(columns):
                raise ValueError(f"found {len(items)} items, expected {len(columns)}: one for each column")
        if not self._classes or all(map(isinstance, reading.values, map(self._classes.__getitem__, columns))):
            return reading
        types = self._layout.raw_types
        wrong = {column: cell for column, cell in reading.cells() if not _fits(cell[0], types[column])}
        if not wrong:
            return reading
        first = min(wrong)
        tag, found = self._layout.declared_points[first].tag, type(wrong[first][0]).__name__
        reason = reading.reason or f"{tag}: the driver returned {found}, expected {types[first].value}"
        return replace(reading, reason=reason).with_cells(
            {
                column: (None, quality if q.is_bad(quality) else q.BAD | q.INVALID, time_ns)
                for column, (_, quality, time_ns) in wrong.items()
            }
        )


def _fits(value: Value, raw_type: ValueType) -> bool:
    if raw_type is ValueType.INT and isinstance(value, float):
        return value.is_integer()
    if raw_type is ValueType.BOOL and isinstance(value, int):
        return value in {0, 1}
    return isinstance(value, _CLASSES[raw_type])
