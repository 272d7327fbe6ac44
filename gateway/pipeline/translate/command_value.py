"""Converts a command's payload to a value of the target point's type, exactly or not at all."""

from __future__ import annotations

import base64
import binascii
import json
import math
from typing import Any, Final, NoReturn

from gateway.core.figures import shortened
from gateway.core.point import Point, Value, ValueType
from gateway.pipeline.translate.faults import nearest

INTEGER_MIN: Final = -(2**63)  # the range that the journal and payloads represent exactly
INTEGER_MAX: Final = 2**64 - 1
SHOWN_CHARACTERS_MAX: Final = 60  # maximum length of input quoted in an error message
EXPECTED: Final = {
    ValueType.BOOL: "true or false (or 1 or 0)",
    ValueType.INT: "an integer",
    ValueType.FLOAT: "a number",
    ValueType.STRING: "a string in quotes",
    ValueType.BYTES: "base64 text in quotes",
    ValueType.STRUCTURE: "an array or an object",
}


class Refused(ValueError):
    """The payload is not a valid command for the point. The message has the form "found X, expected Y"."""


def parse_json(payload: bytes) -> Any:
    """Parse strict JSON (RFC 8259), rejecting NaN, duplicate keys and excessive nesting. Raises `Refused`."""
    try:
        text = payload.decode()
    except UnicodeDecodeError as error:
        raise Refused(f"found bytes that are not UTF-8 at {error.start}, expected JSON") from None
    try:
        return json.loads(text, object_pairs_hook=_object, parse_constant=_no_constant)
    except json.JSONDecodeError as error:
        detail = f"character {error.pos + 1}: {error.msg}"
        raise Refused(
            f"found {shown(text)}, which is not JSON ({detail}), expected a JSON value or object"
        ) from None
    except RecursionError:
        raise Refused("found JSON nested too deeply, expected a JSON value or object") from None
    except Refused:
        raise
    except ValueError:
        raise Refused(
            f"found a number with too many digits, expected {INTEGER_MIN} to {INTEGER_MAX}"
        ) from None


def value_from_json(point: Point, decoded: Any) -> Value:
    """Convert a decoded payload to a point's value. Raises `Refused`.

    Accepts what `publish` writes, enum and flag labels, and 0 or 1 for booleans. A number with a zero
    fraction counts as an integer.
    """
    if isinstance(decoded, str) and point.labels:
        return _labelled(point, decoded)
    if isinstance(decoded, str) and point.flags:
        return _flagged(point, decoded)
    kind = point.type
    if kind is ValueType.STRUCTURE:
        return _structure(decoded)
    if kind is ValueType.BOOL and (
        isinstance(decoded, bool) or (isinstance(decoded, int | float) and decoded in (0, 1))
    ):
        return bool(decoded)
    if kind is ValueType.STRING and isinstance(decoded, str):
        return _encodable(decoded)
    if kind is ValueType.BYTES and isinstance(decoded, bytes):
        return decoded
    if kind is ValueType.BYTES and isinstance(decoded, str):
        try:
            return base64.b64decode(decoded, validate=True)
        except (binascii.Error, ValueError):
            raise Refused(f"found {shown(decoded)}, expected {EXPECTED[kind]}") from None
    if isinstance(decoded, int | float) and decoded is not True and decoded is not False:
        if kind is ValueType.INT:
            return _whole(decoded)
        if kind is ValueType.FLOAT:
            return _finite(decoded)
    raise Refused(f"found {described(decoded)}, expected {_expected(point)}")


def value_from_text(point: Point, payload: bytes) -> Value:
    """Convert a `raw` payload, in the text form that `raw` publishes, to a point's value.

    Raises `Refused`.
    """
    if not payload:
        raise Refused(f"found nothing, expected {_expected(point)}")
    if point.type is ValueType.BYTES:
        return payload
    try:
        text = payload.decode()
    except UnicodeDecodeError as error:
        raise Refused(
            f"found bytes that are not UTF-8 at {error.start}, expected {_expected(point)}"
        ) from None
    if point.type is ValueType.STRING:
        return text
    if point.type is ValueType.STRUCTURE:
        return _structure(text)
    try:
        decoded = parse_json(payload)
    except Refused:
        decoded = None
    is_bool = point.type is ValueType.BOOL
    is_value = isinstance(decoded, int | float) and isinstance(decoded, bool) == is_bool
    # A label such as "2" may stand for 1. `raw` publishes numbers, so a number takes precedence over a label.
    if not is_value and any(text == label for _, label in point.labels):
        return _labelled(point, text)
    if point.flags and not isinstance(decoded, int | float):
        return _flagged(point, text)
    if not isinstance(decoded, bool | int | float):
        raise Refused(f"found {shown(text)}, expected {_expected(point).replace(' in quotes', '')}")
    return value_from_json(point, decoded)


def shown(text: str) -> str:
    """Return a text shortened and quoted for an error message."""
    cut = shortened(text, SHOWN_CHARACTERS_MAX)
    return ascii(cut) if any(not character.isprintable() for character in cut) else repr(cut)


def _structure(decoded: Any) -> Value:
    """Return an array or object. Formats without structured types pass it as a JSON string."""
    if isinstance(decoded, str):
        decoded = parse_json(decoded.encode())
    if not isinstance(decoded, list | dict):
        raise Refused(f"found {described(decoded)}, expected {EXPECTED[ValueType.STRUCTURE]}")
    return decoded


def _whole(number: float | int) -> int:  # noqa: PYI041  # an int must not be rounded to a float
    if isinstance(number, float) and not number.is_integer():  # also rejects NaN and infinity
        raise Refused(f"found {number!r}, expected {EXPECTED[ValueType.INT]}")
    if not INTEGER_MIN <= number <= INTEGER_MAX:
        raise Refused(f"found {shown(str(number))}, expected {INTEGER_MIN} to {INTEGER_MAX}")
    return int(number)


def _finite(value: float) -> float:
    try:
        number = float(value)
    except OverflowError:
        number = math.inf
    if not math.isfinite(number):
        raise Refused("found a number outside the 64-bit floating-point range, expected a finite number")
    return number


def _labelled(point: Point, text: str) -> Value:
    raws = [raw for raw, label in point.labels if label == text]
    if len(raws) == 1:
        return {ValueType.BOOL: bool, ValueType.FLOAT: float}.get(point.type, int)(raws[0])
    if point.type is ValueType.STRING:
        return _encodable(text)
    if raws:
        raise Refused(f"found {shown(text)}, which means {' and '.join(map(str, raws))}, expected the number")
    labels = [label for _, label in point.labels]
    raise Refused(f"found {shown(text)}, expected {_expected(point)}{nearest(text, labels)}")


def _flagged(point: Point, text: str) -> int:
    """Parse flag labels, joined as by `label_of`, into a bit mask. An empty text is 0."""
    bits = [(label, bit) for bit, label in point.flags]
    named = {label for label, _ in bits}
    bits += [(f"bit {bit}", bit) for bit in range(64) if f"bit {bit}" not in named]
    value, rest = 0, text
    while rest:
        fitting = [(label, bit) for label, bit in bits if label and f"{rest}, ".startswith(f"{label}, ")]
        if len(fitting) != 1:
            detail = ", which may mean several bits" if fitting else ""
            raise Refused(f"found {shown(text)}{detail}, expected {_expected(point)}")
        [(label, bit)] = fitting
        value |= 1 << bit
        rest = rest[len(label) :].removeprefix(", ")
    return value


def _encodable(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise Refused("found a string with a lone surrogate, expected valid Unicode text") from None
    return text


def _expected(point: Point) -> str:
    if point.flags:
        texts = ", ".join(repr(text) for _, text in point.flags)
        return f"flag labels ({texts}) joined by ', ', or {EXPECTED[point.type]}"
    if not point.labels:
        return EXPECTED[point.type]
    return f"one of {', '.join(repr(label) for _, label in point.labels)}, or {EXPECTED[point.type]}"


def described(decoded: Any) -> str:
    """Return a short description of a decoded JSON value for an error message."""
    if decoded is None:
        return "null"
    if isinstance(decoded, dict):
        return "an object"
    if isinstance(decoded, list):
        return "a list"
    if isinstance(decoded, bytes):
        return f"{len(decoded)} bytes"
    if isinstance(decoded, bool):
        return "true" if decoded else "false"
    if isinstance(decoded, str):
        return shown(decoded)
    return shown(repr(decoded))[1:-1]


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        names = [name for name, _ in pairs]
        twice = next(name for name in names if names.count(name) > 1)
        raise Refused(f"found the key {shown(twice)} twice, expected unique keys")
    return fields


def _no_constant(constant: str) -> NoReturn:
    raise Refused(f"found {constant}, which is not JSON, expected a number")
