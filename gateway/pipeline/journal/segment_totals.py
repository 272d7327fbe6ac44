"""Caches what a lane's periodic maintenance needs to know about its segments, of which there may be
thousands.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from itertools import takewhile
from typing import Final

from gateway.disk.log import Log
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.pipeline.journal.history import is_trimmed, segment_metadata
from gateway.pipeline.journal.segment_index import Stage


class DeliveredSegments:
    """The oldest segments of a lane that no cursor needs. Each total is computed on first use."""

    def __init__(self, segments: tuple[Segment, ...]) -> None:
        self.segments: Final = segments

    @cached_property
    def size_bytes(self) -> int:
        """The total size of the segments."""
        return sum(segment.size for segment in self.segments)

    @cached_property
    def aggregates_bytes(self) -> int:
        """The total size of the segments that have only hourly aggregates."""
        notes = ((segment, segment_metadata(segment)) for segment in self.segments)
        return sum(
            segment.size
            for segment, note in notes
            if note is not None and note.columnar is not None and note.columnar.stage is Stage.AGGREGATES
        )

    @cached_property
    def before_history(self) -> int:
        """The number of segments up to the last trimmed one, which do not belong to the history."""
        return max((number for number, item in enumerate(self.segments, 1) if is_trimmed(item)), default=0)

    @cached_property
    def first_time_ns(self) -> int | None:
        """The wall-clock time of the oldest record, or None if there is no record."""
        return min(filter(None, (segment.first_time_ns for segment in self.segments)), default=None)

    @cached_property
    def first_sealed_ns(self) -> int | None:
        """The running time at which the oldest segment with a valid footer was sealed, or None."""
        metadata = next(filter(None, map(segment_metadata, self.segments)), None)
        return None if metadata is None else metadata.elapsed_ns


class SegmentTotals:
    """The size and the delivered segments of a log. A call takes constant time unless the result changes.

    The owner must report every change to a segment other than the active one.
    """

    def __init__(self, log: Log) -> None:
        self._log: Final = log
        self._inactive_bytes: int | None = None
        self._delivered: DeliveredSegments | None = None
        self._busy: Sequence[Segment] = ()
        self._upto: Position = (0, 0)  # the highest position in the delivered segments
        self._next: Segment | None = None  # the segment after them, unless it is the newest or is busy

    def invalidate(self) -> None:
        """Discard the totals, because segments were added, replaced or resized."""
        self._inactive_bytes = self._delivered = None

    def on_first_deleted(self) -> None:
        """Update the totals after the oldest delivered segment was deleted."""
        self._inactive_bytes = None
        if self._delivered is not None:
            self._delivered = DeliveredSegments(self._delivered.segments[1:])

    def size_bytes(self) -> int:
        """Return the total size of all segments."""
        active = self._log.active
        if self._inactive_bytes is None:
            segments = self._log.segments()
            self._inactive_bytes = sum(segment.size for segment in segments if segment is not active)
        return self._inactive_bytes + (0 if active is None else active.size)

    def delivered(self, low: Position, busy: Sequence[Segment]) -> DeliveredSegments:
        """Return the sealed segments that end at or before `low`, up to the first one that is `busy`.

        The newest segment is never included.
        """
        if (
            self._delivered is None
            or low < self._upto
            or busy != self._busy
            or (self._next is not None and _is_deletable(self._next, low))
        ):
            free = tuple(takewhile(lambda segment: segment not in busy, self._log.segments()[:-1]))
            segments = tuple(takewhile(lambda segment: _is_deletable(segment, low), free))
            self._delivered, self._busy = DeliveredSegments(segments), busy
            self._upto = max((segment.last for segment in segments), default=(0, 0))
            self._next = free[len(segments)] if len(segments) < len(free) else None
        return self._delivered


def _is_deletable(segment: Segment, low: Position) -> bool:
    return segment.sealed and segment.last <= low
