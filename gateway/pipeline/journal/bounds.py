"""How long the backlog of a cursor is, how old, and what of it is beyond its bounds."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import Final

import msgspec

from gateway.disk.record import Position
from gateway.pipeline.journal.choice import ABOVE
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.marks import Mark, Marks

NEVER: Final = 1 << 63  # an offset no lane reaches
ARRIVALS_MAX: Final = 256


class Arrivals:
    """When the lane reached some positions. More exact than marks, which are up to a minute apart."""

    def __init__(self) -> None:
        self._samples: list[tuple[Position, int]] = []  # the end of the lane, and the running time

    def add(self, end: Position, elapsed_ns: int, *, low: Position) -> None:
        """Record the end of the lane, and forget what every cursor has passed (up to `low`)."""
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
    """One lane now: its marks, its bytes and the last position in it."""

    marks: Marks
    offset: int
    end: Position
    elapsed_ns: int
    arrivals: Arrivals

    def lag_bytes(self, cursor: Cursor) -> int:
        """Bytes from its low mark to the end; too high by at most the distance of two marks."""
        return 0 if cursor.low >= self.end else self.offset - self.marks.before(cursor.low).offset

    def oldest_age_ns(self, cursor: Cursor) -> int:
        """Running time since the oldest thing it still has to deliver, never too much."""
        if cursor.low >= self.end:
            return 0
        mark = self.marks.after(cursor.low)
        times_ns = (
            self.elapsed_ns,
            None if mark is None else mark.elapsed_ns,
            self.arrivals.after(cursor.low),
        )
        return self.elapsed_ns - min(time_ns for time_ns in times_ns if time_ns is not None)

    def is_at_bound(self, cursor: Cursor, *, was_over: bool) -> bool:
        """Once over, it must fall a tenth below, so that readers do not stop and go with every batch."""
        bytes_max = cursor.max_bytes * 9 // 10 if was_over else cursor.max_bytes
        return self.lag_bytes(cursor) > bytes_max or self.oldest_age_ns(cursor) > cursor.keep_ns

    def excess(self, cursor: Cursor) -> Mark | None:
        """The last mark that is beyond a bound for certain, None where none is."""
        old = self.marks.until_elapsed(self.elapsed_ns - cursor.keep_ns)
        far = self.marks.until_offset(self.offset - cursor.max_bytes)
        target = max(filter(None, (old, far)), key=lambda mark: mark.position, default=None)
        return target if target is not None and target.position > cursor.low else None

    def look_at(self, cursor: Cursor, *, is_thinning_ready: bool) -> int:
        """The offset of the lane from which on something may have to be done about it."""
        if cursor.full is OverflowPolicy.BLOCK:
            return self.marks.before(cursor.low).offset + cursor.max_bytes + 1
        if cursor.full is OverflowPolicy.THIN and is_thinning_ready:
            return self.marks.before(cursor.low).offset + int(cursor.max_bytes * ABOVE) + 1
        behind = self.marks.after(cursor.low)
        return (self.offset if behind is None else behind.offset) + cursor.max_bytes
