"""A weighted sum of floats that does not overflow."""

from __future__ import annotations

import math
from typing import Final

LARGE: Final = 1e200  # smaller values can be multiplied by nanoseconds and summed as floats


class WideSum:
    """Sums large terms as an integer, which is exact because every large float is a whole number."""

    __slots__ = ("_large", "_small")

    def __init__(self) -> None:
        self._small = 0.0
        self._large = 0

    def add(self, value: float, weight: int = 1) -> None:
        """Add `value` times `weight`."""
        if LARGE <= abs(value) < math.inf:
            self._large += int(value) * weight
        else:
            self._small += value * weight

    def join(self, other: WideSum) -> None:
        """Add another sum."""
        self._small += other._small
        self._large += other._large

    def divided_by(self, divisor: int) -> float:
        """Return the sum divided by a positive number."""
        return self._small / divisor + large_quotient(self._large, divisor)


def large_quotient(dividend: int, divisor: int) -> float:
    """Divide by a positive number. A result beyond the range of a float is infinite."""
    try:
        return dividend / divisor
    except OverflowError:
        return math.inf if dividend > 0 else -math.inf
