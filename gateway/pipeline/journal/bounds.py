"""Computes the size and age of a cursor's backlog, and the part that exceeds its limits."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import Final

import msgspec

from gateway.disk.record import Position
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.marks import Mark, Marks
from gateway.pipeline.journal.thinning_choice import THIN_START_FRACTION

NEVER: Final = 1 << 63  # an offset no lane reaches
ARRIVALS_MAX: Final = 256


class Arrivals:
    """When the lane reached some positions. More exact than marks, which are up to a minute apart."""

    def __init__(self) -> None:
        self._samples: list[tuple[Position, int]] = []  # the end of the lane, and the running time

    def add(self, end: Position, elapsed_ns: int, *, low: Position) -> None:
        """Record the end of the lane, and discard the samples up to `low`, which every cursor has passed."""
        samples = self._samples
        if not samples or samples[-1][0] < end:
            samples.append((end, elapsed_ns))
        del samples[: bisect_right(samples, low, key=itemgetter(0))]
        if len(samples) > ARRIVALS_MAX:  # thin out the older half, except for the oldest sample
            del samples[1 : ARRIVALS_MAX // 2 : 2]

    def after(self, position: Position) -> int | None:
        """Return a running time at which the record after `position` had arrived, if one is known."""
        index = bisect_right(self._samples, position, key=itemgetter(0))
        return self._samples[index][1] if index < len(self._samples) else None


class Extent(msgspec.Struct, frozen=True):
    """The current state of a lane: its marks, its size in bytes and its last position."""

    marks: Marks
    offset: int
    end: Position
    elapsed_ns: int
    arrivals: Arrivals

    def lag_bytes(self, cursor: Cursor) -> int:
        """Return the bytes from the cursor's low mark to the end, overestimated by at
        most one mark interval.
        """
        return 0 if cursor.low >= self.end else self.offset - self.marks.before(cursor.low).offset

    def oldest_age_ns(self, cursor: Cursor) -> int:
        """Return the age of the cursor's oldest undelivered record in running time, never overestimated."""
        if cursor.low >= self.end:
            return 0
        mark = self.marks.after(cursor.low)
        times_ns = (
            self.elapsed_ns,
            None if mark is None else mark.elapsed_ns,
            self.arrivals.after(cursor.low),
        )
        return self.elapsed_ns - min(time_ns for time_ns in times_ns if time_ns is not None)

    def is_over_limit(self, cursor: Cursor, *, was_over: bool) -> bool:
        """Return whether the backlog exceeds its size or age limit.

        Once over, the size must fall 10% below the limit, so that polling does not stop and start with every
        batch.
        """
        bytes_max = cursor.max_bytes * 9 // 10 if was_over else cursor.max_bytes
        return self.lag_bytes(cursor) > bytes_max or self.oldest_age_ns(cursor) > cursor.keep_ns

    def excess(self, cursor: Cursor) -> Mark | None:
        """Return the last mark that is certainly beyond the size or age limit, or None if there is none."""
        old = self.marks.until_elapsed(self.elapsed_ns - cursor.keep_ns)
        oversize = self.marks.until_offset(self.offset - cursor.max_bytes)
        target = max(filter(None, (old, oversize)), key=lambda mark: mark.position, default=None)
        return target if target is not None and target.position > cursor.low else None

    def next_check_offset(self, cursor: Cursor, *, is_thinning_ready: bool) -> int:
        """Return the lane offset at which the cursor's size limit must next be checked."""
        if cursor.full is OverflowPolicy.BLOCK:
            return self.marks.before(cursor.low).offset + cursor.max_bytes + 1
        if cursor.full is OverflowPolicy.THIN and is_thinning_ready:
            return self.marks.before(cursor.low).offset + int(cursor.max_bytes * THIN_START_FRACTION) + 1
        next_mark = self.marks.after(cursor.low)
        return (self.offset if next_mark is None else next_mark.offset) + cursor.max_bytes
