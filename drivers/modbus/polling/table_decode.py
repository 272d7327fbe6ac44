"""Decoding of blocks of ordinary numbers from a table, which is much cheaper to build than generated code.

The table handles only responses in which every value is good. `decode.py` remains the reference for all
others, and for blocks with other types.
"""

from __future__ import annotations

import functools
import math
import operator
import struct
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.modbus.cell import linear_terms
from drivers.modbus.field import SHAPES, DataType, Endian, Field, OutOfRangeRule
from drivers.modbus.polling.columns import Coded
from gateway.core.point import Value
from gateway.core.values.scale import Scale

GoodValues: TypeAlias = Callable[[bytes], tuple[Value, ...] | None]
"""A function from block data to its values, or to None if a value is not good or the length is wrong."""

_Step: TypeAlias = tuple[Callable[[Any, Any], Any], Any]  # an operator and its right operand
_TYPES: Final = frozenset(
    {
        DataType.INT16, DataType.UINT16, DataType.INT32, DataType.UINT32, DataType.INT64, DataType.UINT64,
        DataType.FLOAT16, DataType.FLOAT32, DataType.FLOAT64,
    }
)  # fmt: skip


class _Recipe(NamedTuple):
    """How to decode one ordinary number."""

    code: str  # for `struct`
    registers: int
    byte: Endian
    word: Endian | None  # None for a single register
    steps: tuple[_Step, ...]  # scaling
    sentinels: tuple[float, ...]
    limits: tuple[float, float] | None


def build_table(codings: Sequence[Coded], offsets: Sequence[int], count: int) -> GoodValues | None:
    """Return the decoder for a block of `count` registers, with each field at its offset in registers.

    Return None unless the fields are ordinary numbers of one byte order, ascending and without overlaps.
    """
    recipes: list[_Recipe] = []
    items, end = "", 0
    for coded, offset in zip(codings, offsets, strict=True):
        recipe = _recipe(coded)
        if recipe is None or offset < end:
            return None
        items += f"{2 * (offset - end)}x{recipe.code}"
        end = offset + recipe.registers
        recipes.append(recipe)
    byte_orders = {recipe.byte for recipe in recipes}
    word_orders = {recipe.word for recipe in recipes if recipe.word is not None} or byte_orders
    if len(byte_orders) != 1 or len(word_orders) != 1 or end > count:
        return None
    endian = ">" if Endian.BIG in word_orders else "<"
    unpack = struct.Struct(f"{endian}{items}{2 * (count - end)}x").unpack
    return _decoder(unpack, recipes, size=2 * count, is_swapped=byte_orders != word_orders)


def _decoder(
    unpack: Callable[[bytes | bytearray], tuple[Any, ...]],
    recipes: Sequence[_Recipe],
    *,
    size: int,
    is_swapped: bool,
) -> GoodValues:
    numbered = list(enumerate(recipes))
    steps = [(position, *step) for position, recipe in numbered for step in recipe.steps]
    positions, operators, operands = zip(*steps, strict=True) if steps else ((), (), ())
    sentinels = [(position, recipe.sentinels) for position, recipe in numbered if recipe.sentinels]
    limits = [(position, *recipe.limits) for position, recipe in numbered if recipe.limits]
    has_floats = any(recipe.code in "efd" for recipe in recipes)

    def good_values(data: bytes) -> tuple[Value, ...] | None:
        if len(data) != size:
            return None
        if is_swapped:
            swapped = bytearray(size)
            swapped[0::2], swapped[1::2] = data[1::2], data[0::2]
            values = unpack(swapped)
        else:
            values = unpack(data)
        for position, invalid in sentinels:
            if values[position] in invalid:
                return None
        if positions:
            scaled = list(values)
            for position, apply, operand in zip(positions, operators, operands, strict=True):
                scaled[position] = apply(scaled[position], operand)
            values = tuple(scaled)
        for position, low, high in limits:
            if not low <= values[position] <= high:
                return None
        return None if has_floats and not math.isfinite(sum(values)) else values

    return good_values


@functools.lru_cache(maxsize=1024)
def _recipe(coded: Coded) -> _Recipe | None:
    field = coded.field
    if field.type not in _TYPES or field.bits is not None or not isinstance(field.scale, Scale | None):
        return None
    if field.invalid_from is not None:
        return None
    shape = SHAPES[field.type]
    assert shape.code is not None
    return _Recipe(
        code=shape.code,
        registers=shape.registers,
        byte=field.order.byte,
        word=field.order.word if shape.registers > 1 else None,
        steps=() if field.scale is None else _steps(field.scale, is_float=field.type.is_float),
        sentinels=field.sentinels(),
        limits=_limits(field),
    )


def _steps(scale: Scale, *, is_float: bool) -> tuple[_Step, ...]:
    factor, shift, divisor = linear_terms(scale, is_float=is_float)
    steps = ((operator.mul, factor, 1), (operator.add, shift, 0), (operator.truediv, divisor, 1))
    return tuple((apply, operand) for apply, operand, neutral in steps if operand != neutral)


def _limits(field: Field) -> tuple[float, float] | None:
    low = -math.inf if field.low is None or field.below is OutOfRangeRule.GOOD else field.low
    high = math.inf if field.high is None or field.above is OutOfRangeRule.GOOD else field.high
    return None if (low, high) == (-math.inf, math.inf) else (low, high)
