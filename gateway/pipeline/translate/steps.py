"""Conversion steps that maps apply to a field's text: {PID-8 | sex}, {PID-7 | date}, {OBX-5 | number?}."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from types import MappingProxyType
from typing import Any, Final, TypeAlias

from gateway.core.documents.document import ABSENT, Absent, Conversion, Leaf

ANY: Final = "*"
SCALAR: Final = "scalar"  # as the first step, it omits an object or a list
NUMBER: Final = re.compile(r"[+-]?(\d{1,40}(\.\d{0,40})?|\.\d{1,40})", re.ASCII)
ZERO_TIME: Final = re.compile(r"0{4,}(\.0+)?([+-]\d{4})?")  # what senders write for an unknown time
_DIGITS_MAX: Final = 40  # on each side of the decimal point, as in NUMBER
_UNRESERVED: Final = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~")
_NOT_IN_TOPIC: Final = re.compile(r"[+#\x00-\x1f\x7f-\x9f]|^/|//")
_COMPOUND_UNIT: Final = re.compile(r"[/·⋅\u00d7]|[.*](?!\d)|(?<!\d)[.*]")
_REFERENCE: Final = re.compile(r"(?:^|/)([A-Z][A-Za-z]+)(?:/[^/?]+(?:/_history/[^/]+)?$|\?)")
# suffix of a step: omit a value that cannot be converted instead of rejecting the document
_MAY_FAIL: Final = "?"

Tables: TypeAlias = Mapping[str, Mapping[str, Any] | Sequence[str]]
"""Table name → code → output value. One `*` in a code matches any text, which {*} inserts in the output.

A list contains codes that pass through unchanged.
"""
Step: TypeAlias = Callable[[Any], Any]
"""A conversion step. It raises ValueError with a description of the expected input."""


class NotScalarError(ValueError):
    """A field path leads to an object or a list instead of a value."""


def to_text(value: Any) -> str:
    """Return a value as text, or an empty string if it is absent or deleted."""
    if type(value) is str:
        return value
    if value is ABSENT or value is None:
        return ""
    if isinstance(value, Decimal) and abs(value.adjusted()) < _DIGITS_MAX:
        return format(value, "f")  # str() gives 1E-7, which `number` and many receivers do not parse
    return str(value).lower() if isinstance(value, bool) else str(value)


def parse_number(text: Leaf) -> Leaf:
    """Parse a number without losing digits. Raises ValueError."""
    if isinstance(text, int | Decimal):
        return text
    stripped = str(text).strip()
    if not NUMBER.fullmatch(stripped):
        raise ValueError("expected a number")
    return Decimal(stripped)


def _positive(text: str) -> Leaf | Absent:
    number = _integer(text)
    if not isinstance(number, int) or number < 1:
        raise ValueError("expected a positive integer")
    return number


def _boolean(text: str) -> Leaf | Absent:
    if text not in {"true", "false"}:
        raise ValueError("expected true or false")
    return text == "true"


def percent_encoded(text: str) -> str:
    """Percent-encode a text for use in a URL (RFC 3986 §2.1)."""
    return "".join(chr(byte) if chr(byte) in _UNRESERVED else f"%{byte:02X}" for byte in text.encode())


def _topic_level(text: str) -> str:
    """Percent-encode a text that MQTT does not allow in a topic, such as the code `BASO#`."""
    return percent_encoded(text) if _NOT_IN_TOPIC.search(text) else text


def _divisor(unit: str) -> str:
    """Put a compound unit in parentheses, so that it can follow a slash: mg/(mL/min)."""
    if unit.startswith("/"):
        return f"(1{unit})"
    return f"({unit})" if _COMPOUND_UNIT.search(unit) else unit


def _target_type(reference: str) -> Leaf | Absent:
    """Return the resource type in a relative, absolute or conditional reference."""
    match = _REFERENCE.search(reference)
    return match[1] if match else ABSENT


def _integer(text: str) -> Leaf | Absent:
    number = parse_number(text)
    if not isinstance(number, int | Decimal) or number != int(number):
        raise ValueError("expected an integer")
    return int(number)


CONVERSIONS: Final[Mapping[str, Conversion]] = MappingProxyType(
    {
        "number": parse_number,
        "integer": _integer,
        "positive": _positive,
        "boolean": _boolean,
        "text": str,
        SCALAR: str,
        "lower": str.lower,
        "upper": str.upper,
        "words": lambda text: " ".join(text.split()) or ABSENT,  # collapses and strips whitespace
        "url": percent_encoded,  # percent-encodes for a URL
        "topic": _topic_level,
        "divisor": _divisor,
        "target-type": _target_type,
    }
)
"""The conversions that are available for every document type."""


def compile_step(name: str, tables: Tables, conversions: Mapping[str, Conversion]) -> Step | None:
    """Return the step for the named table or conversion, or None if the name is unknown."""
    bare = name.removesuffix(_MAY_FAIL)
    if bare in tables:
        return _table(tables[bare], may_fail=name != bare)
    if bare in conversions:
        return _conversion(conversions[bare], may_fail=name != bare)
    return None


def _conversion(convert: Conversion, *, may_fail: bool) -> Step:
    def converted(value: Any) -> Any:
        try:
            return convert(value if isinstance(value, str) else to_text(value))
        except ValueError:
            if may_fail:
                return ABSENT
            raise

    return converted


def _table(table: Mapping[str, Any] | Sequence[str], *, may_fail: bool) -> Step:
    if not isinstance(table, Mapping):
        table = {str(code): code for code in table}
    exact = {code: output for code, output in table.items() if ANY not in code}
    patterns = [(*code.split(ANY, 1), output) for code, output in table.items() if ANY in code]

    def translate_code(value: Any) -> Any:
        text = to_text(value)
        if text in exact:
            output = exact[text]
            return ABSENT if output is None else output
        for start, end, template in patterns:
            if len(text) >= len(start) + len(end) and text.startswith(start) and text.endswith(end):
                rest = text[len(start) : len(text) - len(end)]
                return ABSENT if template is None else _fill_wildcard(template, rest)
        if may_fail:
            return ABSENT
        raise ValueError(f"expected one of {', '.join(exact)}")

    return translate_code


def _fill_wildcard(template: Any, rest: str) -> Any:
    if isinstance(template, str):
        return template.replace("{*}", rest)
    if isinstance(template, Mapping):
        return {key: _fill_wildcard(item, rest) for key, item in template.items()}
    return template
