"""A reader's position in a lane, and the policy for when its backlog grows too large."""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from typing import Final

from gateway.disk.record import Position
from gateway.pipeline.journal.acknowledged import Acknowledged, Range
from gateway.pipeline.journal.codec import SavedCursor

NO_MARK: Final[Position] = (1 << 32, 0)  # sorts after every position


class OverflowPolicy(enum.Enum):
    """The action to take when a cursor's backlog reaches its limit."""

    DROP_OLDEST = "drop_oldest"  # the cursor skips the oldest records, and counts them as lost
    THIN = "thin"  # the oldest values are progressively downsampled; removed ones are counted and marked
    BLOCK = "block"  # the journal applies backpressure until the backlog is below the limit


class Cursor:
    """The delivery position of one (uplink, buffer policy) in one lane.

    Use it only on the owner's thread, except for `low`. `keep_ns` limits the backlog's age in journal running
    time, and `max_bytes` the bytes between the low mark and the end of the lane.
    """

    def __init__(
        self,
        name: str,
        *,
        streams: frozenset[str],
        low: Position,
        ranges: tuple[Range, ...],
        keep_ns: int,
        max_bytes: int,
        full: OverflowPolicy,
        ranges_max: int,
        changed: Callable[[], None],
        marks_at: Callable[[Position], tuple[Position, Position]] = lambda _: ((0, 0), NO_MARK),
    ) -> None:
        """Initialise the cursor.

        `marks_at(position)` returns the last lane mark at or before a position, and the next.
        """
        self.name = name
        self.streams = streams
        self.keep_ns = keep_ns
        self.max_bytes = max_bytes
        self.full = full
        self.is_configured = True
        self.dropped = 0  # records dropped, over all runs
        self.dropped_upto: Position = (0, 0)  # position up to which records were dropped
        self.thinned = 0  # values removed by thinning, over all runs
        self._acknowledged = Acknowledged(low, ranges, ranges_max=ranges_max)
        self._changed = changed
        self._marks_at = marks_at
        self._mark: Position = (0, 0)  # the last lane mark at or before the low mark, when that last moved
        self._next_mark: Position = (0, 0)
        self._passed = 0  # records acknowledged one by one between that mark and the low mark

    @property
    def low(self) -> Position:
        """The position up to which all of this cursor's records are acknowledged or dropped."""
        return self._acknowledged.low

    @property
    def ranges(self) -> tuple[Range, ...]:
        """Acknowledged ranges above `low`. Pass them to `Reader.read` to skip them."""
        return self._acknowledged.ranges

    @property
    def discarded_ranges(self) -> int:
        """Number of acknowledged ranges discarded at the limit. Their records are delivered again."""
        return self._acknowledged.discarded_ranges

    def acknowledge(self, after: Position, upto: Position) -> None:
        """Acknowledge all records of this cursor's streams in (after, upto].

        `after` is the position of the cursor's previous record: (epoch, 0) for the first record of a run, and
        `record.after` for a record from a `Reader`.
        """
        acknowledged = self._acknowledged
        before = acknowledged.low
        acknowledged.add(after, upto)
        low = acknowledged.low
        if low != before:
            if low < self._next_mark:
                self._passed += 1
            else:
                self._mark, self._next_mark = self._marks_at(low)
                self._passed = 1 if low > self._mark else 0
        self._changed()

    def mark_added(self, position: Position) -> None:
        """Record that a mark was appended to the lane."""
        self._next_mark = min(self._next_mark, position)

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` has been acknowledged and need not be sent."""
        return position in self._acknowledged

    def skip_to(self, position: Position) -> None:
        """Advance the low mark to `position`, because no record before it belongs to this cursor."""
        self._acknowledged.advance_to(position)

    def drop(
        self, position: Position, before: Mapping[str, int], after: Mapping[str, int], *, mark: Position
    ) -> int:
        """Drop all records up to `position`, and return their number.

        `before` holds the stream counts at `mark`, which is at or before the low mark; `after` holds those at
        `position`. The result also counts records that were acknowledged out of order or before this run.
        """
        lost = self.count_between(before, after, mark=mark)
        self._mark, self._next_mark, self._passed = position, (0, 0), 0
        self.dropped += lost
        self.dropped_upto = position
        self._acknowledged.advance_to(position)
        return lost

    def count_between(self, before: Mapping[str, int], after: Mapping[str, int], *, mark: Position) -> int:
        """Return the number of records above the low mark, counted as in `drop`."""
        count = sum(after.get(stream, 0) - before.get(stream, 0) for stream in self.streams)
        return max(0, count - self._passed) if mark == self._mark else count

    def record_missing(self, count: int, upto: Position) -> None:
        """Count undelivered records that are missing from the disk as dropped."""
        self.dropped += count
        self.dropped_upto = max(self.dropped_upto, upto)

    def saved_state(self) -> SavedCursor:
        """Return the cursor's state for saving."""
        return SavedCursor(
            self.name,
            tuple(sorted(self.streams)),
            self.low,
            self.ranges,
            self.keep_ns,
            self.max_bytes,
            self.full.value,
            self.dropped,
            self.dropped_upto,
            self.thinned,
        )
