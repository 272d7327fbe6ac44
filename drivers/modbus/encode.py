"""Encoding of engineering values to registers and bits: the exact inverse of `decode`."""

from __future__ import annotations

import math
import struct
from fractions import Fraction
from typing import Final

from drivers.modbus import timestamps
from drivers.modbus.field import SHAPES, DataType, Endian, Family, Field, Padding, round_to_type
from drivers.modbus.scale import ScalePower
from drivers.modbus.wire.pdu import pack_bits
from gateway.core.encoding.text_codec import encode_text
from gateway.core.errors import FoundExpectedError
from gateway.core.point import Value
from gateway.core.values.scale import format_number, is_finite

_TEXT_FAMILIES: Final = {Family.STRING, Family.TIME}


def encode(field: Field, value: Value, *, low: float | None = None, high: float | None = None) -> bytes:
    """Encode an engineering value as register bytes, or as packed bits for coils.

    `low` and `high` limit the engineering value. Raises ValueError with a user-facing message for a wrong
    Python type, NaN, a value outside the limits or the type's range, a sentinel, or a string that is too
    long. A scaled value is rounded to the nearest raw value, half away from zero. If the field occupies only
    some bits of its register (`field.mask`), the other bits are 0 and must not be written.
    """
    family = field.type.family
    if family is Family.BOOL:
        if field.bit is None:
            return pack_bits((_as_bool(value),))
        return _in_order(field, (field.mask if _as_bool(value) else 0).to_bytes(2, "big"))
    if family in _TEXT_FAMILIES:
        return _in_order(field, _encode_text(field, _as_text(value)))
    number = _as_number(value)
    if (low is not None and number < low) or (high is not None and number > high):
        raise FoundExpectedError(repr(value), _span_text(low, high))
    if family is Family.FLOAT:
        raw = _float_raw(field, number)
        _reject_sentinel(field, value, raw)
        return _in_order(field, struct.pack(f">{SHAPES[field.type].code}", raw))
    integer = _integer_raw(field, number)
    if field.of_coils:
        return integer.to_bytes((field.length + 7) // 8, "little")
    _reject_sentinel(field, value, int(str(integer), 16) if family is Family.BCD else integer)
    return _in_order(field, _integer_bytes(field, integer))


def wire_mask(field: Field) -> int:
    """Return `field.mask` in wire byte order, or 0 if the field occupies whole registers."""
    mask = field.mask
    return mask if field.order.byte is Endian.BIG else (mask & 0xFF) << 8 | mask >> 8


def _as_bool(value: Value) -> bool:
    if isinstance(value, bool):
        return value
    if isinstance(value, int) and value in {0, 1}:
        return value == 1
    raise FoundExpectedError(repr(value), "true or false (or 1 or 0)")


def _as_text(value: Value) -> str:
    if not isinstance(value, str):
        raise FoundExpectedError(repr(value), "a string")
    return value


def _as_number(value: Value) -> int | float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise FoundExpectedError(repr(value), "a number")
    if not is_finite(value):
        raise FoundExpectedError(format_number(value), "a finite number")
    return value


def _reject_sentinel(field: Field, value: Value, raw: float) -> None:
    if raw in field.sentinels() or (field.invalid_from is not None and raw >= field.invalid_from):
        raise FoundExpectedError(f"{value!r} (raw {raw!r})", "a value that is not listed as invalid")


def _raw(field: Field, number: float) -> Fraction:
    exact = Fraction(repr(number))
    if isinstance(field.scale, ScalePower):
        raise FoundExpectedError(
            "a value whose scale factor is stored in the device", "a fixed scale for writing"
        )
    return field.scale.inverse(exact) if field.scale is not None else exact


def _float_raw(field: Field, number: float) -> float:
    try:
        raw = float(number if field.scale is None else _raw(field, number))
    except OverflowError:
        raise FoundExpectedError(repr(number), f"a number that fits {field.type.value}") from None
    return round_to_type(field.type, raw)


def _rounded_raw(field: Field, number: float) -> int:
    exact = _raw(field, number)
    if field.scale is None and exact.denominator != 1:
        raise FoundExpectedError(repr(number), f"an integer: {field.type.value} has no scale")
    raw = math.floor(abs(exact) + Fraction(1, 2))
    return raw if exact >= 0 else -raw


def _integer_raw(field: Field, number: float) -> int:
    raw = number if field.scale is None and isinstance(number, int) else _rounded_raw(field, number)
    low, high = raw_span(field)
    if not low <= raw <= high:
        expected = f"raw {low}..{high} ({field.type.value})"
        raise FoundExpectedError(f"{number!r}{f', raw {raw}' if field.scale else ''}", expected)
    return raw


def raw_span(field: Field) -> tuple[int, int]:
    """Return the lowest and highest raw integer that the field can hold."""
    if field.type is DataType.BITS:
        return 0, (1 << field.length) - 1
    if field.bits is not None:
        return 0, (1 << (field.bits[1] - field.bits[0] + 1)) - 1
    shape = SHAPES[field.type]
    return shape.low, shape.high


def _integer_bytes(field: Field, raw: int) -> bytes:
    """Encode a raw integer for the field, most significant byte first."""
    size = field.count * 2
    if field.type.family is Family.MOD10K:
        return _mod10k_bytes(raw, field.count)
    if field.type.is_bcd:
        raw = int(str(raw), 16)
    if field.bits is not None:
        raw <<= field.bits[0]
    if field.mask > 0xFF and field.type in {DataType.INT8, DataType.UINT8}:
        raw = (raw & 0xFF) << 8
    elif field.type is DataType.INT8:
        raw &= 0xFF
    return raw.to_bytes(size, "big", signed=raw < 0)


def _mod10k_bytes(raw: int, registers: int) -> bytes:
    """Encode an integer as four decimal digits per register, each register with the number's sign."""
    sign, rest, parts = (-1 if raw < 0 else 1), abs(raw), []
    for _ in range(registers):
        rest, part = divmod(rest, 10_000)
        parts.append(sign * part)
    return struct.pack(f">{registers}h", *reversed(parts))


def _span_text(low: float | None, high: float | None) -> str:
    if low is None:
        return f"at most {high}"
    return f"at least {low}" if high is None else f"{low} to {high}"


def _encode_text(field: Field, text: str) -> bytes:
    match field.type:
        case DataType.UNIX32:
            return timestamps.write_unix32(text).to_bytes(4, "big")
        case DataType.TI081:
            return timestamps.write_ti081(text)
        case DataType.YMDHMS:
            return timestamps.write_ymdhms(text)
    if "\0" in text:
        raise FoundExpectedError("a NUL character in the string", "none: NUL terminates a string")
    data = encode_text(text, field.charset)
    size = field.length * 2
    if len(data) > size:
        raise FoundExpectedError(f"{len(data)} bytes of text", f"at most {size}")
    fill = encode_text(" " if field.padding is Padding.SPACE else "\0", field.charset)
    return data + fill * ((size - len(data)) // len(fill))


def _in_order(field: Field, data: bytes) -> bytes:
    """Convert big-endian data to the device's order. Word order does not apply to strings and most times."""
    words = [data[position : position + 2] for position in range(0, len(data), 2)]
    is_number = field.type not in {DataType.STRING, DataType.TI081, DataType.YMDHMS}
    if field.type is DataType.BITS or (is_number and field.order.word is Endian.LITTLE):
        words.reverse()
    if field.order.byte is Endian.LITTLE:
        words = [word[::-1] for word in words]
    return b"".join(words)
