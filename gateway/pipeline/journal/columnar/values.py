"""Encodes the values of one tag. Decoding returns the same type and the same bits for every value."""

from __future__ import annotations

import enum
import math
from array import array
from collections import Counter
from collections.abc import Sequence
from itertools import repeat
from operator import mul, truediv
from typing import Any, Final

import msgspec

from gateway.core.point import Value
from gateway.pipeline.journal import codec
from gateway.pipeline.journal.columnar.integers import (
    Deltas,
    join_planes,
    pack_integers,
    split_planes,
    unpack_integers,
)

_DECIMALS_MAX: Final = 9
_SCALED_MAX: Final = 1e15  # below this, a float holds every integer exactly
_TRIAL_VALUES: Final = 8  # a number of decimals is tried on this many values before it is tried on all
_TOLERANCE: Final = 0.001


class Encoding(enum.IntEnum):
    """How the values of a column are stored."""

    ANY = 0  # MessagePack
    BOOLEAN = 1
    INTEGER = 2
    DECIMAL = 3  # integer / 10**decimals
    SCALED = 4  # integer * 10**-decimals, which rounds differently: 3 * 0.1 is 0.30000000000000004
    FLOAT32 = 5
    FLOAT64 = 6


class PackedValues(msgspec.Struct, array_like=True, frozen=True, omit_defaults=True, gc=False):
    """Values in the encoding that suits most of them."""

    encoding: Encoding
    data: int | Deltas | bytes
    decimals: int = 0
    # Values of another type, such as the None of a failed read. `data` repeats a neighbour in their place.
    other_indexes: tuple[int, ...] = ()
    others: bytes = b""


def pack_values(values: Sequence[Any]) -> PackedValues:
    """Encode a non-empty sequence of values."""
    types = set(map(type, values))
    if len(types) == 1:
        return _pack_uniform(values, types.pop())
    usual, count = Counter(map(type, values)).most_common(1)[0]
    if usual not in (bool, int, float) or count * 2 < len(values):
        return PackedValues(Encoding.ANY, codec.encode_values(values))
    indexes = [index for index, value in enumerate(values) if type(value) is not usual]
    filled, filler = list(values), next(value for value in values if type(value) is usual)
    for index in indexes:
        filled[index] = filled[index - 1] if index else filler
    others = codec.encode_values([values[index] for index in indexes])
    return msgspec.structs.replace(_pack_uniform(filled, usual), other_indexes=tuple(indexes), others=others)


def unpack_values(packed: PackedValues, count: int) -> list[Value]:
    """Decode `count` values."""
    values = _unpack_uniform(packed, count)
    if packed.other_indexes:
        for index, value in zip(packed.other_indexes, codec.decode_values(packed.others), strict=True):
            values[index] = value
    return values


def _pack_uniform(values: Sequence[Any], kind: type) -> PackedValues:
    if kind is bool:
        return PackedValues(Encoding.BOOLEAN, pack_integers(list(map(int, values))))
    if kind is int and min(values) >= -(1 << 63) and max(values) < 1 << 64:
        return PackedValues(Encoding.INTEGER, pack_integers(values))
    if kind is float:
        return _pack_floats(values)
    return PackedValues(Encoding.ANY, codec.encode_values(values))


def _pack_floats(values: Sequence[float]) -> PackedValues:
    trial = values[:: max(1, len(values) // _TRIAL_VALUES)]
    doubles = array("d", values)
    bits = doubles.tobytes()
    if math.isfinite(sum(values)):
        largest = max(map(abs, values))
        for decimals in range(_DECIMALS_MAX + 1):
            if largest * 10**decimals >= _SCALED_MAX:
                break
            factor = 10.0**decimals
            if any(abs(round(value * factor) - value * factor) > _TOLERANCE for value in trial):
                continue
            numbers = list(map(float.__round__, map(mul, values, repeat(factor))))
            for encoding in (Encoding.DECIMAL, Encoding.SCALED):
                # Compare the bits, because -0.0 has no integer.
                if array("d", _unscale(numbers, encoding, decimals)).tobytes() == bits:
                    return PackedValues(encoding, pack_integers(numbers), decimals)
    singles = array("f", values)
    if array("d", singles).tobytes() == bits:
        return PackedValues(Encoding.FLOAT32, split_planes(singles))
    return PackedValues(Encoding.FLOAT64, split_planes(doubles))


def _unscale(numbers: Sequence[int], encoding: Encoding, decimals: int) -> list[float]:
    if encoding is Encoding.DECIMAL:
        return list(map(truediv, numbers, repeat(float(10**decimals))))
    return list(map(mul, numbers, repeat(1 / 10**decimals)))


def _unpack_uniform(packed: PackedValues, count: int) -> list[Any]:
    encoding, data = packed.encoding, packed.data
    if isinstance(data, bytes):
        if encoding is Encoding.ANY:
            return codec.decode_values(data)
        return join_planes(array("f" if encoding is Encoding.FLOAT32 else "d"), data).tolist()
    numbers = unpack_integers(data, count)
    if encoding is Encoding.INTEGER:
        return numbers
    if encoding is Encoding.BOOLEAN:
        return list(map(bool, numbers))
    return _unscale(numbers, encoding, packed.decimals)
