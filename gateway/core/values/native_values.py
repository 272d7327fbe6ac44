"""Converts a point's value to the elements that a receiver with a fixed `NativeType` can hold."""

from __future__ import annotations

import math
from typing import Any, Final

from gateway.core.native_type import Element
from gateway.core.point import Value
from gateway.core.values.dates import parse_date_ns

_RANGES: Final = {Element.INT: range(-(1 << 63), 1 << 63), Element.UINT64: range(1 << 64)}
_CLASSES: Final = {Element.BOOL: bool, Element.FLOAT: float, Element.STRING: str, Element.BYTES: bytes}


def typed_element(element: Element, value: Value) -> Any:
    """Return a value in the element's type, and a date as nanoseconds since 1970.

    A missing float is NaN. Raises `ValueError` for any other value that the type cannot hold exactly.
    """
    if element is Element.DATETIME:
        return parse_date_ns(value)
    if type(value) is _CLASSES.get(element):
        return value
    if element is Element.FLOAT and value is None:
        return math.nan
    if type(value) is int or (type(value) is float and value.is_integer()):
        if int(value) in _RANGES.get(element, ()):
            return int(value)
        if element is Element.FLOAT and abs(value) <= 1 << 1023 and float(value) == value:
            return float(value)
    raise ValueError(f"found {value!r:.40}, expected a value of type {element.value}")


def typed_array(element: Element, rank: int, value: Value) -> tuple[list[Any], tuple[int, ...]]:
    """Return the elements of nested lists, row by row, and their dimensions. Raises `ValueError`."""
    items, dimensions = [value], []
    for _ in range(rank):
        rows = [row for row in items if isinstance(row, list)]
        if len(rows) != len(items) or len(set(map(len, rows))) > 1:
            raise ValueError(f"found {value!r:.40}, expected an array of rank {rank}")
        dimensions.append(len(rows[0]) if rows else 0)
        items = [item for row in rows for item in row]
    return [typed_element(element, item) for item in items], tuple(dimensions)
