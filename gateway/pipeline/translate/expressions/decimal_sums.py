"""Adds floats as the decimals that they stand for, so that 1000.1 - 1000 is 0.1.

The operands are counted in units of the 15th digit of their total size, which a float does exactly. If one
has further digits, they are added as floats. No operand is ever rounded, so a total keeps its smallest
increments.
"""

from __future__ import annotations

from bisect import bisect
from typing import Final

_DECIMALS: Final = range(22, -1, -1)  # 1e22 is the largest power of ten that a float holds exactly
_SIZES: Final = tuple([10.0 ** (15 - decimals) for decimals in _DECIMALS])
_SCALES: Final = (*[float(10**decimals) for decimals in _DECIMALS], 0.0)  # for the sizes below each of those
_WHOLE: Final = 1.5 * 2**52  # adding and subtracting it rounds to a whole number, faster than `round`


def add(first: float, second: float) -> float:
    """Return `total(first, second)`, in a third of the time."""
    plain = first + second
    if type(plain) is float and (scale := _SCALES[bisect(_SIZES, abs(first) + abs(second))]):
        first_units, second_units = first * scale + _WHOLE - _WHOLE, second * scale + _WHOLE - _WHOLE
        if first_units / scale == first and second_units / scale == second:
            return (first_units + second_units) / scale
    return plain


def total(*values: float) -> float:
    """Return the sum, which is an integer if all values are."""
    plain = sum(values)
    if type(plain) is not float or not (scale := _SCALES[bisect(_SIZES, sum(map(abs, values)))]):
        return plain
    all_units = 0.0
    for value in values:
        units = value * scale + _WHOLE - _WHOLE
        if units / scale != value:
            return plain
        all_units += units
    return all_units / scale
