"""Decodes the data of tags: numbers, arrays, strings and structures."""

from __future__ import annotations

import math
import struct
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from drivers.logix.wire.templates import Member, Template
from drivers.logix.wire.types import BOOL, BY_CODE, DWORD, Atomic
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.encoding.text_codec import decode_text
from gateway.core.point import Value

Decode: TypeAlias = Callable[[bytes, int], Value]
"""Decodes the value at an offset. The caller has checked the size of the data."""


class InvalidValueError(ValueError):
    """The data has the right type, but is not a value of it."""


def clean_floats(values: Sequence[float], *, is_single: bool) -> list[Any]:
    """Replace NaN and infinity with None, and remove the digits that a REAL does not have."""
    if math.isfinite(sum(values)):
        return shortest_singles(values) if is_single else list(values)
    finite = [value if math.isfinite(value) else 0.0 for value in values]
    cleaned = shortest_singles(finite) if is_single else finite
    return [short if math.isfinite(value) else None for value, short in zip(values, cleaned, strict=True)]


def numbers(atomic: Atomic, count: int) -> Callable[[bytes, int], list[Value]]:
    """Return the decoder of `count` elementary values."""
    unpack = struct.Struct(f"<{count}{atomic.format}").unpack_from
    if atomic.format in "fd":
        return lambda data, at: clean_floats(unpack(data, at), is_single=atomic.format == "f")
    return lambda data, at: list(unpack(data, at))


def bit(number: int) -> Decode:
    """Return the decoder of one bit, counted from the lowest bit of the first byte."""
    byte, mask = number // 8, 1 << number % 8
    return lambda data, at: data[at + byte] & mask != 0


def bits(first: int, count: int) -> Callable[[bytes, int], list[Value]]:
    """Return the decoder of consecutive bits."""
    return lambda data, at: [data[at + (n >> 3)] >> (n & 7) & 1 == 1 for n in range(first, first + count)]


def text(raw: bytes, encoding: str) -> str:
    """Decode characters. Raises `InvalidValueError` if they are evidently in another encoding."""
    try:
        return decode_text(raw, encoding)
    except ValueError as error:
        raise InvalidValueError(str(error)) from None


def text_or_none(raw: bytes, encoding: str) -> str | None:
    """Decode characters as `text` does, but return None if they are invalid."""
    try:
        return text(raw, encoding)
    except InvalidValueError:
        return None


def short_strings(data: bytes, count: int) -> list[bytes] | None:
    """Split the strings of a Micro800, or return None if the data is too short."""
    strings, at = [], 0
    for _ in range(count):
        if at >= len(data) or at + 1 + data[at] > len(data):
            return None
        strings.append(data[at + 1 : at + 1 + data[at]])
        at += 1 + data[at]
    return strings


def structure(template: Template, encoding: str) -> Decode:
    """Return the decoder of a structure as a dict, or of a string, which may raise `InvalidValueError`."""
    if template.is_string:
        return _string(template.members[1].elements, encoding)
    members = [(m.name, m.offset, _member(m, encoding)) for m in template.members if not m.is_hidden]
    return lambda data, at: {name: decode(data, at + offset) for name, offset, decode in members}


def structures(template: Template, count: int, encoding: str) -> Callable[[bytes, int], list[Value]]:
    """Return the decoder of an array of structures. An invalid string becomes None."""
    decode, size = structure(template, encoding), template.size

    def element(data: bytes, at: int) -> Value:
        try:
            return decode(data, at)
        except InvalidValueError:
            return None

    return lambda data, at: [element(data, at + index * size) for index in range(count)]


def nest(values: list[Value], dimensions: Sequence[int]) -> list[Value]:
    """Arrange the elements of an array in nested lists. The last index varies fastest."""
    for size in reversed(dimensions[1:]):
        values = [values[start : start + size] for start in range(0, len(values), size)]
    return values


def _string(capacity: int, encoding: str) -> Decode:
    def decode(data: bytes, at: int) -> str:
        length = int.from_bytes(data[at : at + 4], "little", signed=True)
        if not 0 <= length <= capacity:
            raise InvalidValueError(f"found a string with LEN {length}, expected 0 to {capacity}")
        return text(data[at + 4 : at + 4 + length], encoding)

    return decode


def _member(member: Member, encoding: str) -> Decode:
    count = member.elements or 1
    if member.template is not None:
        decode = structures(member.template, count, encoding)
    elif member.code == BOOL.code:
        return bit(member.info)
    elif member.code == DWORD.code:
        return bits(0, 32 * count)
    elif member.code in BY_CODE:
        decode = numbers(BY_CODE[member.code], count)
    else:
        return lambda _data, _at: None
    return decode if member.elements else lambda data, at: decode(data, at)[0]
