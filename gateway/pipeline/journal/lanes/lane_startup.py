"""Recovers a lane from disk: its log, its cursors and their backlogs, and the records that are missing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from gateway.disk.record import Damage, SegmentRecord
from gateway.disk.segment import Segment
from gateway.pipeline.journal.boots import Boots
from gateway.pipeline.journal.history import RecoveredState, is_columnar, segment_metadata
from gateway.pipeline.journal.inventory import MissingRange
from gateway.pipeline.journal.lanes.lane_cursors import CursorTable
from gateway.pipeline.journal.lanes.lane_recovery import LaneRecovery
from gateway.pipeline.journal.losses import LossCause
from gateway.pipeline.journal.settings import JournalSettings

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane


class LaneStartup:
    """Opens a lane, and keeps the state that earlier runs left in it."""

    def __init__(self, lane: Lane, settings: JournalSettings, table: CursorTable, boots: Boots) -> None:
        self._lane = lane
        self._settings = settings
        self._boots = boots
        self._table = table
        self.recovered_state = RecoveredState(keeps_saves=settings.moves_records)

    def open(self, epoch: int) -> LaneRecovery:
        """Recover the lane from disk.

        `epoch` is that of the previous run. Blocks; raises `StorageError`, `OSError`.
        """
        lane = self._lane
        history = self.recovered_state
        unknown = lane.inventory.read(epoch)
        recovered = lane.log.open(self._visit, index_min=lane.inventory.index_max)
        lane.totals.invalidate()
        damage = list(recovered.damage)
        is_doubtful = bool(damage or recovered.holes)
        if self._settings.moves_records:
            history.undo_saves_after(recovered.holes)
        for segment in reversed(recovered.segments):
            if history.cursors is not None:
                break
            if segment.sealed:
                older = RecoveredState()
                damage.extend(lane.log.scan(segment, older.visit))
                history.adopt(older)
        lane.limits.recovered_end = lane.data_end = lane.log.end
        has_data = bool(damage) or any(segment.records for segment in recovered.segments)
        missing = lane.inventory.missing(recovered.segments, history.stream_counts)
        saved = history.cursors.cursors if history.cursors is not None else ()
        if any(loss.upto > lane.log.end for loss in missing) and lane.inventory.cursors:
            # newer than those remaining in the log
            saved = tuple(entry.cursor for entry in lane.inventory.cursors)
        is_cursors_lost = has_data and not saved and history.cursors is None
        if is_cursors_lost:
            self._table.new_from = recovered.segments[0].after if recovered.segments else None
        elif is_doubtful or damage:  # the first save of a new cursor may be in the corrupt part
            self._table.new_from = history.cursors_at
        lane.positions.restore(history.pop_positions(recovered.holes))
        self._boots.merge(history.boots)
        for saved_cursor in saved:
            self._table.restore(saved_cursor)
        self._table.stored.start(recovered.segments, self.elapsed_at_start_ns())
        self._table.stored.restore(lane.cursors.values())
        lane.records.accepted = sum(segment.records for segment in recovered.segments)
        self._count_missing([*missing, *self._damaged_ranges(recovered.damage, missing)])
        return LaneRecovery(
            priority=lane.priority,
            end=lane.log.end,
            segments=len(recovered.segments),
            size_bytes=sum(segment.size for segment in recovered.segments),
            cuts=recovered.cuts,
            holes=recovered.holes,
            damage=damage,
            cursors=saved,
            is_cursors_lost=is_cursors_lost,
            missing=missing,
            unknown=unknown,
        )

    def _visit(self, segment: Segment, entry: SegmentRecord) -> None:
        self.recovered_state.visit(segment, entry)
        self._table.stored.visit(segment, entry)
        self._lane.segment_indexes.visit(segment, entry)

    def _damaged_ranges(
        self, damage: Sequence[Damage], missing: Sequence[MissingRange]
    ) -> list[MissingRange]:
        """Return the records that were lost in segments without a footer, which would have counted them."""
        last = {found.segment: found for found in damage}
        return [
            MissingRange(
                name=segment.name,
                after=segment.after,
                upto=found.before or segment.last,
                reason=found.reason,
                records=records,
            )
            for segment in (self._lane.log.segments() if damage else ())
            if (found := last.get(segment.name)) is not None
            and not is_columnar(segment)
            and all(loss.name != segment.name for loss in missing)
            and (
                records := self._lane.inventory.unreadable(
                    segment, self.recovered_state.stream_counts(segment)
                )
            )
        ]

    def _count_missing(self, missing: Sequence[MissingRange]) -> None:
        """Count missing records as dropped for each cursor that had not delivered them."""
        lane = self._lane
        waiting = {entry.cursor.name: entry.records for entry in lane.inventory.cursors}
        for loss in missing:
            if lane.keeps_history:
                lane.records.accepted += loss.count
                lane.report_loss(None, LossCause.MISSING, loss.count, loss.upto)
            for name, cursor in lane.cursors.items():
                if cursor.low < loss.upto:
                    count = min(loss.count_of(cursor.streams), waiting.get(name, loss.count))
                    if name in waiting:
                        waiting[name] -= count
                    cursor.record_missing(count, loss.upto)

    @property
    def epoch_max(self) -> int:
        """The highest epoch that occurs in the lane."""
        lasts = [max(segment.last[0], segment.after[0]) for segment in self._lane.log.segments()]
        return max([self.recovered_state.epoch_max, *lasts])

    def elapsed_at_start_ns(self) -> int:
        """Return the journal's running time at startup, according to this lane."""
        sealed_ns = [
            metadata.elapsed_ns
            for segment in self._lane.log.segments()
            if (metadata := segment_metadata(segment))
        ]
        return max([self.recovered_state.elapsed_ns, *sealed_ns])
