"""The acknowledged part of a lane for one reader: everything up to a low mark, and some ranges above it."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from typing import Final, TypeAlias

from gateway.disk.record import Position

Range: TypeAlias = tuple[Position, Position]
"""A half-open range of positions, (after, upto]."""

RANGES_MAX: Final = 256
"""Maximum number of ranges above the low mark. Beyond it, the highest is discarded and delivered again."""


class Acknowledged:
    """A low mark and disjoint, sorted ranges above it that neither touch it nor each other."""

    __slots__ = ("_ranges", "_ranges_max", "discarded_ranges", "low")

    def __init__(
        self, low: Position, ranges: tuple[Range, ...] = (), *, ranges_max: int = RANGES_MAX
    ) -> None:
        self.low = low
        self.discarded_ranges = 0  # number of discarded ranges, which cause duplicates
        self._ranges: list[Range] = []
        self._ranges_max = ranges_max
        for after, upto in ranges:
            self.add(after, upto)

    @property
    def ranges(self) -> tuple[Range, ...]:
        """A snapshot of the acknowledged ranges, in ascending order."""
        return tuple(self._ranges)

    def add(self, after: Position, upto: Position) -> None:
        """Mark everything in (after, upto] as acknowledged."""
        if upto <= self.low or upto <= after:
            return
        if after > self.low:
            self._insert(after, upto)
            return
        self.low = upto
        if self._ranges:
            self._absorb()

    def advance_to(self, position: Position) -> None:
        """Mark everything up to `position` as acknowledged."""
        self.add(self.low, position)

    def __contains__(self, position: Position) -> bool:
        return position <= self.low or (bool(self._ranges) and covers(self._ranges, position))

    def _absorb(self) -> None:
        ranges, count = self._ranges, 0
        while count < len(ranges) and ranges[count][0] <= self.low:
            self.low = max(self.low, ranges[count][1])
            count += 1
        del ranges[:count]

    def _insert(self, after: Position, upto: Position) -> None:
        ranges = self._ranges
        first = bisect_left(ranges, after, key=lambda item: item[1])  # the first range that reaches `after`
        # one past the last range that `upto` reaches
        last = bisect_right(ranges, upto, key=lambda item: item[0])
        if first < last:
            after = min(after, ranges[first][0])
            upto = max(upto, ranges[last - 1][1])
        ranges[first:last] = [(after, upto)]
        if len(ranges) > self._ranges_max:
            ranges.pop()
            self.discarded_ranges += 1


def covers(ranges: list[Range] | tuple[Range, ...], position: Position) -> bool:
    """Return whether one of the sorted, disjoint ranges contains `position`."""
    index = bisect_left(ranges, position, key=lambda item: item[1])
    return index < len(ranges) and ranges[index][0] < position
