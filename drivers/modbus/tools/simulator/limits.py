"""The limits that a field's registers impose on a simulated value."""

from __future__ import annotations

from fractions import Fraction
from typing import Final

from drivers.modbus.encode import raw_span
from drivers.modbus.field import DataType, Family, Field
from gateway.core.encoding.text_codec import is_wide
from gateway.core.values.scale import Scale, ScaleTable
from gateway.kit.simulate.simulated_values import FLOAT_MAX, ValueLimits, ValueShape

_SHAPES: Final = {
    Family.STRING: ValueShape.TEXT,
    Family.TIME: ValueShape.TIME,
    Family.BOOL: ValueShape.SWITCH,
    Family.BITS: ValueShape.BITS,
}
_FLOAT16_MAX: Final = 60_000.0
_BITS_MAX: Final = 63  # maximum bits of a simulated number


def value_limits(field: Field) -> ValueLimits:
    """Return the shape of a field's values and, for numbers, the range of engineering values that its
    registers can hold.
    """
    shape = _SHAPES.get(field.type.family, ValueShape.NUMBER)
    if shape is ValueShape.TEXT:
        has_wide = is_wide(field.charset)
        return ValueLimits(shape=shape, characters=field.length * (1 if has_wide else 2))
    if shape is ValueShape.TIME:
        return ValueLimits(shape=shape, zone="Z" if field.type is DataType.UNIX32 else "")
    if field.type.is_float:
        limit = _FLOAT16_MAX if field.type is DataType.FLOAT16 else FLOAT_MAX
        return ValueLimits(low=-limit, high=limit)
    raw = raw_span(field)
    ends = [float(_engineering(field, raw_limit)) for raw_limit in raw]
    return ValueLimits(
        shape=shape,
        low=min(ends),
        high=max(ends),
        is_whole=field.scale is None or field.scale.is_integral,
        is_float=False,
        bits=min(raw[1].bit_length(), _BITS_MAX),
    )


def _engineering(field: Field, raw: int) -> Fraction | float:
    match field.scale:
        case Scale(numerator=numerator, shift=shift, denominator=denominator):
            return Fraction(raw * numerator + shift, denominator)
        case ScaleTable() as table:
            return table.value(raw)
    return raw
