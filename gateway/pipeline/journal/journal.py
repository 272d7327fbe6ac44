"""The durable log of all accepted batches, with a lane for each priority and a cursor for each consumer."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final
from zlib import crc32

import msgspec

from gateway.aio.environment import current_environment
from gateway.config.permissions import describe_os_error
from gateway.core.batch import Batch
from gateway.core.clock import Clock, undetermined_reason
from gateway.core.errors import InvariantError, StorageError
from gateway.core.point import Layout, Priority
from gateway.core.samples import CLOCK_EPOCH_MAX, MEMORY_SEQ_MIN, UNSTORED_SEQ_MIN
from gateway.disk.failed_disk import disk_errno
from gateway.disk.filesystem import DISK_FULL_ERRNOS, File, FileSystem
from gateway.disk.number import NumberFile
from gateway.disk.padding import PAGE_BYTES
from gateway.disk.record import Damage, Position
from gateway.disk.segment import Segment
from gateway.disk.writer import Group, Notify, State
from gateway.pipeline.journal.boots import Boots, grace_end_ns
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.journal.copies import Copies
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.jobs import Jobs, WriteMode
from gateway.pipeline.journal.lanes.lane import Lane, StreamBatch
from gateway.pipeline.journal.lanes.lane_recovery import LaneRecovery
from gateway.pipeline.journal.layout_codec import RECONSTRUCTED_MAX, Layouts
from gateway.pipeline.journal.losses import HistoryCounts, Loss
from gateway.pipeline.journal.reader import Reader
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.journal.stats import JournalStats, lane_stats

if TYPE_CHECKING:
    from gateway.pipeline.journal.columnar.scheduler import Compactor
    from gateway.pipeline.journal.queries.historian import Historian
    from gateway.pipeline.journal.retention import ReferencedFiles, Retention, RetentionStats

QUARANTINE_LISTED_MAX: Final = 256  # corrupt ranges that are listed; further ones are only counted
_QUARANTINE_KNOWN_MAX: Final = 65536  # corrupt ranges remembered, so that two readers do not count one twice


class Recovery(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the recovery that `open` performs."""

    epoch: int  # the epoch of the new run
    lanes: tuple[LaneRecovery, ...]
    messages: tuple[str, ...]  # messages for the operator; empty after a clean shutdown

    @property
    def damage(self) -> list[Damage]:
        """All corrupt ranges found so far. Readers may find more in segments that have not been read yet."""
        return [damage for lane in self.lanes for damage in lane.damage]


class Journal:
    """The durable log of batches.

    Call `open` (blocking) before the event loop starts, all other methods on the loop's thread, and `close`
    before the loop ends.

    `notify` schedules a callable on that thread, like `loop.call_soon_threadsafe`. `clock.monotonic_ns` is
    the machine's monotonic time, valid within `boot_id`. `first_epoch` is the lowest epoch of this run: pass
    a number that no earlier run can have used (such as seconds since 1970), or receivers would treat new
    batches as duplicates after the disk was replaced or its image restored. `is_in_memory` says that a reboot
    undoes what is written, including the epoch. `on_failure` is called on the loop's thread when a lane fails
    permanently.
    """

    def __init__(
        self,
        directory: Path,
        *,
        filesystem: FileSystem,
        lanes: Iterable[Priority],
        config_version: str,
        notify: Notify,
        clock: Clock,
        settings: JournalSettings | None = None,
        on_failure: Callable[[StorageError], None] | None = None,
        boot_id: str | None = None,
        first_epoch: int = 1,
        epoch_spread: int = 1,
        epoch_parity: int | None = None,
        is_in_memory: bool = False,
        writing: WriteMode = WriteMode.THREAD,
        history_keep_ns: int = 0,
        history_max_bytes: int = 0,
        referenced_files: ReferencedFiles | None = None,
    ) -> None:
        """Initialise the journal.

        Delivered records are retained for `history_keep_ns`, up to `history_max_bytes` in total.
        `referenced_files` are files that records refer to, which count towards that size.
        """
        self.epoch = 0
        self.start_seq = 0  # this run's numbers follow it; 0 unless another run may have the same epoch
        self.counted_epoch = 0  # the epoch that follows the stored one; `epoch` may skip ahead to the clock
        self.continues_epoch = False  # the disk had failed, so this run has the epoch of the previous one
        self.is_in_memory: Final = is_in_memory
        self.is_new = False  # `open` found no earlier run
        self.missing_records = 0  # minimum number of once durable records that were missing at startup
        self._directory = directory
        self._filesystem = filesystem
        self._clock = clock
        self._first_epoch = first_epoch
        self._epoch_spread = epoch_spread  # see `_lowest_epoch`
        self._epoch_parity = epoch_parity  # keeps the epochs of a pair's two gateways apart
        self._writing = writing
        self._layouts = Layouts()
        self._lock_file: File | None = None
        self._settings = settings or JournalSettings()
        self._boot_id = current_environment().boot_id() if boot_id is None else boot_id
        self._boots = Boots()
        self._boot_entry = ""  # the id of this run in `_boots`
        self._jobs = Jobs(writing, notify)
        self._early_losses: list[Loss] = []  # until `report_losses` is called
        self._on_loss: Callable[[Loss], None] | None = None

        def create_lane(priority: Priority) -> Lane:
            lane = Lane(
                priority,
                directory / priority.name.lower(),
                filesystem=filesystem,
                settings=self._settings,
                config_version=config_version,
                layouts=self._layouts,
                clock=clock,
                boot_id=self._boot_id,
                notify=notify,
                boots=self._boots,
                jobs=self._jobs,
                report=partial(self._report, priority.name),
                on_loss=self._report_loss,
            )
            lane.log.writer.on_failure = on_failure
            lane.trimming.is_enabled = (
                referenced_files is None
            )  # referenced files are released segment by segment
            return lane

        self._create_lane = create_lane
        self._lanes = {priority: create_lane(priority) for priority in sorted(set(lanes))}
        self._each_lane = tuple(self._lanes.values())
        self.retention: Retention | None = None
        self.compactor: Compactor | None = None
        self._referenced_files = referenced_files
        self.set_history_limits(keep_ns=history_keep_ns, max_bytes=history_max_bytes)
        self._quarantine_lock = threading.Lock()
        self._quarantine_known: set[tuple[str, str, int, Position | None]] = set()
        self._quarantined: deque[Damage] = deque(maxlen=QUARANTINE_LISTED_MAX)
        self._quarantined_ranges = 0
        self._quarantined_bytes = 0

    # Lifecycle

    def open(self) -> Recovery:
        """Find the end of each lane, truncate torn writes, and persist a new epoch. Blocks.

        Raises `StorageError` if the directory is locked, unusable or in a newer format.
        """
        try:
            recoveries, file_epoch, log_epoch = self._recover()
        except BaseException:
            self._unlock()
            raise
        self._boot_entry = self._boots.entry_id(
            self._boot_id, can_query_clock=not undetermined_reason(self._clock)
        )
        self._boots.start_epoch(self._boot_entry, self.epoch)
        elapsed_ns = max((lane.startup.elapsed_at_start_ns() for lane in self._each_lane), default=0)
        for lane, recovery in zip(self._each_lane, recoveries, strict=True):
            for damage in recovery.damage:
                self._report(lane.priority.name, damage)
            lane.start_epoch(self.epoch, elapsed_ns=elapsed_ns)
            if self._writing is WriteMode.THREAD:
                lane.log.start(current_environment().writer_thread())
        messages = [message for recovery in recoveries for message in _recovery_messages(recovery)]
        if file_epoch < log_epoch:
            messages.append(
                f"the epoch file has epoch {file_epoch}, but the log has {log_epoch}: using the log's epoch"
            )
        return Recovery(epoch=self.epoch, lanes=recoveries, messages=tuple(messages))

    def _recover(self) -> tuple[tuple[LaneRecovery, ...], int, int]:
        try:
            self._filesystem.make_directory(self._directory)
            self._lock_file = self._filesystem.lock(self._directory / "lock")
            file = NumberFile(self._directory / "epoch", filesystem=self._filesystem)
            file_epoch = max(file.read())
            recoveries = tuple(lane.startup.open(file_epoch) for lane in self._each_lane)
            self.missing_records = sum(loss.count for lane in recoveries for loss in lane.missing)
            log_epoch = max((lane.startup.epoch_max for lane in self._each_lane), default=0)
            self.is_new = not (file_epoch or log_epoch)
            counted = self._first_epoch if self.is_new else max(file_epoch, log_epoch) + 1
            self.epoch = self.counted_epoch = self._with_parity(counted)
            if self.epoch < (lowest := self._lowest_epoch(counted)) <= CLOCK_EPOCH_MAX:
                self.epoch = self._with_parity(lowest)
            if self.is_new:
                self.counted_epoch = self.epoch
            file.write(self.epoch)
            if self.is_in_memory:
                self.start_seq = _random_seq(MEMORY_SEQ_MIN)
        except OSError as error:
            hint = (
                "free some disk space"
                if error.errno in DISK_FULL_ERRNOS
                else "check the disk and its permissions"
            )
            path = error.filename or self._directory
            reason = f"{path}: {describe_os_error(error, 'write')}; {hint}"
            raise StorageError(f"cannot open the journal in {self._directory}: {reason}") from error
        return recoveries, file_epoch, log_epoch

    def _lowest_epoch(self, counted: int) -> int:
        """Return an epoch that no other start from this state is likely to have used.

        A disk image repeats `counted`. If the clock may repeat too, or is behind, only the boot's random ID
        differs. Skipping once for each boot keeps a crash loop from using up the epochs.
        """
        skip = crc32(self._boot_id.encode()) % self._epoch_spread
        is_new_boot = not any(boot.boot_id.startswith(self._boot_id) for boot in self._boots.known)
        if is_new_boot and counted > self._first_epoch:
            return counted + skip
        return self._first_epoch + (0 if self._clock.is_synchronised() else skip)

    def _with_parity(self, epoch: int) -> int:
        return epoch if self._epoch_parity is None else epoch + (epoch + self._epoch_parity) % 2

    def open_failed(self, failure: StorageError) -> Recovery:
        """Open the journal as it is after a write error: stored records can be read, and no more. Blocks.

        It may follow an `open` that raised. Raises `StorageError` if the journal is locked or in a newer
        format.
        """
        recoveries: tuple[LaneRecovery, ...] = ()
        self._replace_with_failed_lanes(failure)
        try:
            self._lock_if_possible()
            file_epoch = max(NumberFile(self._directory / "epoch", filesystem=self._filesystem).read())
            recoveries = tuple(lane.startup.open(file_epoch) for lane in self._each_lane)
            self.epoch = max([file_epoch, *(lane.startup.epoch_max for lane in self._each_lane)])
            messages = [message for recovery in recoveries for message in _recovery_messages(recovery)]
        except (OSError, StorageError) as error:
            if isinstance(error, StorageError) and disk_errno(error) is None:
                self._unlock()
                raise
            self._replace_with_failed_lanes(failure)
            self.epoch, messages = 0, [f"{self._directory}: the stored records cannot be read: {error}"]
        if not self.epoch:  # below the epoch of a journal that is created later
            self.epoch = max(2, self._first_epoch - 1)
            if self._epoch_parity is not None:
                self.epoch -= (self.epoch + self._epoch_parity) % 2
        self.counted_epoch, self.continues_epoch = self.epoch, True
        self.start_seq = _random_seq(UNSTORED_SEQ_MIN)
        elapsed_ns = max((lane.startup.elapsed_at_start_ns() for lane in self._each_lane), default=0)
        for lane in self._each_lane:
            lane.start_failed(elapsed_ns=elapsed_ns)
        return Recovery(epoch=self.epoch, lanes=recoveries, messages=tuple(messages))

    def _replace_with_failed_lanes(self, failure: StorageError) -> None:
        """Discard the results of an interrupted recovery."""
        for priority, lane in self._lanes.items():
            with suppress(StorageError):  # it has no new records, and `failure` reports the disk
                lane.log.close()
            self._lanes[priority] = self._create_lane(priority)
            self._lanes[priority].log.mark_failed(failure)
        self._each_lane = tuple(self._lanes.values())
        self._early_losses.clear()
        self.compactor = None
        if self.retention is not None:
            self.retention.attach(self._each_lane)

    def _lock_if_possible(self) -> None:
        if self._lock_file is None:
            with suppress(OSError):  # there is no lock file; a lock that is held raises `StorageError`
                self._lock_file = self._filesystem.lock(self._directory / "lock")

    def _unlock(self) -> None:
        if self._lock_file is not None:
            self._lock_file.close()
            self._lock_file = None

    def close(self) -> None:
        """Save the cursors, make all accepted data durable, and stop.

        Raises `StorageFull` or `StorageError`.
        """
        failure: StorageError | None = None
        self._jobs.close()
        for lane in self._each_lane:
            try:
                lane.close()
            except StorageError as error:  # the other lanes must still be closed
                failure = failure or error
        self._unlock()
        if failure is not None:
            raise failure

    # Data.

    def register(self, layouts: Iterable[Layout]) -> None:
        """Register the configured layouts, so that stored batches with an equal layout are read back with
        these objects.
        """
        for layout in self._layouts.use(layouts):
            for lane in self._each_lane:
                lane.redefine(layout)

    def set_copies(self, copies: Copies) -> None:
        """Mark these columns in new records as copies, which are delivered but are not history."""
        for lane in self._each_lane:
            lane.copies = copies

    def set_config_version(self, version: str) -> None:
        """Layouts that are first used from now on are recorded under this version."""
        for lane in self._each_lane:
            lane.set_config_version(version)

    def append(self, batch: Batch, *, lane: Priority, stream: str) -> Group:
        """Append a numbered batch, without I/O.

        Return its commit group, a `Receipt` shared with other batches.

        Raises `StorageError` once the disk has failed, but never because it is full (see `is_blocked`).
        """
        return self._lanes[lane].append(((batch, stream),))

    def append_all(self, batches: Sequence[StreamBatch], *, lane: Priority) -> Group:
        """Append several (batch, stream) pairs like `append`, and return the commit group of the last."""
        return self._lanes[lane].append(batches)

    @property
    def positions(self) -> Mapping[str, bytes]:
        """The resume positions of drivers, which are in the normal lane."""
        return self._lanes[Priority.NORMAL].positions.table

    def append_positions(self, positions: Mapping[str, bytes]) -> Group | None:
        """Append resume positions, without I/O. Return None if the journal has failed or is closed."""
        lane = self._lanes[Priority.NORMAL]
        if self.failure is not None or lane.writer_state() is State.CLOSED:
            return None
        try:
            return lane.append_positions(positions)
        except StorageError:  # it has failed just now, which `on_failure` reports
            return None

    def commit_lock(self) -> AbstractContextManager[object]:
        """Return a context in which everything that is appended to the normal lane joins one commit."""
        return self._lanes[Priority.NORMAL].log.writer.group_lock

    def committed(self, lane: Priority) -> Position:
        """Return the position up to which the lane is on disk."""
        return self._lanes[lane].log.writer.committed

    def end(self, lane: Priority) -> Position:
        """Return the last appended position of a lane; (epoch, 0) right after `open`."""
        return self._lanes[lane].log.end

    def segments(self, lane: Priority) -> tuple[Segment, ...]:
        """Return a lane's remaining segments, oldest first. The last one is being written."""
        return self._lanes[lane].log.segments()

    def is_blocked(self) -> bool:
        """Return whether appending should pause: a `BLOCK` cursor is at its limit, or the disk is full or too
        slow.
        """
        is_blocked = False
        for lane in self._each_lane:  # no short circuit: each lane must update its state
            is_blocked = lane.is_blocked() or is_blocked
        return is_blocked

    # Delivery.

    def cursor(
        self,
        name: str,
        *,
        lane: Priority,
        streams: frozenset[str],
        keep_ns: int,
        max_bytes: int,
        full: OverflowPolicy,
        is_precise: bool = False,
    ) -> Cursor:
        """Return the saved cursor with this name, or a new one at the end of the lane. Raises `ConfigError`.

        With `is_precise`, the cursor is saved along with the values being written, so that a crash repeats
        only the last moments. Use it for receivers that cannot detect duplicates.

        Request all cursors after `open` and before the first `append`. Records within the limits are never
        dropped. `max_bytes` counts the cursor's own records. The oldest are dropped in steps of about 1/16
        segment (one segment if an earlier run wrote them), and those older than `keep_ns` of running time in
        steps of `mark_ms` or 1/256 of it.
        """
        return self._lanes[lane].cursor_table.configure(
            name, streams=streams, keep_ns=keep_ns, max_bytes=max_bytes, full=full, is_precise=is_precise
        )

    def save_cursors(self, lane: Priority) -> Group:
        """Queue a save of the cursors without waiting for `maintain`, and return its `Receipt`. Does no I/O.

        Use it for receivers that cannot detect duplicates. Raises `StorageError`.
        """
        return self._lanes[lane].save()

    def orphans(self) -> tuple[tuple[Priority, str], ...]:
        """Return the saved cursors that are no longer configured.

        They retain data, within their old limits, until removed.
        """
        return tuple(
            (lane.priority, cursor.name)
            for lane in self._each_lane
            for cursor in lane.cursors.values()
            if not cursor.is_configured
        )

    def saved_cursor(self, name: str, *, lane: Priority) -> Cursor | None:
        """Return an existing cursor without configuring it, or None."""
        return self._lanes[lane].cursors.get(name) if lane in self._lanes else None

    def remove_cursor(self, name: str, *, lane: Priority) -> None:
        """Remove a cursor, and the data that only it retained."""
        self._lanes[lane].cursor_table.remove(name)

    def reader(self, source: Cursor | Priority, after: Position) -> Reader:
        """Return a reader for a cursor's records or for a whole lane, starting after a position."""
        if isinstance(source, Cursor):
            lane = next((lane for lane in self._each_lane if lane.cursors.get(source.name) is source), None)
            if lane is None:
                raise InvariantError(f"cursor {source.name} belongs to no lane of this journal")
        else:
            lane = self._lanes[source]
        return Reader(
            lane.log,
            filesystem=self._filesystem,
            layouts=self._layouts,
            after=after,
            cursor=source if isinstance(source, Cursor) else None,
            report=lambda _, damage: self._report(lane.priority.name, damage),
            lane_index=lane.segment_indexes,
            boots=self._boots,
        )

    def close_slice(self, cursor: Cursor, lane: Priority, *, reached: Position) -> None:
        """Close a cursor's newest slice if `reached` is in it, so that it can be acknowledged as a whole."""
        slices = cursor.backlog.slices
        if slices and slices[-1].closed_ns is None and slices[-1].after < reached:
            slices[-1].closed_ns = self._lanes[lane].elapsed_ns()

    def age_max_ns(self, lane: Priority, cursor: Cursor) -> int:
        """Return an upper bound for the running time since a cursor's oldest record."""
        slices = cursor.backlog.slices
        return self._lanes[lane].elapsed_ns() - slices[0].opened_ns if slices else 0

    def report_losses(self, callback: Callable[[Loss], None]) -> None:
        """Pass every loss to `callback`, starting with those since `open`."""
        self._on_loss = callback
        early, self._early_losses = self._early_losses, []
        for loss in early:
            callback(loss)

    def _report_loss(self, loss: Loss) -> None:
        if self._on_loss is not None:
            self._on_loss(loss)
            return
        for index, early in enumerate(self._early_losses):
            if (early.cursor, early.lane, early.cause) == (loss.cursor, loss.lane, loss.cause):
                self._early_losses[index] = msgspec.structs.replace(
                    loss, records=early.records + loss.records, values=early.values + loss.values
                )
                return
        self._early_losses.append(loss)

    def history_counts(self) -> HistoryCounts | None:
        """Return the record counts of the history, or None if none is kept."""
        if self.retention is None:
            return None
        counts = [lane.records for lane in self._each_lane]
        stored = sum(segment.records for lane in self._each_lane for segment in lane.log.segments())
        waiting = sum(records.uncommitted for records in counts)
        delivered = stored - waiting + sum(records.retired for records in counts)
        return HistoryCounts(sum(records.accepted for records in counts), delivered, waiting)

    def historian(self) -> Historian:
        """Return a `Historian` that runs history queries on one worker thread."""
        from gateway.pipeline.journal.queries.historian import Historian
        from gateway.pipeline.journal.queries.lane_scan import HistoryLane

        return Historian(
            [
                HistoryLane(lane.priority.name.lower(), lane.log, lane.segment_indexes, self._boots)
                for lane in self._each_lane
            ],
            filesystem=self._filesystem,
            report=self._report,
        )

    # Maintenance

    def maintain(self) -> None:
        """Save cursors, enforce limits and delete delivered segments.

        Call it about every second. Does no I/O.
        """
        self._anchor()
        for lane in self._each_lane:
            if lane.log.writer.failure is None:
                lane.maintain()
        if self.retention is not None and self.failure is None:
            self.retention.enforce()
            if self.compactor is not None:
                self.compactor.maintain()

    def set_history_limits(self, *, keep_ns: int, max_bytes: int) -> None:
        """Change `history_keep_ns` and `history_max_bytes`, also while the journal is open."""
        if not keep_ns:
            if self.retention is not None:
                self.retention.detach()
            self.retention = None
        elif self.retention is not None:
            self.retention.set_limits(keep_ns=keep_ns, max_bytes=max_bytes)
        else:
            from gateway.pipeline.journal.retention import Retention

            self.retention = Retention(
                keep_ns=keep_ns,
                max_bytes=max_bytes,
                segment_bytes=self._settings.segment_bytes,
                free_bytes=self._free_bytes,
                referenced_files=self._referenced_files,
            )
            self.retention.attach(self._each_lane)

    def compact_history(self, limits: HistoryLimits, *, is_allowed: Callable[[], bool]) -> None:
        """Keep history within `limits`, and compact sealed segments while `is_allowed()`.

        Only the historian can read a compacted segment; a `Reader` finds only its undelivered records.
        """
        from gateway.pipeline.journal.columnar.scheduler import Compactor

        self.set_history_limits(keep_ns=limits.longest_ns, max_bytes=limits.max_bytes)
        assert self.retention is not None
        self.retention.keeps_aggregates = bool(limits.aggregates_keep_ns)
        self.compactor = Compactor(
            self._each_lane,
            limits,
            filesystem=self._filesystem,
            clock=self._clock,
            jobs=self._jobs,
            boots=self._boots,
            spare_bytes=self._spare_bytes,
            is_allowed=is_allowed,
            report=self._report,
        )

    def seal(self, lane: Priority) -> None:
        """Seal the active segment early, since retention deletes only whole segments."""
        self._lanes[lane].seal()

    def run_soon(self, lane: Priority, task: Callable[[], None]) -> None:
        """Run a small file operation on the lane's writer thread. It must not raise."""
        self._lanes[lane].log.writer.run_soon(task)

    def clock_grace_end_ns(self) -> int:
        """Return `ClockGrace.end_ns` according to the recorded boots."""
        return grace_end_ns(self._boots.known)

    def _anchor(self) -> None:
        """Anchor this boot once the clock is synchronised, so that its earlier records can be dated."""
        if self._boots.is_anchored(self._boot_entry) or not self._clock.is_synchronised():
            return
        self._boots.anchor(
            self._boot_entry, monotonic_ns=self._clock.monotonic_ns(), wall_ns=self._clock.wall_ns()
        )
        for lane in self._each_lane:
            if lane.log.writer.failure is None:
                lane.write_boots()

    def flush(self) -> None:
        """Commit pending records without waiting for the commit interval."""
        for lane in self._each_lane:
            if not lane.log.writer.is_group_empty():  # do not wake idle writer threads
                lane.log.writer.flush()

    def ping(self) -> None:
        """Ping every writer thread. `unresponsive_lanes` returns those that have not responded yet."""
        for lane in self._each_lane:
            lane.log.writer.request_liveness_check()

    def unresponsive_lanes(self) -> list[str]:
        """Return the lanes whose writer has not responded, because the disk hangs or the thread has died."""
        return [lane.priority.name.lower() for lane in self._each_lane if lane.log.writer.is_unresponsive]

    def commit(self) -> bool:
        """Perform the file I/O now, and return whether everything is durable. Only for `WriteMode.CALLER`."""
        if self._writing is not WriteMode.CALLER:
            raise InvariantError("commit() requires caller mode: the journal's writer threads do the commits")
        # each must commit
        is_durable = all([lane.log.writer.step() for lane in self._each_lane])  # noqa: C419
        self._jobs.step()
        return is_durable

    @property
    def failure(self) -> StorageError | None:
        """The error that stopped a lane from writing, or None if all lanes work."""
        for lane in self._each_lane:
            if lane.log.writer.failure is not None:
                return lane.log.writer.failure
        return None

    @property
    def is_full(self) -> bool:
        """Whether data is waiting for free disk space."""
        return any(lane.log.writer.state is State.FULL for lane in self._each_lane)

    def has_only_reserved_space(self) -> bool:
        """Return whether the disk is full, apart from the space that the lanes have reserved."""
        if not any(lane.log.padding_bytes for lane in self._each_lane):
            return False
        free = self._free_bytes()
        return free is not None and free < PAGE_BYTES

    def stats(self) -> JournalStats:
        """Return the statistics for metrics and status."""
        with self._quarantine_lock:
            listed, ranges, size = tuple(self._quarantined), self._quarantined_ranges, self._quarantined_bytes
        return JournalStats(
            epoch=self.epoch,
            lanes=tuple(lane_stats(lane) for lane in self._each_lane),
            quarantined=listed,
            quarantined_ranges=ranges,
            quarantined_bytes=size,
            is_blocked=self.is_blocked(),
            free_bytes=self._free_bytes(),
            history=self._history_stats(),
        )

    def _history_stats(self) -> RetentionStats | None:
        if self.retention is None:
            return None
        stats = self.retention.stats()
        return stats if self.compactor is None else self.compactor.add_stats(stats)

    @property
    def ranges_max(self) -> int:
        """Maximum number of acknowledged ranges that a cursor keeps above its low mark."""
        return self._settings.cursor_ranges_max

    @property
    def layout_cache_stats(self) -> tuple[int, int, int]:
        """The cache of unconfigured layouts: its size, its limit, and evictions since startup."""
        return self._layouts.cached_count, RECONSTRUCTED_MAX, self._layouts.evicted

    @property
    def footer_cache_stats(self) -> tuple[tuple[str, tuple[int, int, int]], ...]:
        """The cache of decoded segment footers, by lane: its size, its limit, and evictions since startup."""
        return tuple(
            (lane.priority.name.lower(), lane.segment_indexes.cache_stats) for lane in self._each_lane
        )

    def _free_bytes(self) -> int | None:
        try:
            return self._filesystem.free_bytes(self._directory)
        except OSError:  # the status must work on a failing disk too: report unknown, not zero
            return None

    def _spare_bytes(self) -> int | None:
        """Return the disk space that compaction can use. Retention keeps two segments' worth free."""
        free = self._free_bytes()
        return None if free is None else free - self._settings.segment_bytes

    def _report(self, lane: str, damage: Damage) -> None:
        """Record a corrupt range once. Thread-safe."""
        key = (lane, damage.segment, damage.offset, damage.before)  # records of one block share an offset
        with self._quarantine_lock:
            if key in self._quarantine_known:
                return
            if len(self._quarantine_known) < _QUARANTINE_KNOWN_MAX:
                self._quarantine_known.add(key)
            self._quarantined.append(damage)
            self._quarantined_ranges += 1
            self._quarantined_bytes += damage.length


def _random_seq(lowest: int) -> int:
    """Return a start for a run that neither the disk nor the clock can tell from the previous one."""
    return lowest + int.from_bytes(current_environment().random_bytes(8)) % (lowest // 2)


def _recovery_messages(recovery: LaneRecovery) -> list[str]:
    name = recovery.priority.name.lower()
    messages = [f"lane {name}: {cut}" for cut in recovery.cuts]
    messages += [
        f"lane {name}: {hole.segment} at byte {hole.offset}: a power failure left a hole of {hole.length} "
        f"bytes in the last write: records after {hole.after} and before {hole.before} had not been "
        "confirmed as durable"
        for hole in recovery.holes
    ]
    messages += [f"lane {name}: quarantined: {damage}" for damage in recovery.damage]
    messages += [f"lane {name}: missing: {loss}" for loss in recovery.missing]
    if recovery.unknown is not None:
        messages.append(f"lane {name}: {recovery.unknown}")
    if recovery.is_cursors_lost:
        messages.append(
            f"lane {name}: no saved cursor is readable: all stored records will be delivered again"
        )
    return messages
