"""The journal of a running gateway, and the handling of disk failures."""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from gateway.aio.environment import current_environment
from gateway.config.permissions import describe_os_error
from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.health.components import JOURNAL_NAME, STALL_NS, Component, ComponentKind, ComponentState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.point import Layout, Priority
from gateway.core.ports import Receipt
from gateway.core.probation import Probation
from gateway.core.samples import EPOCH_SPREAD
from gateway.core.service import HEALTHY, MonitoredPart, ServiceHealth
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.block import Compression
from gateway.disk.failed_disk import disk_errno
from gateway.disk.filesystem import File
from gateway.disk.number import NumberFile
from gateway.disk.ownerless import Ownerless
from gateway.disk.padding import PADDING_BYTES
from gateway.disk.record import Position
from gateway.disk.skipped_epochs import SkippedEpochs
from gateway.disk.state_directory import FIRST_EPOCH, HISTORY_LIMITS, LOCK, OWNERLESS
from gateway.disk.writer import State
from gateway.pipeline.flow.outboxes.spool import Spool
from gateway.pipeline.flow.streams.receipts import joint_receipt
from gateway.pipeline.journal.journal import Journal, Recovery
from gateway.pipeline.journal.lanes.lane import StreamBatch
from gateway.pipeline.journal.levels import levels as journal_levels
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.plan.subscriptions import LANES, buffers_of, is_spilling, lane_bytes, segment_bytes
from gateway.pipeline.status.entry_book import EntryBook
from gateway.pipeline.status.history import history_status
from gateway.pipeline.status.recorded_tags import RecordedTags
from gateway.pipeline.views.source import JournalStatus
from gateway.runtime.history_limits import ConfirmedLimits
from gateway.runtime.state_formats import open_formats

_log = logging.getLogger("gateway.journal")

HISTORY_SEGMENTS_MIN: Final = 32  # so that deleting one segment removes only a small part of the history
# with less available system memory, all spooled values are written to disk
LOW_MEMORY_BYTES: Final = 64 << 20
_ONLY_RESERVED: Final = "the disk is full, reading pauses when the journal's reserved space is used up"
CURSOR_SAVE_MS: Final = 1500  # over a second, so that the commits of one-second scans also save the cursors


class _UnstoredReceipt:
    """Receipt for a batch that could not be written to disk. It is never committed."""

    def is_committed(self) -> bool:
        return False

    def on_commit(self, callback: Callable[[], None]) -> None:
        """Ignore the callback, as the batch is never committed."""


class Store(MonitoredPart):
    """Owns the journal.

    If the disk fails, it stops the gateway or switches to live-only delivery, as configured.
    """

    def __init__(
        self,
        site: Site,
        *,
        state: Path,
        clock: Clock,
        notify: Callable[..., Any],
        fail: Callable[[BaseException], None],
        live_only: Callable[[], None],
        probation: Probation | None = None,
    ) -> None:
        """`fail(error)` stops the gateway. `live_only()` is called when values are no longer stored."""
        self._environment: Final = current_environment()
        self.filesystem: Final = self._environment.filesystem
        self.probation: Final = probation or Probation()
        self.ownerless: Final = Ownerless(
            AtomicFile(self.filesystem, state / OWNERLESS), clock=clock, probation=self.probation
        )
        self._state = state
        self._newer_state: tuple[str, ...] = ()  # a warning for each entry that a newer release has written
        self._lock: File | None = None
        self.directory: Final = Path(site.journal.directory or state) / "journal"
        self.limit_bytes: Final = site.journal.max_bytes
        self._is_live_only_allowed = site.journal.on_failure == "live_only"
        self._fail = fail
        self._live_only = live_only
        self._failure_reported = False
        self._was_blocked = False
        self._reported_orphans: set[tuple[str, str]] = set()  # (lane, rule)
        self.unstored_batches = 0  # batches delivered live without being stored, after a disk failure
        # returns the positions that must be in the same commit as the records that are being appended
        self.take_positions: Callable[[], Mapping[str, bytes]] | None = None
        self.later_positions: dict[str, bytes] = {}  # they wait for a commit that can carry them
        self._settings = _settings(site)
        spills = any(is_spilling(buffer) for buffer in buffers_of(site))
        has_spilled = (self.directory / Priority.SPILLED.name.lower()).is_dir()
        self._lanes: Final = (*LANES, Priority.SPILLED) if spills or has_spilled else LANES
        self.spool: Final = (
            Spool(append=self._spill, monotonic_ns=clock.monotonic_ns, max_bytes=site.journal.spill_memory)
            if Priority.SPILLED in self._lanes
            else None
        )
        self._is_short_of_memory = False
        self.journal: Final = Journal(
            self.directory,
            filesystem=self.filesystem,
            lanes=self._lanes,
            config_version=site.version,
            notify=notify,
            clock=clock,
            on_failure=self._handle_failure,
            settings=self._settings,
            first_epoch=max(1, clock.wall_ns() // 1_000_000_000),
            epoch_spread=EPOCH_SPREAD,
            epoch_parity=None if site.pair is None else site.pair.side,
            is_in_memory=self._environment.is_in_memory(self.directory),
        )
        self.history_limits: Final = ConfirmedLimits(
            self.journal, site, AtomicFile(self.filesystem, self.directory / HISTORY_LIMITS), self.probation
        )
        self.recorded_tags: Final = RecordedTags(self.filesystem, self.directory)
        self.meter_entries: Final = EntryBook(self.filesystem, state)

    @property
    def min_buffer_bytes(self) -> int:
        """The smallest buffer limit possible in this run.

        Smaller limits need a restart, which creates smaller segments.
        """
        return 4 * self._settings.mark_bytes

    @property
    def epoch(self) -> int:
        """The journal epoch of this run."""
        return self.journal.epoch

    @property
    def is_live_only(self) -> bool:
        """Whether values are delivered without being stored, after a disk failure."""
        return self._is_live_only_allowed and self.journal.failure is not None

    def open(self, layouts: Sequence[Layout]) -> None:
        """Recover the journal and persist the new epoch. Raises `StorageError`.

        If the disk has failed and `live_only` is configured, `is_live_only` is true afterwards.
        """
        self.journal.register(layouts)
        self._lock_state()
        self.ownerless.open()
        try:
            self._newer_state = open_formats(self.filesystem, self._state, self.directory)
            self.history_limits.load()
            recovery = self._open_journal()
            self.history_limits.save()
            self._record_first_epoch()
            SkippedEpochs(self.filesystem, self.directory).add(range(self.journal.counted_epoch, self.epoch))
        except StorageError as error:
            if not self.can_run_despite(error):
                raise
            recovery = self.journal.open_failed(error)
        for message in recovery.messages:
            _log.warning("recovered", extra={"found": message})

    def can_run_despite(self, error: BaseException) -> bool:
        """Return whether an error at the start is a disk failure that `live_only` covers."""
        return self._is_live_only_allowed and disk_errno(error) is not None

    def _open_journal(self) -> Recovery:
        """Open the journal. On probation, each lane's limit is raised by the backlogs that it already has."""
        limits = self._settings.lane_bytes
        if not self.probation.is_active:
            return self.journal.open()
        configured = dict(limits)
        limits.clear()
        recovery = self.journal.open()
        for lane in self.journal.stats().lanes:
            priority = Priority[lane.name.upper()]
            limits[priority] = configured[priority] + sum(cursor.lag_bytes for cursor in lane.cursors)
        self.probation.on_end(lambda: limits.update(configured))
        return recovery

    def _record_first_epoch(self) -> None:
        if not self.journal.is_new:
            return
        path = self.directory / FIRST_EPOCH
        try:
            NumberFile(path, filesystem=self.filesystem).write(self.epoch)
        except OSError as error:
            raise StorageError(f"{path}: {describe_os_error(error, 'write')}") from error

    def _lock_state(self) -> None:
        """Lock the state directory against other gateways and restores, even if the journal is stored
        elsewhere.
        """
        try:
            self.filesystem.make_directory(self._state)
            self._lock = self.filesystem.lock(self._state / LOCK)
        except OSError as error:
            reason = f"{self._state}: cannot be used: {describe_os_error(error, 'write')}"
            if not self.can_run_despite(error):
                raise StorageError(reason) from error
            _log.error("cannot lock the state directory", extra={"reason": reason})

    def report_orphans(self, delivered: Container[str] = ()) -> None:
        """Log a warning for each removed rule that still has a backlog, except those in `delivered`.

        Call this once all cursors of the configuration exist.
        """
        orphans = {
            (lane.name.lower(), cursor.name): cursor.lag_bytes
            for lane in self.journal.stats().lanes
            for cursor in lane.cursors
            if not cursor.is_configured and cursor.name not in delivered
        }
        for (lane, name), lag_bytes in orphans.items():
            if lag_bytes and (lane, name) not in self._reported_orphans:
                _log.warning(
                    "the journal contains values of a rule that is no longer configured; they are kept "
                    "within its previous limits and are delivered if the rule is restored",
                    extra={"rule": name, "lane": lane, "bytes": lag_bytes},
                )
        self._reported_orphans = set(orphans)

    def set_config(self, version: str, layouts: Sequence[Layout]) -> None:
        """Register the layouts and set the configuration version for subsequent records."""
        self.journal.register(layouts)
        self.journal.set_config_version(version)

    def append(self, batches: Sequence[StreamBatch], *, lane: Priority) -> Receipt:
        """Append batches like `Journal.append_all`, handling disk failures and holding spill-lane batches in
        memory.
        """
        if lane is Priority.SPILLED and self.spool is not None:
            # peers acknowledge in any order, so the last receipt does not cover the others
            return joint_receipt([self.spool.hold(batch, stream) for batch, stream in batches])
        if self.later_positions and lane is Priority.NORMAL:
            self.append_later_positions()
        if self.take_positions is None:
            return self._append(batches, lane)
        with self.journal.commit_lock():
            receipt = self._append(batches, lane)
            if positions := self.take_positions():
                self.journal.append_positions(positions)
        if positions and lane is Priority.ALARM:  # that lane does not wait for the interval
            self.journal.flush()
        return receipt

    def append_later_positions(self) -> None:
        """Append the positions that were waiting for a commit."""
        positions, self.later_positions = self.later_positions, {}
        if positions:
            self.journal.append_positions(positions)

    def _spill(self, batch: Batch, stream: str) -> Receipt:
        return self._append(((batch, stream),), Priority.SPILLED)

    def commit_soon(self) -> None:
        """Commit pending records immediately, because a caller is waiting for them."""
        if self.spool is not None:
            self.spool.spill_if_lagging()
        self.journal.flush()

    def flush(self) -> None:
        """Write late spooled records and commit without waiting for the interval, in preparation for
        shutdown.
        """
        if self.spool is not None:
            self.spool.spill_late()
        self.append_later_positions()
        self.journal.flush()

    def _append(self, batches: Sequence[StreamBatch], lane: Priority) -> Receipt:
        try:
            return self.journal.append_all(batches, lane=lane)
        except StorageError as error:
            self._handle_failure(error)
            self.unstored_batches += len(batches)
            return _UnstoredReceipt()

    def uncommitted_lanes(self) -> list[Priority]:
        """Return the lanes that have uncommitted records from this run."""
        journal = self.journal
        return [
            lane
            for lane in self._lanes
            if journal.end(lane)[1] and journal.committed(lane) < journal.end(lane)
        ]

    def ends_of_other_lanes(self) -> tuple[Position, Position | None]:
        """Return a value that changes when a record goes anywhere but to the normal lane."""
        return self.journal.end(Priority.ALARM), None if self.spool is None else self.spool.last

    def committed(self) -> Position:
        """Return the last (epoch, seq) up to which all lanes are on disk. It is never an overestimate.

        For rules with `durability: spill`, records acknowledged by the peer count as committed.
        """
        if self.journal.continues_epoch:  # receivers would take the numbers before this run's as missing
            return max(map(self.journal.committed, self._lanes))
        positions = [self.journal.committed(lane) for lane in self.uncommitted_lanes()]
        if self.spool is not None and len(self.spool):
            positions.append(self.spool.low())
        if positions:
            return min(positions)
        last = [self.spool.last] if self.spool is not None else []
        return max([*last, *(self.journal.committed(lane) for lane in self._lanes)])

    def is_blocked(self) -> bool:
        """Return whether reading must pause. Always False in live-only mode."""
        return not self.is_live_only and self.journal.is_blocked()

    def maintain(self) -> None:
        """Enforce limits, save cursors and log changes of the disk's state. Called once per second."""
        if self.spool is not None:
            self._spill_if_needed(self.spool)
        self.journal.maintain()
        failure = self.journal.failure
        if failure is not None:
            self._handle_failure(failure)
            return  # blocked lanes are a result of the failure, which is already reported
        is_blocked = self.journal.is_blocked()
        if is_blocked != self._was_blocked:
            self._was_blocked = is_blocked
            if is_blocked:
                reason = (
                    "the disk is full"
                    if self.journal.is_full
                    else "a buffer with full: block has reached its limit"
                )
                _log.error(
                    "reading paused without data loss; it resumes automatically",
                    extra={"reason": reason, "directory": str(self.directory)},
                )
            else:
                _log.info(
                    "reading resumed: space is available again", extra={"directory": str(self.directory)}
                )

    def _spill_if_needed(self, spool: Spool) -> None:
        spool.spill_late()
        available = self._environment.available_memory_bytes()
        is_short = available is not None and available < LOW_MEMORY_BYTES
        if is_short:
            spool.spill()
        if is_short != self._is_short_of_memory:
            self._is_short_of_memory = is_short
            if is_short:
                _log.warning(
                    "low memory: writing values of rules with durability: spill to disk",
                    extra={"available_bytes": available, "below_bytes": LOW_MEMORY_BYTES},
                )

    # Status reporting

    def health(self) -> ServiceHealth:
        """Return the journal's health, which is bad if it cannot be written.

        A backlog on disk does not affect it.
        """
        if self.journal.failure is not None:
            return ServiceHealth(reasons=(str(self.journal.failure),))
        if self.journal.is_full:
            return ServiceHealth(reasons=("the disk is full, reading is paused",))
        if self.is_blocked():
            return ServiceHealth(reasons=("a buffer has reached its limit, reading is paused",))
        if self.journal.has_only_reserved_space():
            return ServiceHealth(warnings=(_ONLY_RESERVED, *self._newer_state), names_itself=True)
        return ServiceHealth(warnings=self._newer_state, names_itself=True) if self._newer_state else HEALTHY

    def components(self) -> tuple[Component, ...]:
        """Return the journal. It stalls when one lane commits nothing, even if the others do."""
        health = self.health()
        reason = "".join(health.reasons)
        state = ComponentState.DOWN if reason else ComponentState.OK
        if _ONLY_RESERVED in health.warnings:
            state, reason = ComponentState.DEGRADED, _ONLY_RESERVED
        lanes = self.uncommitted_lanes()
        position = min([self.journal.committed(lane) for lane in lanes]) if lanes else self.committed()
        journal = Component(
            kind=ComponentKind.JOURNAL,
            name=JOURNAL_NAME,
            state=state,
            reason=reason,
            pending=len(lanes),
            unit="commits",
            progress=position[1],
            stall_ns=STALL_NS + self._settings.commit_interval_ms * 1_000_000,
            is_vital=True,
        )
        return (journal,)

    def status(self) -> JournalStatus:
        """Return the journal's state and statistics."""
        stats = self.journal.stats()
        state, reason = "ok", ""
        if self.journal.failure is not None:
            state, reason = ("live_only" if self.is_live_only else "failed"), str(self.journal.failure)
        elif any(lane.state is State.FULL for lane in stats.lanes):
            state, reason = "full", f"no space left on the disk of {self.directory}"
        elif stats.is_blocked:
            state, reason = "full", "a buffer with full: block has reached its limit"
        committed = self.committed()
        spool = self.spool
        return JournalStatus(
            state=state,  # type: ignore[arg-type]  # one of the literals assigned above
            reason=reason,
            size_bytes=sum(lane.size_bytes for lane in stats.lanes),
            limit_bytes=self.limit_bytes,
            free_bytes=stats.free_bytes,
            committed_epoch=committed[0],
            committed_seq=committed[1],
            commits_total=sum(lane.commits for lane in stats.lanes),
            commit_seconds_total=sum(lane.commits_ns for lane in stats.lanes) / 1e9,
            commit_p99_s=max(lane.commit_p99_ns for lane in stats.lanes) / 1e9,
            held_records=len(spool) if spool is not None else 0,
            held_bytes=spool.bytes if spool is not None else 0,
            spilled_records_total=spool.spilled if spool is not None else 0,
            damaged_total=stats.quarantined_ranges,
            missing_records_total=self.journal.missing_records,
            history=history_status(stats.history),
        )

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the usage and limits of the journal and the spool."""
        yield from journal_levels(self.journal, self.journal.stats())
        if self.spool is not None:
            yield from self.spool.levels()

    def metrics(self) -> Iterable[MetricFamily]:
        """Yield the metric for batches that were not stored because of a disk failure."""
        yield MetricFamily(
            name="gateway_journal_not_kept_batches_total",
            help="Batches delivered live without being stored, because of a disk failure.",
            kind="counter",
            samples=(MetricSample(self.unstored_batches),),
        )

    def close(self) -> None:
        """Write all pending records to disk and close the journal. Raises `StorageError`."""
        if self.spool is not None:
            self.spool.spill()
        try:
            self.journal.close()
        finally:
            if self._lock is not None:
                self._lock.close()

    def _handle_failure(self, error: StorageError) -> None:
        if self._failure_reported:
            return
        self._failure_reported = True
        if self._is_live_only_allowed:
            _log.error(
                "disk failure: values are delivered live and are no longer stored",
                extra={"reason": str(error)},
            )
            self._live_only()
        else:
            self._fail(error)


def _settings(site: Site) -> JournalSettings:
    """Return journal settings whose segments are small enough for the smallest limit, as limits are enforced
    per segment.
    """
    default_settings = JournalSettings()
    segment_limits = [segment_bytes(site, buffer, lane) for buffer in buffers_of(site) for lane in LANES]
    journal = site.journal
    if journal.history is not None:
        segment_limits.append(journal.history.max_bytes // HISTORY_SEGMENTS_MIN)
    return JournalSettings(
        commit_interval_ms=max(1, journal.commit_ns // 1_000_000),
        group_bytes=journal.commit_bytes,
        segment_bytes=min([default_settings.segment_bytes, *segment_limits]),
        padding_bytes=PADDING_BYTES,
        cursor_save_ms=CURSOR_SAVE_MS,
        lane_bytes={lane: lane_bytes(site, lane) for lane in (*LANES, Priority.SPILLED)},
        compression=Compression(journal.compression),
    )
