"""Values as people type them to a simulator."""

from __future__ import annotations

import json

from gateway.core.point import Value, ValueType


def read_value(text: str) -> Value:
    """JSON where it is: 12, 1.5, true; else text."""
    try:
        value = json.loads(text)
    except ValueError:
        value = text
    if isinstance(value, bool | int | float | str):
        return value
    raise ValueError(f"found {text!r}, expected a number, true, false or a text")


def read_value_for(kind: ValueType, text: str) -> Value:
    """The same for a point of this type. Raises ValueError for a text where there are numbers."""
    if kind is ValueType.STRING:
        return text
    if kind is ValueType.BYTES:
        return text.encode()
    value = read_value(text)
    if isinstance(value, str):
        raise ValueError(f"found {text!r}, expected a number, true or false")
    return value
