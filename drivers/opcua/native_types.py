"""Arrays, unsigned 64-bit integers and dates as values of the server's variables.

A variable's *kind* fits one byte: its `BuiltInType`, plus `RANK_STEP` for each dimension of an array.
"""

from __future__ import annotations

import math
from typing import Final

from drivers.opcua.matrices import nest
from drivers.opcua.wire.binary import EPOCH_TICKS
from drivers.opcua.wire.values import BuiltInType, Variant
from gateway.core.native_type import Element, NativeType
from gateway.core.point import Value
from gateway.core.values.dates import format_date
from gateway.core.values.native_values import typed_array

RANK_STEP: Final = 32
_TYPES: Final = {
    Element.BOOL: BuiltInType.BOOLEAN,
    Element.INT: BuiltInType.INT64,
    Element.UINT64: BuiltInType.UINT64,
    Element.FLOAT: BuiltInType.DOUBLE,
    Element.STRING: BuiltInType.STRING,
    Element.BYTES: BuiltInType.BYTE_STRING,
    Element.DATETIME: BuiltInType.DATE_TIME,
}
_ELEMENTS: Final[dict[int, Element]] = {
    **dict.fromkeys(range(BuiltInType.SBYTE, BuiltInType.INT64), Element.INT),
    BuiltInType.FLOAT: Element.FLOAT,
    **{built_in: element for element, built_in in _TYPES.items()},
}
SCALAR_KINDS: Final[dict[int, BuiltInType]] = {
    kind: kind for kind in BuiltInType if kind is not BuiltInType.DATE_TIME
}
"""The kinds whose values need no conversion."""


def kind_of(native: NativeType) -> int:
    """Return the kind of the variable that serves a native type."""
    return _TYPES[native.element] + RANK_STEP * native.rank


def native_name(variant: Variant) -> str | None:
    """Return the `native` key for a tag that reads such values, or None if it needs none."""
    element = _ELEMENTS.get(variant.type)
    if element is None or len(variant.dimensions or ()) > 1:
        return None
    if variant.is_array:
        return NativeType(element, 0).name
    return element.value if element in {Element.UINT64, Element.DATETIME} else None


def to_variant(kind: int, value: Value) -> Variant:
    """Convert an array or a date. Raises `ValueError` if the variable cannot hold it."""
    rank, number = divmod(kind, RANK_STEP)
    items, dimensions = typed_array(_ELEMENTS[number], rank, value)
    if number == BuiltInType.DATE_TIME and min(items, default=0) // 100 <= -EPOCH_TICKS:
        raise ValueError(f"found {value!r:.40}, expected a date after 1601-01-01")
    return Variant(BuiltInType(number), items if rank else items[0], dimensions if rank > 1 else None)


def has_kind(variant: Variant, kind: int) -> bool:
    """Return whether a written value has the type and the number of dimensions of a variable."""
    rank = len(variant.dimensions or (0,)) if variant.is_array else 0
    return variant.type + RANK_STEP * rank == kind


def from_variant(variant: Variant) -> Value:
    """Convert a written value to a tag's value. Raises `ValueError`."""
    if not variant.is_array and variant.type is not BuiltInType.DATE_TIME:
        value: Value = variant.value
        return value
    items = list(variant.value) if variant.is_array else [variant.value]
    if any(item is None or (isinstance(item, float) and not math.isfinite(item)) for item in items):
        raise ValueError("found null, NaN or infinity, expected a value")
    values: list[Value] = list(map(format_date, items)) if variant.type is BuiltInType.DATE_TIME else items
    return nest(values, variant.dimensions or ()) if variant.is_array else values[0]
