"""Converts the fields of a decoded message to the types of tags."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final, NamedTuple

from gateway.core import quality as q
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.values.raw_conversion import INCOMPLETE

# Limit (Messages): Characters in the value of a string tag.
# Beyond: The tag is `bad/overflow`.
TEXT_MAX: Final = 65_535
INT_MIN: Final = -(1 << 63)
INT_MAX: Final = (1 << 64) - 1
EXACT_FLOAT_MAX: Final = 1 << 53  # every integer up to here is a float

_INTEGER: Final = re.compile(r"([+-]?[0-9]{1,400})(?:\.0*)?")
_DECIMAL: Final = re.compile(r"[+-]?(?:(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:e[+-]?[0-9]++)?|nan|inf|infinity)")
PADDED_SIGN: Final = re.compile(r"^([+-]) ++(?=[0-9.,]++$)")  # scales send "-   1.25"
_BOOLEANS: Final = {
    **dict.fromkeys(("true", "on", "yes", "1"), True),
    **dict.fromkeys(("false", "off", "no", "0"), False),
}
_NO_VALUE_TEXTS: Final = frozenset({"", "null"})


class Flagged(NamedTuple):
    """The result of a conversion that is not simply a good value."""

    value: Value
    quality: Quality
    problem: str = ""  # "found …, expected …", if the field does not fit the tag


MISSING: Final = Flagged(None, q.BAD | q.NO_SUCH_ADDRESS)
"""The message does not have the field."""
NO_VALUE: Final = Flagged(None, q.BAD | q.INVALID)
"""The device says that it has no value: null, NaN, or a value in `invalid`."""


def with_quality(result: Any, quality: Quality, problem: str = "") -> Flagged:
    """Return the result of a conversion with a quality that is at best `quality`."""
    if not isinstance(result, Flagged):
        return Flagged(result, quality, problem)
    if result.quality & q.BAD:
        return result
    if result.quality == INCOMPLETE and quality == q.UNCERTAIN:  # else its other elements would count as good
        return Flagged(result.value, quality, problem)
    return Flagged(result.value, q.worst(result.quality, quality), result.problem or problem)


def describe(value: Any) -> str:
    """Return a short, printable description of a field for a message."""
    if value is None or isinstance(value, bool):
        return {None: "null", True: "true", False: "false"}[value]
    if isinstance(value, str):
        return f"the text {value[:40]!r}" + ("…" if len(value) > 40 else "")
    if isinstance(value, int) and value.bit_length() > 128:
        return f"an integer of {value.bit_length()} bits"
    if isinstance(value, int | float):
        return repr(value)
    names = {dict: "an object", list: "a list", bytes: "bytes", datetime: "a timestamp"}
    return names.get(type(value), "a value of an unsupported type")


def _mismatch(value: Any, expected: str, reason: Quality = q.INVALID) -> Flagged:
    if value is None or (isinstance(value, str) and value.strip() in _NO_VALUE_TEXTS):
        return NO_VALUE
    if isinstance(value, str) and value.startswith('{"'):
        expected += "; to read a field of JSON, set `at`"
    return Flagged(None, q.BAD | reason, f"found {describe(value)}, expected {expected}")


def to_number(value: Any) -> int | float | None:
    """Return a number, or the number that a text spells, or None. Booleans are not numbers."""
    if value.__class__ is int or value.__class__ is float:
        return value
    if isinstance(value, str):
        text = value.strip().lower()
        if match := _INTEGER.fullmatch(text):
            return int(match[1])
        if _DECIMAL.fullmatch(text):
            return float(text)
        if match := PADDED_SIGN.match(text):
            return to_number(match[1] + text[match.end() :])
    return None


def to_float(value: Any) -> float | Flagged:
    """Convert a field to a finite float. An integer that a float would round is rejected."""
    number = to_number(value)
    if number is None:
        return _mismatch(value, "a number")
    if isinstance(number, float):
        return number if math.isfinite(number) else NO_VALUE
    if number.bit_length() < 1024 and float(number) == number:
        return float(number)
    return _mismatch(value, "a number that a float holds exactly; use `type: int`", q.OVERFLOW)


def to_int(value: Any) -> int | Flagged:
    """Convert a field to an integer of 64 bits, signed or unsigned. A fraction is never rounded."""
    number = to_number(value)
    if number is None:
        return _mismatch(value, "an integer")
    if isinstance(number, float):
        if not math.isfinite(number):
            return NO_VALUE
        if not number.is_integer() or abs(number) >= EXACT_FLOAT_MAX:
            return _mismatch(value, "an integer; use `type: float`")
        return int(number)
    return number if INT_MIN <= number <= INT_MAX else _mismatch(value, "at most 64 bits", q.OVERFLOW)


def to_bool(value: Any) -> bool | Flagged:
    """Convert a boolean, 0 or 1, or a text such as ON to a boolean."""
    if isinstance(value, str):
        if (state := _BOOLEANS.get(value.strip().lower())) is not None:
            return state
    elif isinstance(value, int | float) and value in {0, 1}:
        return bool(value)
    return _mismatch(value, "true or false, on or off, yes or no, 1 or 0, or a name from `enum`")


def to_string(value: Any) -> str | Flagged:
    """Convert a field to text. Numbers, booleans and timestamps are spelled as in JSON."""
    if isinstance(value, str):
        if len(value) > TEXT_MAX:
            problem = f"found {len(value):,} characters, expected at most {TEXT_MAX:,}"
            return Flagged(None, q.BAD | q.OVERFLOW, problem)
        return value if _is_unicode(value) else _mismatch(value, "text in UTF-8")
    if isinstance(value, float) and not math.isfinite(value):
        return NO_VALUE
    if isinstance(value, float) or (isinstance(value, int) and value.bit_length() <= 128):
        return describe(value)
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, bytes):
        return to_string(value.hex())
    return _mismatch(value, "text" + ("; use `type: structure`" if isinstance(value, dict | list) else ""))


def _is_unicode(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def to_structure(value: Any) -> Value | Flagged:
    """Return a copy of an object or a list that contains only values which JSON can express.

    NaN and infinity become None, and make the result uncertain.
    """
    if not isinstance(value, dict | list):
        return _mismatch(value, "an object or a list")
    dropped: list[float] = []
    try:
        members = _member(value, dropped)
    except ValueError as error:
        return Flagged(None, q.BAD | q.INVALID, str(error))
    return Flagged(members, INCOMPLETE) if dropped else members


def _member(value: Any, dropped: list[float]) -> Value:
    if isinstance(value, list):
        return [_member(item, dropped) for item in value]
    if isinstance(value, dict):
        members = {str(_member(key, dropped)): _member(item, dropped) for key, item in value.items()}
        if len(members) != len(value):
            raise ValueError("found a key both as a number and as text, expected distinct keys")
        return members
    if isinstance(value, bool):
        return value
    convert = to_int if isinstance(value, int) else to_float if isinstance(value, float) else to_string
    result = convert(value)
    if not isinstance(result, Flagged):
        return result
    if result.problem:
        raise ValueError(result.problem)
    if isinstance(value, float):
        dropped.append(value)
    return None


CONVERTERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "float": to_float,
    "int": to_int,
    "bool": to_bool,
    "string": to_string,
    "structure": to_structure,
}
"""The conversion for each `type` of a tag."""
