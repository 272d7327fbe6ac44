"""Type conversions for the operands of event filters (Part 4, 7.7.3)."""

from __future__ import annotations

import re
import uuid
from typing import Any, Final

from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, QualifiedName, Variant

B = BuiltInType
PRECEDENCE: Final = (
    B.DOUBLE, B.FLOAT, B.INT64, B.UINT64, B.INT32, B.UINT32, B.STATUS_CODE, B.INT16, B.UINT16, B.SBYTE,
    B.BYTE, B.BOOLEAN, B.GUID, B.STRING, B.EXPANDED_NODE_ID, B.NODE_ID, B.LOCALIZED_TEXT, B.QUALIFIED_NAME,
)  # fmt: skip
"""Type precedence: operands of different types are converted to the type that comes first here."""

_RANGES: Final = {
    B.SBYTE: (-(1 << 7), 1 << 7), B.BYTE: (0, 1 << 8), B.INT16: (-(1 << 15), 1 << 15), B.UINT16: (0, 1 << 16),
    B.INT32: (-(1 << 31), 1 << 31), B.UINT32: (0, 1 << 32), B.INT64: (-(1 << 63), 1 << 63),
    B.UINT64: (0, 1 << 64), B.STATUS_CODE: (0, 1 << 32),
}  # fmt: skip
_NODE_ID: Final = re.compile(r"(?:ns=([0-9]{1,5});)?([is])=(.{1,4096})", re.ASCII | re.DOTALL)


def convert_value(value: Variant, kind: int) -> Variant | None:
    """Convert a value to another built-in type. Return None if that is not possible."""
    if value.type == kind:
        return value
    try:
        result = _convert(value.value, kind)
    except (ValueError, TypeError, OverflowError):
        return None
    return None if result is None else Variant(BuiltInType(kind), result)


def to_common_type(first: Variant, second: Variant) -> tuple[Any, Any] | None:
    """Return both values converted to a common type for comparison, or None if there is no common type."""
    if first.type is not second.type:
        if first.type not in PRECEDENCE or second.type not in PRECEDENCE:
            return None
        kind = min(first.type, second.type, key=PRECEDENCE.index)
        left, right = convert_value(first, kind), convert_value(second, kind)
        if left is None or right is None:
            return None
        first, second = left, right
    return first.value, second.value


def _convert(value: Any, kind: int) -> Any:
    if kind in _RANGES:
        number = round(value) if isinstance(value, float) else int(value)
        low, high = _RANGES[BuiltInType(kind)]
        return number if low <= number < high else None
    if kind in {B.DOUBLE, B.FLOAT}:
        return float(value)
    if kind == B.BOOLEAN:
        if isinstance(value, str):
            return {"true": True, "1": True, "false": False, "0": False}.get(value.lower())
        return bool(value) if isinstance(value, int | float) else None
    if kind == B.STRING:
        return _text(value)
    if kind == B.GUID:
        return uuid.UUID(value) if isinstance(value, str) else None
    if kind in {B.NODE_ID, B.EXPANDED_NODE_ID}:
        return _node_id(value) if isinstance(value, str) else None
    if kind == B.LOCALIZED_TEXT:
        return LocalizedText(_text(value))
    return None


def _text(value: Any) -> str | None:
    if isinstance(value, LocalizedText):
        return value.text
    if isinstance(value, QualifiedName):
        return value.name
    if isinstance(value, NodeId):
        namespace, identifier = value
        start = f"ns={namespace};" if namespace else ""
        if isinstance(identifier, int):
            return f"{start}i={identifier}"
        return f"{start}s={identifier}" if isinstance(identifier, str) else None
    if isinstance(value, bool):
        return str(value).lower()
    return str(value) if isinstance(value, str | int | float | uuid.UUID) else None


def _node_id(text: str) -> NodeId | None:
    match = _NODE_ID.fullmatch(text)
    if match is None:
        return None
    identifier = int(match[3]) if match[2] == "i" else match[3]
    return NodeId(int(match[1] or 0), identifier)
