"""Converts a command's payload to a value of the target point's type, exactly or not at all."""

from __future__ import annotations

import base64
import binascii
import json
import math
import re
from collections.abc import Callable
from typing import Any, Final, NoReturn, TypeAlias

from gateway.core.command import Operation
from gateway.core.formatting import truncate
from gateway.core.point import Point, Value, ValueType
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON, STEP_CODES, PointKind
from gateway.pipeline.translate.errors import did_you_mean

INTEGER_MIN: Final = -(2**63)  # the range that the journal and payloads represent exactly
INTEGER_MAX: Final = 2**64 - 1
QUOTED_CHARACTERS_MAX: Final = 60  # maximum length of input quoted in an error message
EXPECTED: Final = {
    ValueType.BOOL: "true or false (or 1 or 0)",
    ValueType.INT: "an integer",
    ValueType.FLOAT: "a number",
    ValueType.STRING: "a string in quotes",
    ValueType.BYTES: "base64 text in quotes",
    ValueType.STRUCTURE: "an array or an object",
}
# Limit (Commands): Nesting depth of the JSON in a command or a shadow message.
# Beyond: The message is rejected and has no effect.
LEVELS_MAX: Final = 200
_TOO_DEEP: Final = f"found JSON nested too deeply, expected at most {LEVELS_MAX} levels"
_EXPECTED_OF_KIND: Final = {
    PointKind.DOUBLE: "off (1) or on (2)",
    PointKind.STEP: "lower (1) or raise (2)",
}
_RAISE, _LOWER = STEP_CODES[Operation.RAISE], STEP_CODES[Operation.LOWER]
# Each vocabulary is used only if no label of the point gives one of its words another meaning.
_VOCABULARIES: Final[dict[PointKind, tuple[dict[str, int], ...]]] = {
    PointKind.SWITCH: ({"on": True, "off": False}, {"true": True, "false": False}),
    PointKind.DOUBLE: ({"on": DOUBLE_ON, "off": DOUBLE_OFF, "true": DOUBLE_ON, "false": DOUBLE_OFF},),
    PointKind.STEP: ({"raise": _RAISE, "higher": _RAISE, "lower": _LOWER},),
}
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")  # RFC 8259 §6
_SCALARS: Final = frozenset({ValueType.BOOL, ValueType.INT, ValueType.FLOAT})

KindOf: TypeAlias = Callable[[Point], PointKind]
"""Returns the meaning of a point's commands: `PointTraits.command_kind`."""


def kind_of_type(point: Point) -> PointKind:
    """Return the kind of a point of which only the type is known."""
    return PointKind.of_type(point.type)


class InvalidPayloadError(ValueError):
    """The payload is not a valid command for the point. The message has the form "found X, expected Y"."""


def parse_json(payload: bytes) -> Any:
    """Parse strict JSON (RFC 8259), rejecting NaN, duplicate keys and excessive nesting. Raises
    `InvalidPayloadError`.
    """
    try:
        text = payload.decode()
    except UnicodeDecodeError as error:
        raise InvalidPayloadError(f"found bytes that are not UTF-8 at {error.start}, expected JSON") from None
    try:
        decoded = json.loads(text, object_pairs_hook=_object, parse_constant=_no_constant)
    except json.JSONDecodeError as error:
        detail = f"character {error.pos + 1}: {error.msg}"
        raise InvalidPayloadError(
            f"found {quote_input(text)}, which is not JSON ({detail}), expected a JSON value or object"
        ) from None
    except RecursionError:
        raise InvalidPayloadError(_TOO_DEEP) from None
    except InvalidPayloadError:
        raise
    except ValueError:
        raise InvalidPayloadError(
            f"found a number with too many digits, expected {INTEGER_MIN} to {INTEGER_MAX}"
        ) from None
    if _is_too_deep(decoded):
        raise InvalidPayloadError(_TOO_DEEP)
    return decoded


def _is_too_deep(decoded: object) -> bool:
    """Return whether a value is too deep for recursive code. The parser's own limit may be far higher."""
    level = [decoded]
    for _ in range(LEVELS_MAX):
        level = [
            member
            for item in level
            if isinstance(item, dict | list)
            for member in (item.values() if isinstance(item, dict) else item)
        ]
        if not level:
            return False
    return True


def value_from_json(point: Point, decoded: Any, command_kind: PointKind | None = None) -> Value:
    """Convert a decoded payload from any source to a point's value. Raises `InvalidPayloadError`.

    Accepts what `publish` writes, enum and flag labels, numbers as text, 0 or 1 for booleans, and the words
    for `command_kind`, such as on and raise. A number with a zero fraction counts as an integer.
    """
    kind = point.type
    if isinstance(decoded, bool) and command_kind is PointKind.DOUBLE and kind is ValueType.INT:
        decoded = "true" if decoded else "false"
    if isinstance(decoded, str) and kind in _SCALARS:
        decoded = _read_spelling(point, decoded, command_kind)
    if isinstance(decoded, str) and point.labels:
        return _value_of_label(point, decoded)
    if isinstance(decoded, str) and point.flags:
        return _mask_of_flags(point, decoded)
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
            raise InvalidPayloadError(f"found {quote_input(decoded)}, expected {EXPECTED[kind]}") from None
    if isinstance(decoded, int | float) and decoded is not True and decoded is not False:
        if kind is ValueType.INT:
            return _to_integer(decoded)
        if kind is ValueType.FLOAT:
            return _finite(decoded)
    raise InvalidPayloadError(
        f"found {describe_input(decoded)}, expected {_describe_expected(point, command_kind)}"
    )


def _read_spelling(point: Point, text: str, command_kind: PointKind | None) -> Any:
    """Return the number or bool that a text unambiguously spells, or else the text. Labels stay text."""
    names = [name for _, name in (*point.labels, *point.flags)]
    if text in names:
        return text
    if _NUMBER.fullmatch(text):  # among labels such as "9600", "4800" is more likely a wrong label
        return text if any(map(_NUMBER.fullmatch, names)) else parse_json(text.encode())
    kind = command_kind if command_kind and point.type is not ValueType.BOOL else kind_of_type(point)
    for words in _VOCABULARIES.get(kind, ()):
        if text.lower() in words and all(words.get(name.lower(), raw) == raw for raw, name in point.labels):
            return words[text.lower()] if point.type is ValueType.BOOL else int(words[text.lower()])
    return text


def value_from_text(point: Point, payload: bytes, command_kind: PointKind | None = None) -> Value:
    """Convert a `raw` payload, in the text form that `raw` publishes, to a point's value.

    Raises `InvalidPayloadError`.
    """
    if not payload:
        raise InvalidPayloadError(f"found nothing, expected {_describe_expected(point)}")
    if point.type is ValueType.BYTES:
        return payload
    try:
        text = payload.decode()
    except UnicodeDecodeError as error:
        raise InvalidPayloadError(
            f"found bytes that are not UTF-8 at {error.start}, expected {_describe_expected(point)}"
        ) from None
    if point.type is ValueType.STRING:
        return text
    if point.type is ValueType.STRUCTURE:
        return _structure(text)
    try:
        decoded = parse_json(payload)
    except InvalidPayloadError:
        decoded = None
    if decoded is None and all(text != name for _, name in (*point.labels, *point.flags)):
        text = text.rstrip("\r\n") or text  # as after a number
    is_bool = point.type is ValueType.BOOL
    is_value = isinstance(decoded, int | float) and isinstance(decoded, bool) == is_bool
    # A label such as "2" may stand for 1. `raw` publishes numbers, so a number takes precedence over a label.
    if not is_value and any(text == label for _, label in point.labels):
        return _value_of_label(point, text)
    if not isinstance(decoded, int | float):
        decoded = _read_spelling(point, text, command_kind)
    if point.flags and not isinstance(decoded, int | float):
        return _mask_of_flags(point, text)
    if not isinstance(decoded, bool | int | float):
        raise InvalidPayloadError(
            f"found {quote_input(text)}, expected {_describe_expected(point, command_kind)}"
        )
    return value_from_json(point, decoded, command_kind)


def quote_input(text: str) -> str:
    """Return a text shortened and quoted for an error message."""
    cut = truncate(text, QUOTED_CHARACTERS_MAX)
    return ascii(cut) if any(not character.isprintable() for character in cut) else repr(cut)


def _structure(decoded: Any) -> Value:
    """Return an array or object. Formats without structured types pass it as a JSON string."""
    if isinstance(decoded, str):
        decoded = parse_json(decoded.encode())
    if not isinstance(decoded, list | dict):
        raise InvalidPayloadError(
            f"found {describe_input(decoded)}, expected {EXPECTED[ValueType.STRUCTURE]}"
        )
    return decoded


def _to_integer(number: float | int) -> int:  # noqa: PYI041  # an int must not be rounded to a float
    if isinstance(number, float) and not number.is_integer():  # also rejects NaN and infinity
        raise InvalidPayloadError(f"found {number!r}, expected {EXPECTED[ValueType.INT]}")
    if not INTEGER_MIN <= number <= INTEGER_MAX:
        raise InvalidPayloadError(
            f"found {quote_input(str(number))}, expected {INTEGER_MIN} to {INTEGER_MAX}"
        )
    return int(number)


def _finite(value: float) -> float:
    try:
        number = float(value)
    except OverflowError:
        number = math.inf
    if not math.isfinite(number):
        raise InvalidPayloadError(
            "found a number outside the 64-bit floating-point range, expected a finite number"
        )
    return number


def _value_of_label(point: Point, text: str) -> Value:
    raws = [raw for raw, label in point.labels if label == text]
    if len(raws) == 1:
        return {ValueType.BOOL: bool, ValueType.FLOAT: float}.get(point.type, int)(raws[0])
    if point.type is ValueType.STRING:
        return _encodable(text)
    if raws:
        raise InvalidPayloadError(
            f"found {quote_input(text)}, which means {' and '.join(map(str, raws))}, expected the number"
        )
    labels = [label for _, label in point.labels]
    raise InvalidPayloadError(
        f"found {quote_input(text)}, expected {_describe_expected(point)}{did_you_mean(text, labels)}"
    )


def _mask_of_flags(point: Point, text: str) -> int:
    """Parse flag labels, joined as by `label_of`, into a bit mask. An empty text is 0."""
    bits = [(label, bit) for bit, label in point.flags]
    named = {label for label, _ in bits}
    bits += [(f"bit {bit}", bit) for bit in range(64) if f"bit {bit}" not in named]
    value, rest = 0, text
    while rest:
        fitting = [(label, bit) for label, bit in bits if label and f"{rest}, ".startswith(f"{label}, ")]
        if len(fitting) != 1:
            detail = ", which may mean several bits" if fitting else ""
            raise InvalidPayloadError(
                f"found {quote_input(text)}{detail}, expected {_describe_expected(point)}"
            )
        [(label, bit)] = fitting
        value |= 1 << bit
        rest = rest[len(label) :].removeprefix(", ")
    return value


def _encodable(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise InvalidPayloadError(
            "found a string with a lone surrogate, expected valid Unicode text"
        ) from None
    return text


def _describe_expected(point: Point, command_kind: PointKind | None = None) -> str:
    if command_kind in _EXPECTED_OF_KIND and point.type is ValueType.INT and not point.labels:
        return _EXPECTED_OF_KIND[command_kind]
    if point.flags:
        texts = ", ".join(repr(text) for _, text in point.flags)
        return f"flag labels ({texts}) joined by ', ', or {EXPECTED[point.type]}"
    if not point.labels:
        return EXPECTED[point.type]
    return f"one of {', '.join(repr(label) for _, label in point.labels)}, or {EXPECTED[point.type]}"


def describe_input(decoded: Any) -> str:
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
        return quote_input(decoded)
    return quote_input(repr(decoded))[1:-1]


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        names = [name for name, _ in pairs]
        twice = next(name for name in names if names.count(name) > 1)
        raise InvalidPayloadError(f"found the key {quote_input(twice)} twice, expected unique keys")
    return fields


def _no_constant(constant: str) -> NoReturn:
    raise InvalidPayloadError(f"found {constant}, which is not JSON, expected a number")
