"""Recognises common mistakes in values that are valid YAML, and says what to write instead."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from gateway.config.parsing.scalars import clip, format_choices, format_value
from gateway.config.parsing.tree import FilePosition, Key, Mapping, Scalar, is_null

_DECIMAL_COMMA: Final = re.compile(r"[-+]?[0-9]+,[0-9]+ ?(%|[a-zA-Z]{1,3})?")
_DECIMALS: Final = re.compile(r"(?!0[0-9]+$)[0-9]+(%|[a-zA-Z]{1,3})?")  # the reader reports leading zeros
_CURLY_QUOTES: Final = re.compile("[\u2018-\u201e](.*)[\u2018-\u201e]")
_NO_SPACE: Final = re.compile(r"([a-z_]+):(?!//)(\S.*)")
_INTERVAL: Final = re.compile(r"[0-9.]+ ?([a-z]{1,3})?")
_SWITCHES: Final = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}

Mistake = tuple[FilePosition, str, str]  # position, found, expected


def with_decimal_point(value: object) -> str | None:
    """Return the "expected" text for a number with a decimal comma, or None for any other value."""
    if isinstance(value, str) and _DECIMAL_COMMA.fullmatch(value):
        return f"{clip(value.replace(',', '.'))}, with a decimal point"
    return None


def with_straight_quotes(value: object) -> str | None:
    """Return the "expected" text for text in a word processor's quotes, or None for any other value."""
    match = _CURLY_QUOTES.fullmatch(value) if isinstance(value, str) else None
    return None if match is None else f'"{clip(match[1])}", with straight quotes'


def with_space(text: object, keys: Iterable[str] | None = None) -> tuple[str, str] | None:
    """Return the key and the "expected" text for `key:value`, or None. `keys` lists the possible keys."""
    match = _NO_SPACE.fullmatch(text) if isinstance(text, str) else None
    if match is None or (keys is not None and match[1] not in keys):
        return None
    return match[1], f"{match[1]}: {clip(match[2])}, with a space after the colon"


def split_number(mapping: Mapping, key: Key) -> Mistake | None:
    """Return the mistake if `key` is the decimals of a number, which its comma has split: `{scale: 0,1}`."""
    if not _DECIMALS.fullmatch(str(key)) or not is_null(mapping.items[key]):
        return None
    position = mapping.places[key]
    for node in mapping.items.values():
        if not isinstance(node, Scalar) or type(node.value) is not int or node.place.file != position.file:
            continue
        width = position.column - node.place.column - 1
        whole = "-0" if (node.value, width) == (0, len("-0")) else str(node.value)
        if node.place.line == position.line and len(whole) == width:
            return node.place, f"{whole},{key}", f"{whole}.{key}, with a decimal point"
    return None


def instead_of_switch(key: Key, value: object, keys: Iterable[str], *, may_be_empty: bool) -> str | None:
    """Return the "expected" text for true or false in place of a mapping with `keys`, otherwise None."""
    is_on = _SWITCHES.get(str(value).lower())
    if is_on is None:
        return None
    settings = f"a mapping with keys such as {format_choices(keys, limit=8)}"
    if not is_on:
        return f"no '{key}' at all, or {settings}"
    return f"{key}: {{}} for the defaults, or {settings}" if may_be_empty else settings


def interval_of(value: object) -> str | None:
    """Return a number or duration as a duration, or None for any other value. A number is milliseconds."""
    match = None if isinstance(value, bool) else _INTERVAL.fullmatch(str(value))
    return None if match is None else clip(match[0].replace(" ", "")) + ("" if match[1] else "ms")


def instead_of_interval(value: object, classes: Iterable[str]) -> tuple[str, str] | None:
    """Return (found, expected) texts for an invalid interval in place of a scan class, or None."""
    interval = interval_of(value)
    if interval is None:
        return None
    example = "500ms" if interval == value else interval
    expected = f"a duration from 10ms to 7d, such as {example}, or a scan class ({format_choices(classes)})"
    return format_value(value), expected
