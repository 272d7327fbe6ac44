"""Creates, restores and removes the cursors of a lane."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gateway.core.errors import ConfigError
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.pipeline.journal.backlog_recovery import BacklogRecovery
from gateway.pipeline.journal.codec import SavedCursor
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.history import segment_metadata
from gateway.pipeline.journal.inventory import CursorBacklog
from gateway.pipeline.journal.losses import LossCause
from gateway.pipeline.journal.settings import JournalSettings

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane


class CursorTable:
    """Maintains `Lane.cursors`, and an index of them by stream."""

    def __init__(self, lane: Lane, settings: JournalSettings, filesystem: FileSystem) -> None:
        self._lane = lane
        self._settings = settings
        self.by_stream: dict[str, list[Cursor]] = {}  # filled on demand
        self.stored = BacklogRecovery(filesystem)
        self.new_from: Position | None = None  # where new cursors start; None means the end of the lane

    def configure(
        self,
        name: str,
        *,
        streams: frozenset[str],
        keep_ns: int,
        max_bytes: int,
        full: OverflowPolicy,
        is_precise: bool = False,
    ) -> Cursor:
        """Return the saved cursor with this name, or a new one at the end of the lane.

        Raises `ConfigError`.
        """
        lane = self._lane
        lane.is_precise |= is_precise
        least = 4 * self._settings.mark_bytes
        if max_bytes < least:
            raise ConfigError(f"buffer {name}: found {max_bytes} bytes, expected at least {least}")
        for stream in streams:
            lane.definitions.reserve(stream)
        cursor = lane.cursors.get(name)
        if cursor is None:
            start = lane.log.end if self.new_from is None else max(self.new_from, self._readable_from())
            cursor = self._create(name, streams, start, (), keep_ns, max_bytes, full)
            self.stored.restore([cursor])
        else:
            if full is OverflowPolicy.THIN and cursor.full is not full:
                cursor.thinned_after = lane.log.end
            cursor.streams, cursor.keep_ns, cursor.max_bytes, cursor.full = streams, keep_ns, max_bytes, full
        cursor.is_configured, cursor.limit_bytes = True, max_bytes
        self.by_stream.clear()
        lane.is_save_due = True
        if lane.epoch:  # only this cursor: a site may request thousands in a row
            lane.limits.is_over |= lane.limits.enforce_on(cursor)
            lane.limits.is_check_due = True  # the next append checks all cursors
        return cursor

    def remove(self, name: str) -> None:
        """Remove a cursor, and the segments that only it needs."""
        lane = self._lane
        lane.cursors[name].drop(lane.log.end, LossCause.DISCARDED)
        for stream in lane.cursors.pop(name).streams:
            if not any(stream in other.streams for other in lane.cursors.values()):
                lane.definitions.release(stream)
        self.by_stream.clear()
        lane.is_save_due = True
        lane.delete_unneeded()

    def restore(self, saved_cursor: SavedCursor) -> None:
        """Add a cursor that an earlier run saved."""
        full = OverflowPolicy(saved_cursor.full)
        cursor = self._create(
            saved_cursor.name,
            frozenset(saved_cursor.streams),
            saved_cursor.low,
            saved_cursor.ranges,
            saved_cursor.keep_ns,
            saved_cursor.max_bytes,
            full,
        )
        cursor.dropped, cursor.dropped_upto = saved_cursor.dropped, saved_cursor.dropped_upto
        cursor.thinned, cursor.thinned_after = saved_cursor.thinned, saved_cursor.thinned_after
        cursor.lost_in_memory = saved_cursor.in_memory
        cursor.confirmed_by = dict(saved_cursor.confirmed_by)
        cursor.is_configured = False

    def index(self, stream: str) -> list[Cursor]:
        """Return the cursors of a stream that is not in the index."""
        if not self.by_stream:
            for cursor in self._lane.cursors.values():
                for name in cursor.streams:
                    self.by_stream.setdefault(name, []).append(cursor)
        return self.by_stream.setdefault(stream, [])

    def backlogs(self) -> tuple[CursorBacklog, ...]:
        """Return each cursor's state with the number of records that it has yet to deliver."""
        return tuple(
            [CursorBacklog(cursor.saved_state(), cursor.waiting) for cursor in self._lane.cursors.values()]
        )

    def low(self) -> Position:
        """Return the position that every cursor has passed."""
        return (
            min([cursor.low for cursor in self._lane.cursors.values()])
            if self._lane.cursors
            else self._lane.log.end
        )

    def _create(
        self,
        name: str,
        streams: frozenset[str],
        low: Position,
        ranges: tuple[tuple[Position, Position], ...],
        keep_ns: int,
        max_bytes: int,
        full: OverflowPolicy,
    ) -> Cursor:
        cursor = Cursor(
            name,
            streams=streams,
            low=low,
            ranges=ranges,
            keep_ns=keep_ns,
            max_bytes=max_bytes,
            full=full,
            ranges_max=self._settings.cursor_ranges_max,
            changed=self._on_change,
            on_loss=self._lane.report_loss,
        )
        self._lane.cursors[name] = cursor
        return cursor

    def _on_change(self) -> None:
        self._lane.is_changed = True
        if self._lane.limits.is_over:
            self._lane.limits.enforce()

    def _readable_from(self) -> Position:
        """Return the position up to which records are deleted or compacted, or are about to be."""
        segments = self._lane.log.segments()
        start = segments[0].after if segments else (0, 0)
        for segment in segments:
            metadata = segment_metadata(segment)
            if metadata is None or metadata.columnar is None or metadata.carried:
                break
            start = segment.last
        return max([start, *(segment.last for segment in self._lane.busy)])
