"""Parses values that a user types into a simulator."""

from __future__ import annotations

import json

from gateway.core.point import Value, ValueType


def read_value(text: str) -> Value:
    """Parse `text` as a JSON scalar such as 12, 1.5 or true. Invalid JSON is returned as a string."""
    try:
        value = json.loads(text)
    except ValueError:
        value = text
    if isinstance(value, bool | int | float | str):
        return value
    raise ValueError(f"found {text!r}, expected a number, true, false or a string")


def read_value_for(kind: ValueType, text: str) -> Value:
    """Parse `text` for a tag of type `kind`. Raises ValueError if a numeric tag is given a string."""
    if kind is ValueType.STRING:
        return text
    if kind is ValueType.BYTES:
        return text.encode()
    value = read_value(text)
    if isinstance(value, str):
        raise ValueError(f"found {text!r}, expected a number, true or false")
    return value
