"""Parsing of command-line values into OPC UA built-in types."""

from __future__ import annotations

import datetime
from typing import Final

import click

from drivers.opcua.client.datatypes.encodable import encodable
from drivers.opcua.wire.values import BuiltInType, LocalizedText, Variant

# integer types, in signed/unsigned pairs of doubling width
_INTEGER_TYPES: Final = range(BuiltInType.SBYTE, BuiltInType.FLOAT)
_BOOLEANS: Final = {"true": True, "1": True, "on": True, "false": False, "0": False, "off": False}
_FLOAT_MAX: Final = 3.4028234663852886e38


def parse_value(kind: BuiltInType, text: str) -> object:
    """Parse `text` as a value of type `kind`. Raises `click.UsageError` if it is invalid."""
    try:
        if kind == BuiltInType.BOOLEAN:
            return _BOOLEANS[text.lower()]
        if kind in _INTEGER_TYPES:
            return _check_range(kind, int(text))
        if kind in {BuiltInType.FLOAT, BuiltInType.DOUBLE}:
            number = float(text)
            if kind == BuiltInType.FLOAT and _FLOAT_MAX < abs(number) < float("inf"):
                raise ValueError
            return number
        if kind in {BuiltInType.STRING, BuiltInType.XML_ELEMENT}:
            return text
        if kind == BuiltInType.LOCALIZED_TEXT:
            return LocalizedText(text)
        if kind == BuiltInType.BYTE_STRING:
            return bytes.fromhex(text)
        if kind == BuiltInType.DATE_TIME:
            moment = datetime.datetime.fromisoformat(text)
            return encodable(kind, text if moment.tzinfo else moment.astimezone().isoformat())
    except (ValueError, KeyError, OverflowError):
        pass
    expected = f"{kind.name.lower()}{_describe_range(kind)}"
    raise click.UsageError(f"found {text!r}, expected {expected}")


def parse_variant(kind: BuiltInType, text: str, *, is_array: bool = False) -> Variant:
    """Parse `text` as a Variant.

    Arrays are comma-separated: `1, 2, 3`. Raises `click.UsageError` if it is invalid.

    If `kind` is VARIANT, the text may name its type (`int32:5`); otherwise it is read as a boolean, a number
    or a string.
    """
    if kind == BuiltInType.VARIANT:
        name, colon, rest = text.partition(":")
        if colon and name.upper() in BuiltInType.__members__:
            kind, text = BuiltInType[name.upper()], rest
        else:
            kind = _guess_type(text)
    if not is_array:
        return Variant(kind, parse_value(kind, text))
    parts = text.split(",") if text.strip() else []
    return Variant(kind, [parse_value(kind, part.strip()) for part in parts])


def _check_range(kind: BuiltInType, value: int) -> int:
    low, high = _integer_range(kind)
    if not low <= value <= high:
        raise ValueError
    return value


def _integer_range(kind: BuiltInType) -> tuple[int, int]:
    width_index, is_unsigned = divmod(kind - BuiltInType.SBYTE, 2)
    bits = 8 << width_index
    return (0, (1 << bits) - 1) if is_unsigned else (-(1 << bits - 1), (1 << bits - 1) - 1)


def _describe_range(kind: BuiltInType) -> str:
    return " from {} to {}".format(*_integer_range(kind)) if kind in _INTEGER_TYPES else ""


def _guess_type(text: str) -> BuiltInType:
    if text.lower() in {"true", "false"}:
        return BuiltInType.BOOLEAN
    try:
        float(text)
    except ValueError:
        return BuiltInType.STRING
    return BuiltInType.DOUBLE
