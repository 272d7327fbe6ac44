"""Scans of numbers that were all read well, in one piece of memory: a column is a slice of it."""

from __future__ import annotations

import math
import struct
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any, Final

from gateway.core.point import Layout, Value, ValueType

SMALL, REAL = "H", "d"  # of the module `array`: 16 bits, and a float
LARGER: Final = {SMALL: "i", "i": "q"}  # 32 and 64 bits
NEVER_NS: Final = 1 << 62
_WHOLE_NUMBERS: Final = frozenset({ValueType.INT, ValueType.BOOL})


@lru_cache(maxsize=64)
def _packing(width: int, typecode: str) -> Callable[..., bytes]:
    return struct.Struct(f"={width}{typecode}").pack


class WholeScans:
    """Those of one layout, the oldest first."""

    __slots__ = ("_pack", "_takes", "_values", "_width", "times_ns")

    def __init__(self, layout: Layout) -> None:
        types = {point.type for point in layout.points}
        self._takes: Final = types <= _WHOLE_NUMBERS or types == {ValueType.FLOAT}
        self._width: Final = len(layout)
        self._values: array[Any] = array(REAL if types == {ValueType.FLOAT} else SMALL)
        self._pack = _packing(self._width, self._values.typecode)  # twice as quick as an array of its own
        self.times_ns: array[int] = array("q")  # monotonic

    def __len__(self) -> int:
        """How many there are."""
        return len(self.times_ns)

    @property
    def are_small(self) -> bool:
        """Whether a value takes two bytes."""
        return self._takes and self._values.typecode == SMALL

    def add(self, at_ns: int, values: Sequence[Any]) -> bool:
        """The next one; False where it has something else than such numbers."""
        if not self._takes:
            return False
        try:
            self._values.frombytes(self._pack(*values))
        except (struct.error, OverflowError):
            return self._fits_larger(values) and self.add(at_ns, values)
        self.times_ns.append(at_ns)
        return True

    def _fits_larger(self, values: Sequence[Any]) -> bool:
        """Take more room for each value, where that is what is missing."""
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
        """When the first one began; `NEVER_NS` where there is none."""
        return self.times_ns[0] if self.times_ns else NEVER_NS

    def before(self, until_ns: int) -> int:
        """How many began before."""
        return bisect_left(self.times_ns, until_ns)

    def column(self, column: int, count: int) -> list[Any]:
        """Its first values."""
        return self._values[column : count * self._width : self._width].tolist()

    def scan(self, place: int) -> list[Value]:
        """All values of one."""
        return self._values[place * self._width : (place + 1) * self._width].tolist()

    def has_nan(self, columns: Iterable[int]) -> bool:
        """Whether a value in one of them is not a number."""
        if self._values.typecode != REAL:
            return False
        return any(math.isnan(sum(self._values[column :: self._width])) for column in columns)

    def drop(self, count: int) -> None:
        """The first ones are not needed any more."""
        del self._values[: count * self._width], self.times_ns[:count]

    def take_all(self) -> Iterable[tuple[int, list[Value]]]:
        """Each with its time; none is left."""
        found = [(at_ns, self.scan(place)) for place, at_ns in enumerate(self.times_ns)]
        self.drop(len(self))
        return found
