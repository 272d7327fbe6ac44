"""float32 values without the meaningless digits that they get as float64."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final, TypeVar

T = TypeVar("T")

SINGLE_MAX: Final[float] = struct.unpack(">f", b"\x7f\x7f\xff\xff")[0]
SINGLE_OVER: Final = float(2**128 - 2**103)  # numbers from this value upwards overflow a float32


def shortest_singles(values: Sequence[float]) -> list[float]:
    """Return, for each float32, the float with the fewest digits that rounds to the same float32.

    231.32960510253906 becomes 231.3296, because both have the same 32 bits. All values are tried together
    with seven digits, then the remaining ones with more.
    """
    short = _round_values(values, 7)
    inexact = [
        index
        for index, (single, value) in enumerate(zip(as_singles(short), values, strict=True))
        if single != value
    ]
    if inexact:
        rest = [values[index] for index in inexact]
        eight = _round_values(rest, 8)
        nine = _round_values(rest, 9)  # nine digits identify every float32 uniquely
        checked = as_singles(eight)
        for number, index in enumerate(inexact):
            short[index] = eight[number] if checked[number] == rest[number] else nine[number]
    return short


def shortest_floats(values: Sequence[T]) -> list[T]:
    """Remove rounding noise from the floats among `values`; other values are unchanged.

    The float32 56.78900146484375 becomes 56.789, and 12.299999999999 becomes 12.3.
    """
    result = list(values)
    float_indexes = [index for index, value in enumerate(values) if type(value) is float]
    if not float_indexes:
        return result
    floats: list[float] = [values[index] for index in float_indexes]  # type: ignore[misc]  # floats, see above
    singles = as_singles(floats)
    for index, value, single, short in zip(
        float_indexes, floats, singles, shortest_singles(singles), strict=True
    ):
        result[index] = short if value == single else float(f"{value:.12g}")  # type: ignore[assignment]  # as above
    return result


def _round_values(values: Sequence[float], digits: int) -> list[float]:
    return [float(text) for text in ((f"%.{digits}g " * len(values)) % tuple(values)).split()]


def as_singles(values: Sequence[float]) -> tuple[float, ...]:
    """Round values to the nearest float32, clamping those out of range."""
    form = f"<{len(values)}f"
    try:
        return struct.unpack(form, struct.pack(form, *values))
    except OverflowError:
        within = [min(max(value, -SINGLE_MAX), SINGLE_MAX) for value in values]
        return struct.unpack(form, struct.pack(form, *within))
