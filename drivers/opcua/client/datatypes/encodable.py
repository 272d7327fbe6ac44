"""Convert a command's value to the node's OPC UA type, so that a value that was read can be written back
unchanged.
"""

from __future__ import annotations

import base64
import binascii
import datetime
import re
import sys
import uuid
from typing import Any, Final

from drivers.opcua.client.addressing.address import parse_address
from drivers.opcua.client.datatypes.custom_types import StructureType, write_structure
from drivers.opcua.client.datatypes.values import INTEGER_RANGES, NEVER_NS, REPLACEMENT
from drivers.opcua.matrices import flatten, index_text, rank_of
from drivers.opcua.wire.binary import EPOCH_TICKS
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    NULL_VARIANT,
    BuiltInType,
    ExpandedNodeId,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core.point import Value

_FLOAT_TYPES: Final = frozenset({BuiltInType.FLOAT, BuiltInType.DOUBLE})
_SINGLE_MAX: Final = 3.4028235e38  # the largest Float, rounded as tags display it
_EXACT_FLOATS: Final = 2**53  # a float of this magnitude or more may be a rounded integer
_NEVER_FROM_NS: Final = 253_402_300_799 * 10**9  # 9999-12-31T23:59:59Z
_NULLABLE: Final = frozenset(
    {
        BuiltInType.STRING,
        BuiltInType.XML_ELEMENT,
        BuiltInType.BYTE_STRING,
        BuiltInType.DATE_TIME,
        BuiltInType.EXTENSION_OBJECT,
    }
)
_FRACTION: Final = re.compile(r"\.(\d{1,9})")
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


def to_variant(
    kind: BuiltInType | StructureType, value: Value, *, is_array: bool = False, rank: int = 0
) -> Variant:
    """Convert a command's value to a Variant. Raises ValueError, which says what the server accepts.

    Nested lists are a multi-dimensional array. A `rank` above 0 is the required number of dimensions.
    """
    sent = BuiltInType.EXTENSION_OBJECT if isinstance(kind, StructureType) else kind
    if not is_array:
        if isinstance(value, list) and sent is not BuiltInType.VARIANT:
            raise ValueError(f"found an array, but the server expects a single {kind.name}")
        scalar = encodable(kind, value)
        return scalar if isinstance(scalar, Variant) else Variant(sent, scalar)
    if not isinstance(value, list):
        raise ValueError(f"found {_describe_value(value)}, but the server expects an array of {kind.name}")
    if rank <= 0:  # the elements of an array of Variants may be arrays themselves
        rank = 1 if sent is BuiltInType.VARIANT else rank_of(value)
    elements, dimensions = flatten(value, rank)
    converted = []
    for offset, element in enumerate(elements):
        try:
            converted.append(encodable(kind, element))
        except ValueError as error:
            raise ValueError(f"{index_text(offset, dimensions)}: {error}") from None
    return Variant(sent, converted, dimensions if rank > 1 else None)


def encodable(kind: BuiltInType | StructureType, value: Value) -> Any:
    """Convert a scalar to the form that the codec encodes.

    Raises ValueError, which says what the server accepts.
    """
    if isinstance(kind, StructureType):
        return write_structure(kind, value, encodable)
    if kind is BuiltInType.VARIANT:
        return _infer_variant(value)
    if value is None and kind in _NULLABLE:
        return None
    if kind in INTEGER_RANGES:
        return _to_integer(kind, value)
    if kind is BuiltInType.BOOLEAN and (isinstance(value, bool) or value in (0, 1)):
        return bool(value)
    if kind in _FLOAT_TYPES and isinstance(value, int | float) and not isinstance(value, bool):
        if abs(value) > (_SINGLE_MAX if kind is BuiltInType.FLOAT else sys.float_info.max):
            raise ValueError(f"the value is out of range for the server's type {kind.name}")
        return float(value)
    if kind is BuiltInType.BYTE_STRING and isinstance(value, str | bytes):
        try:  # inside an object, bytes arrive as base64 text
            return value if isinstance(value, bytes) else base64.b64decode(value, validate=True)
        except binascii.Error:
            raise ValueError(f"found {value!r}, expected base64 text") from None
    if isinstance(value, str) and kind in _FROM_TEXT:
        if REPLACEMENT in value:  # writing it back would overwrite the characters that could not be decoded
            raise ValueError(f"found {value!r}, expected text without the replacement character U+FFFD")
        try:
            return _FROM_TEXT[kind](value)
        except (ValueError, KeyError, AttributeError, OverflowError):
            raise ValueError(f"found {value!r}, expected {_EXAMPLES[kind]}") from None
    raise ValueError(f"cannot convert {_describe_value(value)} to the server's type {kind.name}")


def _to_integer(kind: BuiltInType, value: Value) -> int:
    if not isinstance(value, int | float) or (isinstance(value, float) and not value.is_integer()):
        hint = "; with `scale`, `type: int` rounds the raw value" if isinstance(value, float) else ""
        raise ValueError(f"cannot convert {_describe_value(value)} to the server's type {kind.name}{hint}")
    low, high = INTEGER_RANGES[kind]
    if not low <= value <= high:
        raise ValueError(f"the value is out of range for the server's type {kind.name}: {low} to {high}")
    if isinstance(value, float) and abs(value) >= _EXACT_FLOATS:
        raise ValueError(f"found the float {value!r}, which may be rounded, expected an integer: type: int")
    return int(value)


def _infer_variant(value: Value) -> Variant:
    """Return a Variant whose type is inferred from the value, for a node that accepts any type."""
    if value is None:
        return NULL_VARIANT
    if isinstance(value, list):
        return _infer_array(value)
    if isinstance(value, bool):
        return Variant(BuiltInType.BOOLEAN, value)
    if isinstance(value, int):
        kind = BuiltInType.INT64 if value < 1 << 63 else BuiltInType.UINT64
        return Variant(kind, _to_integer(kind, value))
    if isinstance(value, float):
        return Variant(BuiltInType.DOUBLE, value)
    if isinstance(value, str):
        return Variant(BuiltInType.STRING, encodable(BuiltInType.STRING, value))
    if isinstance(value, bytes):
        return Variant(BuiltInType.BYTE_STRING, value)
    raise ValueError(
        f"found {_describe_value(value)}, but the server does not specify the type to write it as"
    )


def _infer_array(array: list[Value]) -> Variant:
    """Return an array of a single type if that is lossless, otherwise an array of Variants."""
    try:
        elements, dimensions = flatten(array, rank_of(array))
    except ValueError:  # ragged: an array of arrays
        elements, dimensions = array, (len(array),)
    parts = [_infer_variant(element) for element in elements]
    kinds, shape = {part.type for part in parts}, dimensions if len(dimensions) > 1 else None
    if not any(part.is_array for part in parts):
        if len(kinds) == 1 and BuiltInType.NULL not in kinds:
            return Variant(parts[0].type, [part.value for part in parts], shape)
        is_mixed = kinds == {BuiltInType.INT64, BuiltInType.DOUBLE}
        if is_mixed and all(float(part.value) == part.value for part in parts):
            return Variant(BuiltInType.DOUBLE, [float(part.value) for part in parts], shape)
    return Variant(BuiltInType.VARIANT, parts, shape)


def _parse_time(text: str) -> int:
    """Parse an ISO 8601 time with nanosecond precision, which `datetime` lacks."""
    fraction = _FRACTION.search(text)
    moment = datetime.datetime.fromisoformat(_FRACTION.sub("", text))
    if moment.tzinfo is None:
        raise ValueError("no time zone")
    seconds = (moment - _EPOCH) // datetime.timedelta(seconds=1)
    time_ns = seconds * 10**9 + int((fraction[1] if fraction else "").ljust(9, "0"))
    if time_ns < -EPOCH_TICKS * 100:
        raise ValueError("before 1601")
    return NEVER_NS if time_ns >= _NEVER_FROM_NS else time_ns


def _parse_node_id(text: str) -> NodeId:
    address = parse_address(text)
    if address.path or address.uri is not None:
        raise ValueError("not a NodeId with a namespace index")
    return NodeId(address.namespace, address.identifier)


def _parse_expanded_node_id(text: str) -> ExpandedNodeId:
    address = parse_address(text)
    if address.path:
        raise ValueError("not a NodeId")
    return ExpandedNodeId(NodeId(address.namespace, address.identifier), address.uri)


_FROM_TEXT: Final[dict[BuiltInType, Any]] = {
    BuiltInType.STRING: str,
    BuiltInType.XML_ELEMENT: str,
    BuiltInType.LOCALIZED_TEXT: LocalizedText,
    BuiltInType.QUALIFIED_NAME: lambda text: QualifiedName(0, text),
    BuiltInType.DATE_TIME: _parse_time,
    BuiltInType.GUID: uuid.UUID,
    BuiltInType.NODE_ID: _parse_node_id,
    BuiltInType.EXPANDED_NODE_ID: _parse_expanded_node_id,
    BuiltInType.STATUS_CODE: lambda text: int(StatusCode[text]),
}
_EXAMPLES: Final = {
    BuiltInType.DATE_TIME: "a time such as 2027-01-15T08:00:00Z, not before 1601",
    BuiltInType.GUID: "a GUID such as 09087e75-8e5e-499b-954f-f2a9603db28a",
    BuiltInType.NODE_ID: "a NodeId such as ns=2;s=Temp",
    BuiltInType.EXPANDED_NODE_ID: "a NodeId such as ns=2;s=Temp",
    BuiltInType.STATUS_CODE: "a status such as Good",
}


def _describe_value(value: Value) -> str:
    if isinstance(value, list):
        return "an array"
    return "an object" if isinstance(value, dict) else repr(value)
