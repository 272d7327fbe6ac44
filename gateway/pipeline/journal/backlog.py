"""The number, size and age of the records that one cursor has yet to deliver."""

from __future__ import annotations

import zlib
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import accumulate, chain
from operator import attrgetter, sub
from typing import Final

import msgspec

from gateway.disk.record import OVERHEAD_BYTES, Position, SegmentRecord
from gateway.pipeline.journal.acknowledged import Range

_AFTER: Final = attrgetter("after")
_UPTO: Final = attrgetter("upto")


class PackedPositions:
    """A set of positions that stays compressed until it is first searched."""

    __slots__ = ("_packed", "_unpacked")

    def __init__(self, epochs: Sequence[int], seqs: Sequence[int]) -> None:
        steps = (array("q", map(sub, column, chain((0,), column))) for column in (epochs, seqs))
        self._packed: Final = [zlib.compress(column.tobytes(), 1) for column in steps]
        self._unpacked: list[array[int]] = []

    def __contains__(self, position: Position) -> bool:
        if not self._unpacked:
            self._unpacked = [
                array("q", accumulate(array("q", zlib.decompress(data)))) for data in self._packed
            ]
        (epochs, seqs), (epoch, seq) = self._unpacked, position
        end = bisect_right(epochs, epoch)
        index = bisect_left(seqs, seq, bisect_left(epochs, epoch), end)
        return index < end and seqs[index] == seq


class Slice(msgspec.Struct, gc=False):
    """A cursor's waiting records in (after, upto], within one segment. Limits drop whole slices."""

    after: Position
    upto: Position
    records: int
    plain_bytes: int  # before compression; an acknowledgement subtracts the average
    ratio: float  # size on disk divided by `plain_bytes`
    opened_ns: int  # running time before which none of the records was appended
    closed_ns: int | None = None  # running time by which all were; None while more can be added
    # After thinning, the remaining records of each stream. A reader may still acknowledge the others.
    survivors: Sequence[PackedPositions] | None = None

    @property
    def size_bytes(self) -> float:
        """The size of the records on disk."""
        return self.plain_bytes * self.ratio


class Backlog:
    """A cursor's slices, oldest first. A slice stays until the cursor's low mark has passed it."""

    __slots__ = ("records", "size_bytes", "slices")

    def __init__(self) -> None:
        self.slices: list[Slice] = []
        self.records = 0
        self.size_bytes = 0.0

    def add(
        self, after: Position, position: Position, size: int, ratio: float, elapsed_ns: int, count: int = 1
    ) -> None:
        """Add `count` records of `size` bytes in all, which follow `after` and end at `position`."""
        slices = self.slices
        if slices and (last := slices[-1]).closed_ns is None:
            last.upto = position
            last.records += count
            last.plain_bytes += size
            ratio = last.ratio
        else:
            slices.append(Slice(after, position, count, size, ratio, elapsed_ns))
        self.records += count
        self.size_bytes += size * ratio

    def add_slice(self, stored: Slice) -> None:
        """Add records of an earlier run."""
        self.slices.append(stored)
        self.records += stored.records
        self.size_bytes += stored.size_bytes

    def remove(self, position: Position) -> bool:
        """Remove the record at `position`, and return whether a slice had it."""
        slices = self.slices
        if not slices or position > slices[-1].upto:
            return False
        part = slices[0]
        if position > part.upto:
            part = slices[bisect_left(slices, position, key=_UPTO)]
        if position <= part.after or not part.records:
            return False
        if part.survivors is not None and not any(position in kept for kept in part.survivors):
            return False
        size = part.plain_bytes // part.records
        part.records -= 1
        part.plain_bytes -= size
        self.records -= 1
        self.size_bytes -= size * part.ratio
        return True

    def remove_upto(self, position: Position) -> int:
        """Remove the slices that end at or before `position`, and return their number of records."""
        slices = self.slices
        if not slices or slices[-1].upto <= position:
            records, self.records, self.size_bytes = self.records, 0, 0.0
            slices.clear()
            return records
        records = 0
        while slices[0].upto <= position:
            first = slices.pop(0)
            records += first.records
            self.size_bytes -= first.size_bytes
        self.records -= records
        return records

    def remove_slices(self, after: Position, upto: Position) -> Range | None:
        """Remove the slices within (after, upto]. Return the range that this leaves empty, if any."""
        slices = self.slices
        first, end = bisect_left(slices, after, key=_AFTER), bisect_right(slices, upto, key=_UPTO)
        if first >= end:
            return None
        emptied = slices[first - 1].upto if first else (0, 0), slices[end - 1].upto
        for part in slices[first:end]:
            self.resize(part, records=0, plain_bytes=0, ratio=part.ratio)
        del slices[first:end]
        return emptied

    def between(self, after: Position, upto: Position) -> list[Slice]:
        """Return the slices that end in (after, upto]."""
        slices = self.slices
        return slices[bisect_right(slices, after, key=_UPTO) : bisect_right(slices, upto, key=_UPTO)]

    def resize(self, part: Slice, *, records: int, plain_bytes: int, ratio: float) -> None:
        """Change a slice after its records were compressed or thinned."""
        self.records += records - part.records
        self.size_bytes += plain_bytes * ratio - part.size_bytes
        part.records, part.plain_bytes, part.ratio = records, plain_bytes, ratio


class RecordList:
    """The positions and sizes of one stream's records in one segment."""

    def __init__(self) -> None:
        self._epochs = array("I")
        self._seqs = array("Q")
        self._ends = array("Q", [0])  # cumulative sizes

    def __len__(self) -> int:
        return len(self._seqs)

    @property
    def plain_bytes(self) -> int:
        """The size of all records before compression."""
        return self._ends[-1]

    def add(self, entry: SegmentRecord) -> None:
        """Add the next record."""
        epoch, seq = entry.position
        self._epochs.append(epoch)
        self._seqs.append(seq)
        self._ends.append(self._ends[-1] + OVERHEAD_BYTES + len(entry.body))

    def measure(self, after: Position, upto: Position, without: Sequence[Range] = ()) -> tuple[int, int]:
        """Return the number and size of the records in (after, upto] that are outside the disjoint ranges."""
        if upto <= after:
            return 0, 0
        first, last = self._count_upto(after), self._count_upto(upto)
        records, size = last - first, self._ends[last] - self._ends[first]
        for start, end in without:
            inner_records, inner_size = self.measure(max(start, after), min(end, upto))
            records, size = records - inner_records, size - inner_size
        return records, size

    def positions(self, after: Position, upto: Position) -> PackedPositions:
        """Return the positions of the records in (after, upto]."""
        rows = slice(self._count_upto(after), self._count_upto(upto))
        return PackedPositions(self._epochs[rows], self._seqs[rows])

    def _count_upto(self, position: Position) -> int:
        epoch, seq = position
        return bisect_right(
            self._seqs, seq, bisect_left(self._epochs, epoch), bisect_right(self._epochs, epoch)
        )


def compression_ratio(segment_bytes: int, plain_bytes: int) -> float:
    """Return the ratio for the slices of a segment whose batches take `plain_bytes` before compression."""
    return min(1.0, segment_bytes / max(1, plain_bytes))
