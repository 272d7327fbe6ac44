"""The datatypes and value fields of metrics with a native type (Sparkplug 3.0 §6.4.16 and §6.4.17)."""

from __future__ import annotations

import struct
from typing import Any, Final

from gateway.core.native_type import Element, NativeType
from gateway.core.point import Point, Value
from gateway.core.values.native_values import typed_array
from gateway.kit.sparkplug.wire.encoders import UnencodableError, encode_unsigned
from gateway.kit.sparkplug.wire.payload import DataType
from gateway.kit.sparkplug.wire.protobuf import encode_delimited

NS_PER_MS: Final = 10**6
_BYTES_FIELD: Final = 16
_DATATYPES: Final = {  # by element and rank
    (Element.UINT64, 0): DataType.UINT64,
    (Element.DATETIME, 0): DataType.DATE_TIME,
    (Element.BOOL, 1): DataType.BOOLEAN_ARRAY,
    (Element.INT, 1): DataType.INT64_ARRAY,
    (Element.UINT64, 1): DataType.UINT64_ARRAY,
    (Element.FLOAT, 1): DataType.DOUBLE_ARRAY,
    (Element.STRING, 1): DataType.STRING_ARRAY,
    (Element.DATETIME, 1): DataType.DATE_TIME_ARRAY,
}
NATIVE_TYPES: Final[dict[int | None, NativeType]] = {
    **dict.fromkeys(range(DataType.INT8_ARRAY, DataType.UINT64_ARRAY), NativeType(Element.INT, 0)),
    DataType.FLOAT_ARRAY: NativeType(Element.FLOAT, 0),
    **{kind: NativeType(element, 0 if rank else None) for (element, rank), kind in _DATATYPES.items()},
}
"""The native type of each datatype that has one."""

_FORMATS: Final = {Element.INT: "q", Element.UINT64: "Q", Element.FLOAT: "d", Element.DATETIME: "Q"}


def native_datatype(point: Point) -> DataType | None:
    """Return the datatype for a tag's native type. There is none for matrices and arrays of bytes."""
    native = point.native_type
    return None if native is None else _DATATYPES.get((native.element, native.rank))


def encode_native(native: NativeType, value: Value) -> bytes:
    """Encode the value field of a metric. Raises `UnencodableError`."""
    try:
        items, _ = typed_array(native.element, native.rank, value)
        if native.element is Element.DATETIME:
            items = [time_ns // NS_PER_MS for time_ns in items]
        if not native.rank:
            return encode_unsigned(items[0])
        return encode_delimited(_BYTES_FIELD, _pack(native.element, items))
    except (ValueError, struct.error):
        raise UnencodableError from None


def _pack(element: Element, items: list[Any]) -> bytes:
    if element is Element.BOOL:
        bits = bytearray((len(items) + 7) // 8)
        for index, item in enumerate(items):
            bits[index // 8] |= item << 7 - index % 8
        return len(items).to_bytes(4, "little") + bits
    if element is Element.STRING:
        if any("\0" in item for item in items):  # it would end the element
            raise UnencodableError
        return "".join([f"{item}\0" for item in items]).encode()
    return struct.pack(f"<{len(items)}{_FORMATS[element]}", *items)
