"""Delta coding of integer sequences. Every loop over the values runs in C."""

from __future__ import annotations

import math
import sys
from array import array
from collections.abc import Iterable, Sequence
from itertools import accumulate, repeat
from operator import floordiv, mul, sub
from typing import Final, TypeAlias, TypeVar

import msgspec

_TYPE_CODES: Final = {1: "b", 2: "h", 4: "i", 8: "q"}  # by width in bytes
_WIDE: Final = 16  # width of differences that do not fit into 64 bits
_LAZY_READS: Final = 3  # a sum of the differences costs about a third of decoding them
_Number = TypeVar("_Number", int, float)


class Deltas(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The first integer, and the differences between neighbours in multiples of `step`."""

    first: int
    step: int
    planes: bytes  # see `split_planes`; empty if every difference is one step


PackedIntegers: TypeAlias = int | Deltas
"""A sequence of integers whose length is stored elsewhere. A bare integer is repeated."""


def pack_integers(numbers: Sequence[int]) -> PackedIntegers:
    """Encode a non-empty sequence of integers between -2**63 and 2**64 - 1."""
    first = numbers[0]
    if numbers.count(first) == len(numbers):
        return first
    differences = list(map(sub, numbers[1:], numbers))
    low, high = min(differences), max(differences)
    if _width(low, high) == _WIDE:
        wide = b"".join([difference.to_bytes(_WIDE, "little", signed=True) for difference in differences])
        return Deltas(first, 1, wide)
    if low == high:
        return Deltas(first, low, b"")
    step = math.gcd(*differences)
    if step > 1:
        differences = list(map(floordiv, differences, repeat(step)))
    return Deltas(
        first, step, split_planes(array(_TYPE_CODES[_width(low // step, high // step)], differences))
    )


def unpack_integers(packed: PackedIntegers, count: int) -> list[int]:
    """Decode `count` integers."""
    if isinstance(packed, int):
        return [packed] * count
    first, step, planes = packed.first, packed.step, packed.planes
    if not planes:
        return list(range(first, first + step * count, step))
    width = len(planes) // (count - 1)
    differences: Iterable[int]
    if width == _WIDE:
        starts = range(0, len(planes), _WIDE)
        differences = [int.from_bytes(planes[at : at + _WIDE], "little", signed=True) for at in starts]
    else:
        differences = join_planes(array(_TYPE_CODES[width]), planes)
    return list(accumulate(differences if step == 1 else map(mul, differences, repeat(step)), initial=first))


class LazyIntegers:
    """Packed integers of which only a few will be read. Many reads decode all of them once."""

    __slots__ = ("_count", "_numbers", "_packed", "_read")

    def __init__(self, packed: PackedIntegers, count: int) -> None:
        self._packed, self._count = packed, count
        self._numbers: list[int] | None = None
        self._read: dict[int, int] = {}

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, index: int) -> int:
        """Return the integer at an index from 0 to the length minus 1."""
        packed = self._packed
        if isinstance(packed, int):
            return packed
        if not (index and packed.planes):
            return packed.first + packed.step * index
        if self._numbers is None:
            if index in self._read:
                return self._read[index]
            width = len(packed.planes) // (self._count - 1)
            if width != _WIDE and len(self._read) < _LAZY_READS:
                differences = join_planes(array(_TYPE_CODES[width]), packed.planes)
                return self._read.setdefault(index, packed.first + packed.step * sum(differences[:index]))
            self._numbers = unpack_integers(packed, self._count)
        return self._numbers[index]


def split_planes(numbers: array[int] | array[float]) -> bytes:
    """Return the lowest byte of every number, then the next byte of every number, and so on.

    The higher bytes hardly vary, so they compress well when they are adjacent.
    """
    data, width = numbers.tobytes(), numbers.itemsize
    return data if width == 1 else b"".join([data[at::width] for at in _byte_order(width)])


def join_planes(numbers: array[_Number], planes: bytes) -> array[_Number]:
    """Fill an empty array with the numbers that `split_planes` encoded, and return it."""
    width = numbers.itemsize
    if width == 1:
        numbers.frombytes(planes)
        return numbers
    data, count = bytearray(len(planes)), len(planes) // width
    for plane, at in enumerate(_byte_order(width)):
        data[at::width] = planes[plane * count : (plane + 1) * count]
    numbers.frombytes(data)
    return numbers


def _byte_order(width: int) -> range:
    return range(width) if sys.byteorder == "little" else range(width - 1, -1, -1)


def _width(low: int, high: int) -> int:
    bits = max(high, ~low).bit_length() + 1
    return 1 if bits <= 8 else 1 << ((bits - 1).bit_length() - 3)
