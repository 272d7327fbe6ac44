"""Enforces the size and age limits of the backlogs of a lane's cursors."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.disk.writer import PackingGain
from gateway.pipeline.journal import bounds
from gateway.pipeline.journal.backlog import compression_ratio
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.history import segment_metadata
from gateway.pipeline.journal.settings import JournalSettings

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane


class LaneLimits:
    """Divides the backlogs into slices, and thins, drops or blocks when a backlog reaches its limit."""

    def __init__(self, lane: Lane, settings: JournalSettings) -> None:
        self._lane = lane
        self._settings = settings
        self.ratio = 1.0  # the latest compression ratio, which new slices start with
        self.resized: dict[int, Segment] = {}  # segments whose compression ratio has changed, by index
        self.arrivals = bounds.Arrivals()
        self.mark_due = 0  # size of the active segment at which slices are next closed
        self.marked_ns = 0  # running time when that was last done
        self.is_check_due = False  # a backlog may have reached its limit
        self.is_over = False  # a blocking cursor is at its limit
        self.recovered_end: Position = (0, 0)  # the end of the lane at startup

    def oldest_age_ns(self, cursor: Cursor) -> int:
        """Return the running time since a cursor's oldest waiting record, never overestimated."""
        return bounds.oldest_age_ns(cursor, self.arrivals, self._lane.elapsed_ns())

    def mark(self, bytes_min: int) -> None:
        """Close the slices that have at least this size or are old enough, so that limits can drop them."""
        self.marked_ns = self._lane.elapsed_ns()
        self.mark_due = self._lane.offset + self._settings.mark_bytes
        self.is_check_due = True
        bounds.close_slices(self._lane.cursors.values(), self.marked_ns, bytes_min=bytes_min)

    def enforce(self) -> None:
        """Enforce the size and age limits of every cursor."""
        lane = self._lane
        if not lane.epoch:
            return
        self.is_check_due = False
        cursors = tuple(lane.cursors.values())
        self._apply_compression()
        # a reload may have raised the journal's limit, which caps that of each cursor
        limit = max([self._settings.lane_limit(lane.priority), *[cursor.max_bytes for cursor in cursors]])
        bounds.share_lane(cursors, limit - lane.trimming.stuck_bytes)
        is_over = False
        for cursor in cursors:
            is_over |= self.enforce_on(cursor)
        self.is_over = is_over

    def enforce_on(self, cursor: Cursor) -> bool:
        """Enforce the limits of one cursor, and return whether it blocks the lane."""
        lane = self._lane
        self.advance_if_idle(cursor)
        if cursor.full is OverflowPolicy.BLOCK and cursor.is_configured:
            return bounds.is_over_limit(cursor, self.oldest_age_ns(cursor), was_over=self.is_over)
        lane.thinning.start_if_due(cursor)
        bounds.drop_excess(cursor, lane.elapsed_ns(), is_thinning_ready=lane.thinning.is_ready(cursor))
        return False

    def advance_if_idle(self, cursor: Cursor) -> None:
        """Advance a cursor to its first record or to the end of the lane, so that it retains no segment."""
        if cursor.low < self.recovered_end and not self._lane.trimming.is_enabled:
            return  # the owner may still add streams to the cursor, whose stored records are not counted
        slices = cursor.backlog.slices
        position = slices[0].after if slices else self._lane.log.end
        if cursor.low < position:
            cursor.skip_to(position)

    def on_packing_gain(self, saving: PackingGain) -> None:
        """Record that a write took less space than planned."""
        self.resized[saving.segment.index] = saving.segment
        if saving.segment is not self._lane.log.active:
            self._lane.totals.invalidate()

    def _apply_compression(self) -> None:
        """Correct the sizes of the backlogs. All streams of a segment count with the same ratio."""
        for segment in self.resized.values():
            metadata = segment_metadata(segment)
            plain_bytes = sum((self._lane.sizes if metadata is None else metadata.sizes).values())
            self.ratio = ratio = compression_ratio(segment.size, plain_bytes)
            for cursor in self._lane.cursors.values():
                for part in cursor.backlog.between(segment.after, segment.last):
                    cursor.backlog.resize(
                        part, records=part.records, plain_bytes=part.plain_bytes, ratio=ratio
                    )
        self.resized.clear()
