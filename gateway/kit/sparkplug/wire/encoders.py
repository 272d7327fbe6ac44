"""Encode the value field of a metric, with one function for each type of tag."""

from __future__ import annotations

import math
import struct
from array import array
from collections.abc import Callable
from typing import Any, Final

from gateway.core.point import ValueType
from gateway.kit.sparkplug.wire.protobuf import Wire, tag, varint
from gateway.pipeline.translate.payload import encode

DOUBLE: Final = struct.Struct("<d")
_TRUE: Final = tag(14, Wire.VARINT) + b"\x01"
_FALSE: Final = tag(14, Wire.VARINT) + b"\x00"
_LONG: Final = tag(11, Wire.VARINT)
_LONG_TAG: Final = _LONG[0]
DOUBLE_TAG: Final = tag(13, Wire.I64)
_STRING: Final = tag(15, Wire.LEN)
_BYTES: Final = tag(16, Wire.LEN)
_LONG_1: Final = tuple(_LONG + varint(number) for number in range(0x80))
_LONG_2: Final = tuple(_LONG + bytes((number | 0x80,)) for number in range(0x80))
_LAST: Final = tuple(bytes((number,)) for number in range(0x80))
_PAIRS: Final = array("H", (number & 0x7F | number << 1 & 0x7F00 | 0x8080 for number in range(0x4000)))
_END: Final = 0x7FFF  # clears the continuation bit of a varint's last byte pair
_MINUS: Final = b"\xff" * 5 + b"\x01"  # varint suffix of 64-bit numbers from -2^28 to -1
_LONG_3, _LONG_4, _LONG_5, _LONG_6, _LONG_7, _LONG_8, _LONG_9, _LONG_10 = (
    struct.Struct(f"<B{form}").pack for form in ("HB", "HH", "HHB", "HHH", "HHHB", "HHHH", "HHHHB", "HHHHH")
)  # by varint length after the tag: each H holds 14 bits, each B 7


class UnencodableError(Exception):
    """The metric's type cannot hold the value."""


def _boolean(value: Any) -> bytes:
    if value is True:
        return _TRUE
    if value is False:
        return _FALSE
    raise UnencodableError


def _long(number: Any) -> bytes:
    """Encode an Int64 value. Large ones are split in two, because Python is slower above 30 bits."""
    value: int = number
    try:
        if 0 <= value < 0x80:
            return _LONG_1[value]
        if 0 < value < 0x4000:
            return _LONG_2[value & 0x7F] + _LAST[value >> 7]
        low, high = value & 0xFFFFFFF, value >> 28
    except TypeError:  # not an integer
        raise UnencodableError from None
    first, second = _PAIRS[low & 0x3FFF], _PAIRS[low >> 14]
    if not high:
        if low < 1 << 21:
            return _LONG_3(_LONG_TAG, first, low >> 14)
        return _LONG_4(_LONG_TAG, first, second & _END)
    if 0 < high < 0x80:
        return _LONG_5(_LONG_TAG, first, second, high)
    if 0 < high < 0x4000:
        return _LONG_6(_LONG_TAG, first, second, _PAIRS[high] & _END)
    if high == -1:
        return _LONG_4(_LONG_TAG, first, second) + _MINUS
    third, rest = _PAIRS[high & 0x3FFF], high >> 14
    if 0 < rest < 0x80:
        return _LONG_7(_LONG_TAG, first, second, third, rest)
    if 0 < rest < 0x4000:
        return _LONG_8(_LONG_TAG, first, second, third, _PAIRS[rest] & _END)
    if 0 < rest < 1 << 21:
        return _LONG_9(_LONG_TAG, first, second, third, _PAIRS[rest & 0x3FFF], rest >> 14)
    if -(1 << 21) <= rest < 0:  # the 64th bit needs a separate byte
        return _LONG_10(_LONG_TAG, first, second, third, _PAIRS[rest & 0x3FFF], rest >> 14 & 0x7F | 0x180)
    raise UnencodableError


def encode_unsigned(value: Any) -> bytes:
    if not isinstance(value, int) or not 0 <= value < 1 << 64:
        raise UnencodableError
    return _LONG + varint(value)


def _double(value: Any) -> bytes:
    try:
        if math.isfinite(value):
            return DOUBLE_TAG + DOUBLE.pack(value)
    except (TypeError, struct.error, OverflowError):
        pass
    raise UnencodableError


def _string(value: Any) -> bytes:
    if not isinstance(value, str):
        raise UnencodableError
    try:
        data: bytes = value.encode()
    except UnicodeEncodeError:  # a lone surrogate
        raise UnencodableError from None
    return _STRING + varint(len(data)) + data


def _bytes(value: Any) -> bytes:
    if not isinstance(value, bytes):
        raise UnencodableError
    return _BYTES + varint(len(value)) + value


def _structure(value: Any) -> bytes:
    if not isinstance(value, list | dict):
        raise UnencodableError
    return _string(encode(value).decode())


ENCODERS: Final[dict[ValueType, Callable[[Any], bytes]]] = {
    ValueType.BOOL: _boolean,
    ValueType.INT: _long,
    ValueType.FLOAT: _double,
    ValueType.STRING: _string,
    ValueType.BYTES: _bytes,
    ValueType.STRUCTURE: _structure,
}
