"""Names and values in InfluxData's line protocol, following "Line protocol" in the
InfluxDB v2 documentation.
"""

from __future__ import annotations

import base64
from typing import Final

from gateway.core.point import Value
from gateway.core.quality import BAD, OVERFLOW, Quality, worst
from gateway.pipeline.translate.payload import encode

INTEGER_MIN: Final = -(2**63)
INTEGER_MAX: Final = 2**63 - 1
RESERVED: Final = "time"  # see "Naming restrictions"; a leading underscore is reserved too
NAME_EXPECTED: Final = (
    "a name that is not 'time', does not start with _ or #, has no line breaks, and does not end with a "
    "backslash"
)


def measurement(name: str) -> bytes:
    """Escape commas and spaces in a measurement name (see "Special characters" in the documentation)."""
    return _escape(name, ", ")


def key(name: str) -> bytes:
    """Escape commas, equals signs and spaces in a tag key, tag value or field key."""
    return _escape(name, ",= ")


def is_name(name: str) -> bool:
    """Return whether the name is valid as a measurement or key and is read back unchanged."""
    is_free = name != RESERVED and not name.startswith(("_", "#"))
    return bool(name) and is_free and "\n" not in name and not name.endswith("\\")


def is_tag_value(text: str) -> bool:
    """Return whether the text is valid as a tag value. Empty values are omitted instead."""
    return "\n" not in text and not text.endswith("\\")


def field_value(value: Value, *, is_float: bool = False) -> bytes:
    """Encode a finite field value: integers with `i` unless `is_float`, strings quoted, bytes as base64.

    Line protocol has no line breaks, so each is written as a backslash and an n.
    """
    if isinstance(value, bytes):
        value = base64.b64encode(value).decode()
    elif isinstance(value, list | dict):
        value = encode(value).decode()
    if isinstance(value, str):
        text = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
        return b'"' + text.encode() + b'"'
    if isinstance(value, int) and not isinstance(value, bool) and not is_float:
        return encode(value) + b"i"
    return encode(value)


def representable(value: Value, quality: Quality) -> tuple[Value, Quality]:
    """Return the value and quality, or None with bad/overflow for an integer outside
    the signed 64-bit range.
    """
    if isinstance(value, int) and not INTEGER_MIN <= value <= INTEGER_MAX:
        return None, worst(quality, BAD | OVERFLOW)
    return value, quality


def _escape(text: str, characters: str) -> bytes:
    for character in characters:
        text = text.replace(character, "\\" + character)
    return text.encode()
