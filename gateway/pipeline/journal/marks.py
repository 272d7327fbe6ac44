"""A sparse index of a lane: cumulative bytes, running time and record counts at selected positions."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Mapping

import msgspec

from gateway.disk.record import Position


class Mark(msgspec.Struct, gc=False):
    """Cumulative totals of a lane just after the record at `position`."""

    position: Position
    offset: int  # bytes before this mark, counted from the oldest segment present at startup
    elapsed_ns: int  # the journal's running time; all records up to here were written by then
    counts: dict[str, int]  # stream → records up to here


class Marks:
    """A sorted list of marks. Position, offset and running time never decrease."""

    def __init__(self, first: Mark) -> None:
        self._marks = [first]

    def __len__(self) -> int:
        return len(self._marks)

    @property
    def last(self) -> Mark:
        """The newest mark."""
        return self._marks[-1]

    def add(self, mark: Mark) -> None:
        """Append a mark, which must not precede the last one."""
        self._marks.append(mark)

    def before(self, position: Position) -> Mark:
        """Return the last mark at or before `position`, or the oldest mark if there is none."""
        return self._marks[max(0, bisect_right(self._marks, position, key=lambda mark: mark.position) - 1)]

    def after(self, position: Position) -> Mark | None:
        """Return the first mark after `position`, or None."""
        index = bisect_right(self._marks, position, key=lambda mark: mark.position)
        return self._marks[index] if index < len(self._marks) else None

    def until_offset(self, offset: int) -> Mark | None:
        """Return the last mark at or before byte `offset`, or None."""
        index = bisect_right(self._marks, offset, key=lambda mark: mark.offset)
        return self._marks[index - 1] if index else None

    def until_elapsed(self, elapsed_ns: int) -> Mark | None:
        """Return the last mark at or before running time `elapsed_ns`, or None."""
        index = bisect_right(self._marks, elapsed_ns, key=lambda mark: mark.elapsed_ns)
        return self._marks[index - 1] if index else None

    def shrink(
        self, after: Position, upto: Position, size: int, removed: Mapping[str, int] | None = None
    ) -> None:
        """Adjust the marks after the range (after, upto] shrank by `size` bytes.

        `removed` is the number of removed records per stream.
        """
        marks = self._marks
        if removed is not None:  # the counts of marks inside the range are now unknown
            low = max(1, bisect_right(marks, after, key=lambda mark: mark.position))
            del marks[low : max(low, bisect_left(marks, upto, key=lambda mark: mark.position))]
        first = bisect_left(marks, upto, key=lambda mark: mark.position)
        for mark in marks[first:]:
            mark.offset -= size
            if removed:
                mark.counts = {name: count - removed.get(name, 0) for name, count in mark.counts.items()}
        for index in range(first - 1, -1, -1):  # clamp the offsets of marks inside the range
            if index + 1 == len(marks) or marks[index].offset <= marks[index + 1].offset:
                break
            marks[index].offset = marks[index + 1].offset

    def prune(self, position: Position) -> None:
        """Discard the marks that precede the last mark at or before `position`."""
        below = bisect_right(self._marks, position, key=lambda mark: mark.position) - 1
        del self._marks[: max(0, below)]
