"""The JSON syntax of the primitive types. FHIR R4, "Data Types", "Primitive Types"."""

from __future__ import annotations

import calendar
import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final, NamedTuple

_YEAR: Final = r"(?!0000)\d{4}"
_DATE: Final = rf"{_YEAR}(?:-(?:0[1-9]|1[0-2])(?:-(?:0[1-9]|[12]\d|3[01])"
_CLOCK: Final = r"(?:[01]\d|2[0-3]):[0-5]\d:(?:[0-5]\d|60)(?:\.\d+)?"
_ZONE: Final = r"(?:Z|[+-](?:0\d|1[0-3]):[0-5]\d|[+-]14:00)"
_SPACES: Final = frozenset(" \t\r\n")
_BASE64: Final = re.compile(r"[0-9a-zA-Z+/]*={0,2}", re.ASCII)
# characters that are not allowed in strings
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff]")


class Primitive(NamedTuple):
    """A primitive type: its validity predicate and its description for messages."""

    is_valid: Callable[[Any], object]  # the result is used as a truth value
    expected: str


def _text(pattern: str) -> Callable[[Any], object]:
    match = re.compile(pattern, re.ASCII).fullmatch
    return lambda value: type(value) is str and match(value)


def _day(pattern: str) -> Callable[[Any], object]:
    """Return a predicate for dates that also checks the calendar, so that 2026-02-30 is invalid."""
    match = re.compile(pattern, re.ASCII).fullmatch

    def is_valid(value: Any) -> bool:
        if type(value) is not str or not match(value):
            return False
        day = value[8:10]
        return day <= "28" or int(day) <= calendar.monthrange(int(value[:4]), int(value[5:7]))[1]

    return is_valid


def _integer(low: int) -> Callable[[Any], bool]:
    return lambda value: type(value) is int and low <= value < 2**31


def _is_string(value: Any) -> bool:
    if type(value) is not str or not value or value.isspace():
        return False
    return value.isprintable() or _CONTROL.search(value) is None


def _is_base64(value: Any) -> bool:
    if type(value) is not str or not value:
        return False
    packed = value if _SPACES.isdisjoint(value) else "".join(value.split())
    return len(packed) % 4 == 0 and packed != "" and _BASE64.fullmatch(packed) is not None


_DATE_TIME: Final = "a date, or a timestamp with seconds and a time zone: 2026-01-31T08:05:00+01:00"
_STRING: Final = Primitive(_is_string, "a non-empty string")
_URI: Final = Primitive(_text(r"[^\s]+"), "a URI without whitespace")
PRIMITIVES: Final[Mapping[str, Primitive]] = {
    "base64Binary": Primitive(
        _is_base64, "base64: letters, digits, + and /, with a length that is a multiple of 4"
    ),
    "boolean": Primitive(lambda value: type(value) is bool, "true or false"),
    "canonical": _URI,
    "code": Primitive(_text(r"[^\s]+(?: [^\s]+)*"), "a code without leading, trailing or repeated spaces"),
    "date": Primitive(_day(rf"{_DATE})?)?"), "a date such as 2026-01-31"),
    "dateTime": Primitive(_day(rf"{_DATE}(?:T{_CLOCK}{_ZONE})?)?)?"), _DATE_TIME),
    "decimal": Primitive(lambda value: type(value) in (Decimal, int), "a number without quotes"),
    "id": Primitive(_text(r"[A-Za-z0-9.-]{1,64}"), "1 to 64 letters, digits, - or ."),
    "instant": Primitive(
        _day(rf"{_YEAR}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])T{_CLOCK}{_ZONE}"),
        "a timestamp with seconds and a time zone: 2026-01-31T08:05:00+01:00",
    ),
    "integer": Primitive(_integer(-(2**31)), "an integer"),
    "markdown": _STRING,
    "oid": Primitive(_text(r"urn:oid:[0-2](?:\.(?:0|[1-9]\d*))+"), "an OID such as urn:oid:1.2.840.10008"),
    "positiveInt": Primitive(_integer(1), "a positive integer"),
    "string": _STRING,
    "time": Primitive(_text(_CLOCK), "a time with seconds and without a time zone: 08:05:00"),
    "unsignedInt": Primitive(_integer(0), "a non-negative integer"),
    "uri": _URI,
    "url": _URI,
    "uuid": Primitive(
        _text(r"urn:uuid:[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"),
        "a lower-case UUID: urn:uuid:c757873d-ec9a-4326-a141-556f43239520",
    ),
    "xhtml": _STRING,
}
