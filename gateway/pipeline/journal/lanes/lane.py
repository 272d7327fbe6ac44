"""One lane of the journal: the log of one priority, with its cursors in it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TypeAlias

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, InvariantError, StorageFull
from gateway.core.point import Layout, Priority
from gateway.disk.filesystem import FileSystem
from gateway.disk.log import Log
from gateway.disk.record import OVERHEAD_BYTES, Damage, Entry, Position, Record, identify
from gateway.disk.segment import Segment
from gateway.disk.writer import Group, Notify, PackingGain, State
from gateway.pipeline.journal import bounds, codec
from gateway.pipeline.journal.backlog import compression_ratio
from gateway.pipeline.journal.backlog_recovery import BacklogRecovery
from gateway.pipeline.journal.boots import Boots
from gateway.pipeline.journal.codec import (
    BootsRecord,
    CursorsRecord,
    EpochRecord,
    Layouts,
    RecordType,
    SavedCursor,
    SegmentMetadata,
)
from gateway.pipeline.journal.copies import Copies
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.definitions import Definitions
from gateway.pipeline.journal.history import RecoveredState, is_columnar, segment_metadata
from gateway.pipeline.journal.inventory import CursorBacklog, MissingRange
from gateway.pipeline.journal.jobs import Jobs
from gateway.pipeline.journal.lane_index import LaneIndex
from gateway.pipeline.journal.lanes.lane_inventory import LaneInventory
from gateway.pipeline.journal.lanes.lane_recovery import LaneRecovery
from gateway.pipeline.journal.lanes.lane_thinning import LaneThinning
from gateway.pipeline.journal.lanes.lane_trimming import LaneTrimming
from gateway.pipeline.journal.losses import Loss, LossCause
from gateway.pipeline.journal.record_counts import RecordCounts
from gateway.pipeline.journal.segment_totals import DeliveredSegments, SegmentTotals
from gateway.pipeline.journal.settings import JournalSettings

StreamBatch: TypeAlias = tuple[Batch, str]
"""A numbered batch, and the stream that it is recorded for."""


class Lane:
    """The log and cursors of one priority.

    Call `open`, then `start_epoch`, before any other method. Use it only on the owner's thread, except for
    `log.segments`.
    """

    def __init__(
        self,
        priority: Priority,
        directory: Path,
        *,
        filesystem: FileSystem,
        settings: JournalSettings,
        config_version: str,
        layouts: Layouts,
        clock: Clock,
        boot_id: str,
        notify: Notify,
        boots: Boots,
        jobs: Jobs,
        report: Callable[[Damage], None],
        on_loss: Callable[[Loss], None],
    ) -> None:
        """Initialise the lane.

        `report` is called for corruption that is found while segments are rewritten.
        """
        self.priority = priority
        self.log = Log(
            directory,
            lane=int(priority),
            filesystem=filesystem,
            settings=settings.log(),
            notify=notify,
            wall_ns=clock.wall_ns,
            salt=current_environment().salt,
        )
        self.log.writer.on_saving = self._on_packing_gain
        self._totals = SegmentTotals(self.log)
        self.cursors: dict[str, Cursor] = {}
        self.copies: Copies = {}
        self.deleted_segments = 0
        self.keeps_history = False  # if set, delivered segments stay until `delete_delivered` is called
        self.pinned: tuple[Segment, ...] = ()  # being replaced by compaction, so they must not be deleted
        self.segment_indexes = LaneIndex()
        self.inventory = LaneInventory(directory, filesystem)
        self._settings = settings
        self.thinning = LaneThinning(
            self, filesystem=filesystem, settings=settings, clock=clock, jobs=jobs, report=report
        )
        self.trimming = LaneTrimming(
            self, filesystem=filesystem, settings=settings, clock=clock, jobs=jobs, report=report
        )
        self.records = RecordCounts()
        self._on_loss = on_loss
        self._stored = BacklogRecovery(filesystem)
        self._clock = clock
        self._boot_id = boot_id
        self._boots = boots
        self._recovered_state = RecoveredState(keeps_saves=settings.moves_records)
        self._epoch = 0
        self._elapsed_base_ns = 0  # running time at monotonic time 0
        self._recovered_end: Position = (0, 0)
        # start position of new cursors; None means the end of the lane
        self._new_from: Position | None = None
        self._definitions = Definitions(self.log, self.segment_indexes, layouts, config_version)
        self._cursors_of: dict[str, list[Cursor]] = {}  # by stream; filled on demand
        self._counts: Counter[str] = Counter()  # records of the active segment, by stream
        self._sizes: dict[str, int] = {}  # their bytes before compression
        self._ratio = 1.0  # the latest compression ratio, which new slices start with
        self._resized: dict[int, Segment] = {}  # segments whose compression ratio has changed, by index
        self._arrivals = bounds.Arrivals()
        self._mark_due = 0  # size of the active segment at which slices are next closed
        self._marked_ns = 0  # running time when that was last done
        self._maintained_ns = 0  # running time of the last maintenance
        self._is_check_due = False  # a backlog may have reached its limit
        self._is_over = False  # a blocking cursor is at its limit
        self._is_save_due = False  # the cursors must be saved before the next batch
        self._is_changed = False  # the cursors have changed since they were saved
        self._is_precise = False  # whether any cursor needs frequent saves
        self._saved_ns = 0  # monotonic time of the last save of the cursors
        self._saved_low: dict[str, Position] = {}
        self._data_end: Position = (0, 0)  # position of the last data record
        self._segment_elapsed_ns = 0  # running time when the active segment began
        self._newest: Group | None = None  # commit group of the last record
        # end position and `_saved_ns` at the last inventory update
        self._inventory_updated_at: tuple[Position, int] = ((0, 0), 0)

    # Startup

    def open(self, epoch: int) -> LaneRecovery:
        """Recover the lane from disk.

        `epoch` is that of the previous run. Blocks; raises `StorageError`, `OSError`.
        """
        history = self._recovered_state
        unknown = self.inventory.read(epoch)
        recovered = self.log.open(self._visit, index_min=self.inventory.index_max)
        self._totals.invalidate()
        damage = list(recovered.damage)
        is_doubtful = bool(damage or recovered.holes)
        if self._settings.moves_records:
            history.undo_saves_after(recovered.holes)
        for segment in reversed(recovered.segments):
            if history.cursors is not None:
                break
            if segment.sealed:
                older = RecoveredState()
                damage.extend(self.log.scan(segment, older.visit))
                history.adopt(older)
        self._recovered_end = self._data_end = self.log.end
        has_data = bool(damage) or any(segment.records for segment in recovered.segments)
        missing = self.inventory.missing(recovered.segments, history.stream_counts)
        saved = history.cursors.cursors if history.cursors is not None else ()
        if any(loss.upto > self.log.end for loss in missing) and self.inventory.cursors:
            # newer than those remaining in the log
            saved = tuple(entry.cursor for entry in self.inventory.cursors)
        is_cursors_lost = has_data and not saved and history.cursors is None
        if is_cursors_lost:
            self._new_from = recovered.segments[0].after if recovered.segments else None
        elif is_doubtful or damage:  # the first save of a new cursor may be in the corrupt part
            self._new_from = history.cursors_at
        self._boots.merge(history.boots)
        for saved_cursor in saved:
            self._restore_cursor(saved_cursor)
        self._stored.start(recovered.segments, self.elapsed_at_start_ns())
        self._stored.restore(self.cursors.values())
        self.records.accepted = sum(segment.records for segment in recovered.segments)
        self._count_missing([*missing, *self._damaged_ranges(recovered.damage, missing)])
        return LaneRecovery(
            priority=self.priority,
            end=self.log.end,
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
            for segment in (self.log.segments() if damage else ())
            if (found := last.get(segment.name)) is not None
            and not is_columnar(segment)
            and all(loss.name != segment.name for loss in missing)
            and (records := self.inventory.unreadable(segment, self._recovered_state.stream_counts(segment)))
        ]

    def _count_missing(self, missing: Sequence[MissingRange]) -> None:
        """Count missing records as dropped for each cursor that had not delivered them."""
        waiting = {entry.cursor.name: entry.records for entry in self.inventory.cursors}
        for loss in missing:
            if self.keeps_history:
                self.records.accepted += loss.count
                self.report_loss(None, LossCause.MISSING, loss.count, loss.upto)
            for name, cursor in self.cursors.items():
                if cursor.low < loss.upto:
                    count = min(loss.count_of(cursor.streams), waiting.get(name, loss.count))
                    if name in waiting:
                        waiting[name] -= count
                    cursor.record_missing(count, loss.upto)

    @property
    def epoch_max(self) -> int:
        """The highest epoch that occurs in the lane."""
        lasts = [max(segment.last[0], segment.after[0]) for segment in self.log.segments()]
        return max([self._recovered_state.epoch_max, *lasts])

    def elapsed_at_start_ns(self) -> int:
        """Return the journal's running time at startup, according to this lane."""
        sealed_ns = [
            metadata.elapsed_ns for segment in self.log.segments() if (metadata := segment_metadata(segment))
        ]
        return max([self._recovered_state.elapsed_ns, *sealed_ns])

    def start_epoch(self, epoch: int, *, elapsed_ns: int) -> None:
        """Start an epoch; `elapsed_ns` is the running time now. The journal has made `epoch` durable."""
        self._epoch = epoch
        self._elapsed_base_ns = elapsed_ns - self._clock.monotonic_ns()
        segments = self.log.segments()
        self._marked_ns = self._maintained_ns = elapsed_ns
        if (active := self.log.active) is not None:
            self._counts = Counter(self._recovered_state.stream_counts(active))
            self._sizes = dict(self._stored.sizes(active, self._counts))
        self._stored.set_start(elapsed_ns)
        if self._new_from is None:
            self._stored.close()
        self.inventory.start_run(epoch, segments, self._recovered_state.stream_counts)
        if self.log.is_roll_due():
            self._roll((epoch, 0))
        else:
            self._preamble((epoch, 0))
        self._mark_due = self._offset + self._settings.mark_bytes

    # Data.

    def append(self, batches: Sequence[StreamBatch]) -> Group:
        """Queue one or more (batch, stream) pairs, without I/O. Raises `StorageError`.

        Return the commit group of the last batch; the earlier ones are on disk no later than it.
        """
        rest, along_ms = batches, self._settings.cursor_with_values_ms
        while rest:
            if self.log.is_roll_due():
                self._roll(self.log.end)
                self._delete_delivered()
            if self._is_save_due or (self._is_changed and self._is_save_old(along_ms)):
                self._save()
            rest = rest[self._append_some(rest) :]
            if self._offset >= self._mark_due:
                self._mark(self._settings.mark_bytes // 2)
            if self._is_check_due:
                self._enforce()
        if self._newest is None:
            raise InvariantError(f"lane {self.priority.name}: nothing to append")
        return self._newest

    def _append_some(self, batches: Sequence[StreamBatch]) -> int:
        """Append batches until the segment is full or slices must be closed, and return their number."""
        log, active, epoch, definitions = self.log, self.log.active, self._epoch, self._definitions
        if active is None:
            raise InvariantError(f"lane {self.priority.name}: no segment to append to")
        tags, layout_ids = definitions.tags, definitions.layout_ids
        size_limit = min(self._settings.segment_bytes, self._mark_due)
        end, size = log.end, 0
        records: list[Record] = []
        appended: list[Batch] = []
        for batch, stream in batches:
            before, end = end, (batch.epoch, batch.seq)
            if batch.epoch != epoch or end <= before:
                raise InvariantError(f"lane {self.priority.name}: batch {end} after {before}, epoch {epoch}")
            tag = tags.get(stream) or definitions.stream(stream)
            layout_id = layout_ids.get(batch.layout) or definitions.layout(batch.layout)
            copied = self.copies.get((stream, batch.layout)) if self.copies else None
            body = codec.encode_batch(batch, layout_id, copied)
            records.append((end, tag, batch.received_ns, body))
            appended.append(batch)
            size += len(body) + OVERHEAD_BYTES
            if active.size + size >= size_limit:
                break
        after = log.end
        self.segment_indexes.builder(active).add_batches(active.planned, after, appended)
        self._newest = log.append_all(RecordType.BATCH, records)
        self._data_end = end
        self.records.add(self._newest, len(records))
        counts, sizes, values = self._counts, self._sizes, self.inventory.values
        for (position, _, _, body), (batch, stream) in zip(records, batches):  # noqa: B905 - a keyword is slow
            size = len(body) + OVERHEAD_BYTES
            counts[stream] += 1
            sizes[stream] = sizes.get(stream, 0) + size  # faster than a `Counter`
            values[stream] += len(batch.values)
            cursors = self._cursors_of.get(stream)
            for cursor in self._index_cursors(stream) if cursors is None else cursors:
                cursor.accepted += 1
                cursor.backlog.add(after, position, size, self._ratio, self._maintained_ns)
                if cursor.backlog.size_bytes > cursor.check_bytes:
                    self._is_check_due = True
            after = position
        return len(records)

    def _index_cursors(self, stream: str) -> list[Cursor]:
        """Return the cursors of a stream that is not in the index."""
        if not self._cursors_of:
            for cursor in self.cursors.values():
                for name in cursor.streams:
                    self._cursors_of.setdefault(name, []).append(cursor)
        return self._cursors_of.setdefault(stream, [])

    # Cursors.

    def cursor(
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
        self._is_precise |= is_precise
        least = 4 * self._settings.mark_bytes
        if max_bytes < least:
            raise ConfigError(f"buffer {name}: found {max_bytes} bytes, expected at least {least}")
        for stream in streams:
            self._definitions.reserve(stream)
        cursor = self.cursors.get(name)
        if cursor is None:
            start = self.log.end if self._new_from is None else max(self._new_from, self._readable_from())
            cursor = self._create_cursor(name, streams, start, (), keep_ns, max_bytes, full)
            self._stored.restore([cursor])
        else:
            if full is OverflowPolicy.THIN and cursor.full is not full:
                cursor.thinned_after = self.log.end
            cursor.streams, cursor.keep_ns, cursor.max_bytes, cursor.full = streams, keep_ns, max_bytes, full
        cursor.is_configured, cursor.limit_bytes = True, max_bytes
        self._cursors_of.clear()
        self._is_save_due = True
        if self._epoch:  # only this cursor: a site may request thousands in a row
            self._is_over |= self._enforce_on(cursor)
            self._is_check_due = True  # the next append checks all cursors
        return cursor

    def set_config_version(self, version: str) -> None:
        """Set the configuration version that is recorded with new layout definitions."""
        self._definitions.config_version = version

    def redefine(self, layout: Layout) -> None:
        """Write the definition of a changed layout again before its next batch."""
        self._definitions.layout_ids.pop(layout, None)

    def remove_cursor(self, name: str) -> None:
        """Remove a cursor, and the segments that only it needs."""
        self.cursors[name].drop(self.log.end, LossCause.DISCARDED)
        del self.cursors[name]
        self._cursors_of.clear()
        self._is_save_due = True
        self._delete_delivered()

    def oldest_age_ns(self, cursor: Cursor) -> int:
        """Return the running time since a cursor's oldest waiting record, never overestimated."""
        return bounds.oldest_age_ns(cursor, self._arrivals, self.elapsed_ns())

    def report_loss(
        self, cursor: str | None, cause: LossCause, records: int, upto: Position, values: int = 0
    ) -> None:
        """Report records that a cursor has lost, or the history if `cursor` is None."""
        self._is_changed = True
        if cause is LossCause.DISK_FULL:
            self.records.retired -= records
        self._on_loss(
            Loss(cursor=cursor, lane=self.priority, cause=cause, records=records, upto=upto, values=values)
        )

    def is_blocked(self) -> bool:
        """Return whether appending should pause."""
        if self._is_over:
            self._enforce()
        return self._is_over or self.log.is_blocked()

    def maintain(self) -> None:
        """Close slices, save cursors, enforce limits and delete segments.

        Call it about every second. Does no I/O.
        """
        now_ns = self._clock.monotonic_ns()
        elapsed_ns = self._elapsed_base_ns + now_ns
        self._maintained_ns = elapsed_ns
        if elapsed_ns - self._marked_ns >= self._settings.mark_ms * 1_000_000:
            self._mark(self._settings.mark_bytes // 2)
        active = self.log.active
        age_ns = elapsed_ns - self._segment_elapsed_ns
        if active is not None and active.records and age_ns >= self._settings.segment_age_ms * 1_000_000:
            self._roll(self.log.end)
        low = self._low()
        if low < self.log.end or self._is_over:  # otherwise no cursor has a backlog to limit
            self.thinning.reset_search()
            self._enforce()
            low = self._low()
            self._arrivals.add(self.log.end, elapsed_ns, low=low)
        is_old = self._is_changed and self._is_save_old(self._settings.cursor_save_ms)
        is_sign_due = self.keeps_history and now_ns - self._saved_ns >= self._settings.mark_ms * 1_000_000
        if self._is_save_due or (is_old and self._is_worth_saving()) or is_sign_due:
            self._save()
        if self.log.has_older_segments or self.trimming.stuck_bytes:
            self._delete_delivered()
            self.trimming.maintain()
        self._update_inventory(now_ns, has_backlog=low < self._data_end)

    def save(self) -> Group:
        """Queue a save of the cursors, and return its receipt. Does no I/O. Raises `StorageError`."""
        if self.log.is_roll_due():
            self._roll(self.log.end)  # starting a segment also saves the cursors
        else:
            self._save()
        if self._newest is None:
            raise InvariantError(f"lane {self.priority.name}: cursors were saved without a receipt")
        return self._newest

    def seal(self) -> None:
        """Start a new segment, so that the data appended so far can be deleted separately."""
        if self.log.active is not None and self.log.active.records:
            self._roll(self.log.end)

    def close(self) -> None:
        """Save the cursors, make all data durable, and close the log.

        Raises `StorageFull` or `StorageError`.
        """
        if not self._epoch or self.log.writer.state is State.CLOSED:
            self.log.close()
            return
        if self.log.writer.failure is None:
            self._save()
        try:
            self.log.close()
        except StorageFull:
            self._report_unwritten()
            raise
        self.inventory.close(self.log.segments(), self._counts, self._cursor_backlogs())

    def _report_unwritten(self) -> None:
        records = [(tag, position) for tag, position in map(identify, self.log.writer.unwritten()) if tag]
        if self.keeps_history:
            self.report_loss(None, LossCause.UNWRITTEN, len(records), self.log.end)
        for name, cursor in self.cursors.items():
            tags = set(map(codec.stream_tag, cursor.streams))
            count = sum(tag in tags and not cursor.is_acknowledged(position) for tag, position in records)
            self.report_loss(name, LossCause.UNWRITTEN, count, self.log.end)

    # Internals

    @property
    def _offset(self) -> int:
        active = self.log.active
        return active.size if active is not None else 0

    @property
    def busy(self) -> tuple[Segment, ...]:
        """The segments that a job is replacing."""
        return self.thinning.sources + self.trimming.sources + self.pinned

    def elapsed_ns(self) -> int:
        """Return the journal's current running time."""
        return self._elapsed_base_ns + self._clock.monotonic_ns()

    def _readable_from(self) -> Position:
        """Return the position up to which records are deleted or compacted, or are about to be."""
        segments = self.log.segments()
        start = segments[0].after if segments else (0, 0)
        for segment in segments:
            metadata = segment_metadata(segment)
            if metadata is None or metadata.columnar is None or metadata.carried:
                break
            start = segment.last
        return max([start, *(segment.last for segment in self.busy)])

    def _restore_cursor(self, saved_cursor: SavedCursor) -> None:
        full = OverflowPolicy(saved_cursor.full)
        cursor = self._create_cursor(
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
        cursor.is_configured = False

    def _create_cursor(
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
            on_loss=self.report_loss,
        )
        self.cursors[name] = cursor
        return cursor

    def _on_change(self) -> None:
        self._is_changed = True
        if self._is_over:
            self._enforce()

    def _mark(self, bytes_min: int) -> None:
        """Close the slices that have at least this size or are old enough, so that limits can drop them."""
        self._marked_ns = self.elapsed_ns()
        self._mark_due = self._offset + self._settings.mark_bytes
        self._is_check_due = True
        bounds.close_slices(self.cursors.values(), self._marked_ns, bytes_min=bytes_min)

    def _roll(self, position: Position) -> None:
        elapsed_ns = self.elapsed_ns()
        old = self.log.active
        counts = self._counts
        metadata = SegmentMetadata(
            elapsed_ns,
            dict(counts),
            None if old is None else self.segment_indexes.seal(old),
            sizes=dict(self._sizes),
        )
        self.log.roll(codec.encode_control_record(metadata), partial(_encode_final_metadata, metadata))
        self._totals.invalidate()
        if old is not None:
            self.segment_indexes.drop(old)
            self.inventory.on_sealed(old, counts)
            self._resized[old.index] = old
        self._counts, self._sizes = Counter(), {}
        self._definitions.clear()
        self._segment_elapsed_ns = elapsed_ns
        self.thinning.reset_search()
        self._mark(0)
        self._preamble(position)
        self._once_durable(self.inventory.on_rollover(self.log.segments()))

    def _once_durable(self, task: Callable[[], None]) -> None:
        """Run a callback on the writer thread once everything appended so far is on disk."""
        if self._newest is not None:
            self._newest.on_commit(partial(self.log.writer.run_soon, task))

    def _cursor_backlogs(self) -> tuple[CursorBacklog, ...]:
        """Return each cursor's state with the number of records that it has yet to deliver."""
        return tuple(
            [CursorBacklog(cursor.saved_state(), cursor.waiting) for cursor in self.cursors.values()]
        )

    def _update_inventory(self, now_ns: int, *, has_backlog: bool) -> None:
        """Update the inventory with the progress of the active segment.

        If the segment holds nothing that is still needed, only the updates that are synced are written.
        """
        active, listed = self.log.active, (self.log.end, self._saved_ns)
        if active is None or listed == self._inventory_updated_at:
            return
        is_needed = has_backlog or self.keeps_history or self._is_precise
        if is_needed or self.inventory.is_update_due(now_ns):
            self._inventory_updated_at = listed
            counts, waiting = self._counts, self._cursor_backlogs()
            self._once_durable(self.inventory.newest(active, counts, waiting, now_ns))

    def _preamble(self, position: Position) -> None:
        now_ns, wall_ns = self._clock.monotonic_ns(), self._clock.wall_ns()
        elapsed_ns = self._elapsed_base_ns + now_ns
        record = EpochRecord(
            self._epoch, self._boot_id, wall_ns, now_ns, elapsed_ns, self._definitions.config_version
        )
        self.log.append(RecordType.EPOCH, position, 0, wall_ns, codec.encode_control_record(record))
        self.write_boots()
        self._save()

    def _visit(self, segment: Segment, entry: Entry) -> None:
        self._recovered_state.visit(segment, entry)
        self._stored.visit(segment, entry)
        self.segment_indexes.visit(segment, entry)

    def _is_worth_saving(self) -> bool:
        """Return whether a crash would cause redelivery. If not, an idle lane is spared the write."""
        return any(self._saved_low.get(name, (0, 0)) < self._data_end for name in self.cursors)

    def write_boots(self) -> None:
        """Write the known boots to the log."""
        body = codec.encode_control_record(BootsRecord(self._boots.known))
        self.log.append(RecordType.BOOTS, self.log.end, 0, 0, body)

    def _is_save_old(self, every_ms: int) -> bool:
        if self._is_precise:
            every_ms = self._settings.precise_save_ms
        return self._clock.monotonic_ns() - self._saved_ns >= every_ms * 1_000_000

    def _save(self) -> None:
        """Append the cursors to the log.

        They follow all records that they refer to, so they are never ahead of the data.
        """
        for cursor in self.cursors.values():
            self._advance_idle_cursor(cursor)
        now_ns, wall_ns = self._clock.monotonic_ns(), self._clock.wall_ns()
        notes = tuple(cursor.saved_state() for cursor in self.cursors.values())
        record = CursorsRecord(now_ns, self._elapsed_base_ns + now_ns, notes)
        body = codec.encode_control_record(record)
        self._newest = self.log.append(RecordType.CURSORS, self.log.end, 0, wall_ns, body)
        if (active := self.log.active) is not None:
            self.segment_indexes.builder(active).record_activity(self._epoch, wall_ns, now_ns)
        self._is_save_due = self._is_changed = False
        self._saved_ns = now_ns
        self._saved_low = {saved_cursor.name: saved_cursor.low for saved_cursor in notes}

    def _advance_idle_cursor(self, cursor: Cursor) -> None:
        """Advance a cursor to its first record or to the end of the lane, so that it retains no segment."""
        if cursor.low < self._recovered_end and not self.trimming.is_enabled:
            return  # the owner may still add streams to the cursor, whose stored records are not counted
        slices = cursor.backlog.slices
        position = slices[0].after if slices else self.log.end
        if cursor.low < position:
            cursor.skip_to(position)

    def _enforce(self) -> None:
        """Enforce the size and age limits of every cursor."""
        if not self._epoch:
            return
        self._is_check_due = False
        cursors = tuple(self.cursors.values())
        self._apply_compression()
        # a reload may have raised the journal's limit, which caps that of each cursor
        limit = max([self._settings.lane_limit(self.priority), *[cursor.max_bytes for cursor in cursors]])
        bounds.share_lane(cursors, limit - self.trimming.stuck_bytes)
        is_over = False
        for cursor in cursors:
            is_over |= self._enforce_on(cursor)
        self._is_over = is_over

    def _enforce_on(self, cursor: Cursor) -> bool:
        """Enforce the limits of one cursor, and return whether it blocks the lane."""
        self._advance_idle_cursor(cursor)
        if cursor.full is OverflowPolicy.BLOCK and cursor.is_configured:
            return bounds.is_over_limit(cursor, self.oldest_age_ns(cursor), was_over=self._is_over)
        self.thinning.start_if_due(cursor)
        bounds.drop_excess(cursor, self.elapsed_ns(), is_thinning_ready=self.thinning.is_ready)
        return False

    def _on_packing_gain(self, saving: PackingGain) -> None:
        """Record that a write took less space than planned."""
        self._resized[saving.segment.index] = saving.segment
        if saving.segment is not self.log.active:
            self._totals.invalidate()

    def _apply_compression(self) -> None:
        """Correct the sizes of the backlogs. All streams of a segment count with the same ratio."""
        for segment in self._resized.values():
            metadata = segment_metadata(segment)
            plain_bytes = sum((self._sizes if metadata is None else metadata.sizes).values())
            self._ratio = ratio = compression_ratio(segment.size, plain_bytes)
            for cursor in self.cursors.values():
                for part in cursor.backlog.between(segment.after, segment.last):
                    cursor.backlog.resize(
                        part, records=part.records, plain_bytes=part.plain_bytes, ratio=ratio
                    )
        self._resized.clear()

    def replace_segments(self, old: Sequence[Segment], new: Segment) -> None:
        """Replace the adjacent segments `old` with `new`, which is durable."""
        self.log.replace(old, new)
        self._totals.invalidate()
        self.records.retired += sum(segment.records for segment in old) - new.records
        for segment in old:
            self.segment_indexes.drop(segment)
        if (metadata := segment_metadata(new)) is not None:
            self.inventory.on_replaced(old, new, metadata.counts)
        self._is_save_due = True
        self._enforce()

    def delivered(self) -> DeliveredSegments:
        """Return the sealed segments that no cursor needs, as the same object until they change."""
        return self._totals.delivered(self._low(), self.busy)

    def delete_delivered(self, count: int) -> None:
        """Delete the oldest `count` segments of those that `delivered` returns."""
        for _ in range(count):
            oldest, following = self.log.segments()[:2]
            self.records.retired += oldest.records
            self.segment_indexes.drop(oldest)
            self.log.delete_first(self.inventory.deleting(oldest, following))
            self._totals.on_first_deleted()
        self.deleted_segments += count

    def age_ns(self, segment: Segment) -> int | None:
        """Return the running time since a segment was sealed, or None if its footer does not record it."""
        metadata = segment_metadata(segment)
        return None if metadata is None else max(0, self.elapsed_ns() - metadata.elapsed_ns)

    def size_bytes(self) -> int:
        """Return the total size of the lane's segments."""
        return self._totals.size_bytes()

    def writer_state(self) -> State:
        """Return the writer's state, which shows whether the disk accepts data."""
        return self.log.writer.state

    def _low(self) -> Position:
        return min([cursor.low for cursor in self.cursors.values()]) if self.cursors else self.log.end

    def _delete_delivered(self) -> None:
        """Delete the segments that every cursor has passed, unless they are retained as history."""
        delivered = self.delivered()
        if count := delivered.before_history if self.keeps_history else len(delivered.segments):
            self.delete_delivered(count)


def _encode_final_metadata(metadata: SegmentMetadata, segment: Segment) -> bytes:
    """Encode a segment's footer metadata with its final offsets, which are known only once it is fully
    written.
    """
    if metadata.places is None:
        return codec.encode_control_record(metadata)
    return codec.encode_control_record(
        msgspec.structs.replace(metadata, places=metadata.places.with_file_offsets(segment))
    )
