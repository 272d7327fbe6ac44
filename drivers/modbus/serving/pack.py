"""Fast encoding of engineering values to registers: `encode`, specialised for one field."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final, TypeAlias

from drivers.modbus.encode import encode
from drivers.modbus.field import SHAPES, Endian, Family, Field, Shape
from gateway.core.point import Value

Pack: TypeAlias = Callable[[Value], bytes]
"""A function that encodes a value as registers in wire order. It raises ValueError if the value does not fit.
"""

_PLAIN: Final = {Family.FLOAT, Family.WHOLE}


def compile_pack(field: Field) -> Pack:
    """Return the fastest available function that is equivalent to `encode(field, value)`."""
    shape = SHAPES.get(field.type)
    is_plain = field.type.family in _PLAIN and not (field.scale or field.invalid or field.mask)
    if not is_plain or shape is None or shape.code is None or not _is_exact(shape):
        return lambda value: encode(field, value)
    word, byte = field.order
    size = field.count * 2
    if field.count == 1 or word is byte:
        endian = "<" if byte is Endian.LITTLE else ">"
        return _with_fallback(struct.Struct(endian + shape.code).pack, field)
    # CDAB is DCBA with the bytes of each word swapped, BADC is ABCD with them swapped.
    pack = struct.Struct((">" if word is Endian.BIG else "<") + shape.code).pack
    return _with_fallback(_with_byte_swap(pack, size), field)


def _is_exact(shape: Shape) -> bool:
    """Return whether the `struct` code has exactly the type's range. For uint24, for example, it is wider."""
    assert shape.code is not None
    bits = 8 * struct.calcsize(">" + shape.code)
    return shape.code in "efd" or shape.high - shape.low == (1 << bits) - 1


def _with_fallback(pack: Callable[[Value], bytes], field: Field) -> Pack:
    accepted = (int, float) if field.type.is_float else (int,)

    def straight(value: Value) -> bytes:
        if value.__class__ in accepted and value - value == 0:  # type: ignore[operator] # a finite number
            try:
                return pack(value)
            except (struct.error, OverflowError):
                pass
        return encode(field, value)  # slow path: raises a descriptive error, or accepts 3.0 as 3

    return straight


def _with_byte_swap(pack: Callable[[Value], bytes], size: int) -> Callable[[Value], bytes]:
    def swapped(value: Value) -> bytes:
        data = pack(value)
        out = bytearray(size)
        out[0::2], out[1::2] = data[1::2], data[0::2]
        return bytes(out)

    return swapped
