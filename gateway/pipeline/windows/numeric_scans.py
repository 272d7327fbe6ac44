"""A compact buffer for numeric scans in which all values are good. Each column is a slice of one array."""

from __future__ import annotations

import math
import struct
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, Final

from gateway.core.point import Layout, Value, ValueType

SMALL, REAL = "H", "d"  # `array` type codes: unsigned 16-bit integer and double
LARGER: Final = {SMALL: "i", "i": "q"}  # 32 and 64 bits
NEVER_NS: Final = 1 << 62
_INTEGER_TYPES: Final = frozenset({ValueType.INT, ValueType.BOOL})


@lru_cache(maxsize=64)
def _packing(width: int, typecode: str) -> Callable[..., bytes]:
    return struct.Struct(f"={width}{typecode}").pack


class NumericScans:
    """The buffered numeric scans of one layout, oldest first."""

    __slots__ = ("_is_supported", "_pack", "_values", "_width", "times_ns")

    def __init__(self, layout: Layout) -> None:
        types = {point.type for point in layout.points}
        self._is_supported: Final = types <= _INTEGER_TYPES or types == {ValueType.FLOAT}
        self._width: Final = len(layout)
        self._values: array[Any] = array(REAL if types == {ValueType.FLOAT} else SMALL)
        # twice as fast as creating a temporary array
        self._pack = _packing(self._width, self._values.typecode)
        self.times_ns: array[int] = array("q")  # monotonic

    def __len__(self) -> int:
        """Return the number of scans."""
        return len(self.times_ns)

    @property
    def are_small(self) -> bool:
        """Whether each value takes two bytes."""
        return self._is_supported and self._values.typecode == SMALL

    def add(self, at_ns: int, values: Sequence[Any]) -> bool:
        """Append a scan. Return False if its values cannot be stored in the array."""
        if not self._is_supported:
            return False
        try:
            self._values.frombytes(self._pack(*values))
        except (struct.error, OverflowError):
            return self._widen(values) and self.add(at_ns, values)
        self.times_ns.append(at_ns)
        return True

    def _widen(self, values: Sequence[Any]) -> bool:
        """Widen the array's item type if the values overflow it, and return whether it was widened."""
        try:
            array(self._values.typecode, values)
        except OverflowError:
            larger = LARGER.get(self._values.typecode)
            if larger is not None:
                self._values, self._pack = array(larger, self._values), _packing(self._width, larger)
                return True
        except TypeError:
            pass
        return False

    @property
    def first_ns(self) -> int:
        """The time of the first scan, or `NEVER_NS` if there is none."""
        return self.times_ns[0] if self.times_ns else NEVER_NS

    def before(self, until_ns: int) -> int:
        """Return the number of scans before `until_ns`."""
        return bisect_left(self.times_ns, until_ns)

    def column(self, column: int, count: int) -> list[Any]:
        """Return the first `count` values of a column."""
        return self._values[column : count * self._width : self._width].tolist()

    def scan(self, index: int) -> list[Value]:
        """Return all values of one scan."""
        return self._values[index * self._width : (index + 1) * self._width].tolist()

    def has_nan(self, columns: Iterable[int]) -> bool:
        """Return whether any of the columns contains NaN."""
        if self._values.typecode != REAL:
            return False
        return any(math.isnan(sum(self._values[column :: self._width])) for column in columns)

    def drop(self, count: int) -> None:
        """Remove the first `count` scans."""
        del self._values[: count * self._width], self.times_ns[:count]

    def drain(self) -> Iterable[tuple[int, list[Value]]]:
        """Remove all scans and return each with its time."""
        scans = [(at_ns, self.scan(index)) for index, at_ns in enumerate(self.times_ns)]
        self.drop(len(self))
        return scans
