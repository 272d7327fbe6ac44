"""Runs history queries on a worker thread, interleaved and with a timeout."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeVar

from gateway.aio.tasks.threads import Worker
from gateway.config.keys.journal import JournalSection
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.changes.past_points import PastNames
from gateway.core.changes.removal import name_list
from gateway.core.clock import Clock
from gateway.core.consumption import RemovedMeter
from gateway.core.errors import InvariantError, StorageError
from gateway.core.formatting import rfc3339
from gateway.core.health.components import Component, ComponentKind
from gateway.core.history import HistoryError, HistoryPage, HistoryQuery, Pages, RunningEpoch
from gateway.core.service import HEALTHY, Service, ServiceHealth
from gateway.disk.ownerless import KEEP_DAYS
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.subscriptions import LANES
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from gateway.pipeline.views.source import HistoryStatus
from gateway.pipeline.views.tag_lineage import Lineage

if TYPE_CHECKING:
    from gateway.pipeline.journal.queries.historian import Historian
    from gateway.pipeline.journal.retention import RetentionStats
    from gateway.pipeline.status.entry_book import EntryBook

T = TypeVar("T")

_log = logging.getLogger("gateway.history")

# Limit (Status API): History queries in progress.
# Beyond: The query is rejected.
CONCURRENT_QUERIES_MAX: Final = 4  # concurrent queries; more are rejected
PAGE_TIMEOUT_NS: Final = 30_000_000_000  # timeout for one page
QUERIES: Final = QueueLimit(
    noun="history",
    unit="questions",
    what="history queries in progress",
    beyond="further queries are rejected with status 503",
    lost="refused",
)
COMMIT_NS_MAX: Final = 1_000_000_000  # how long a query waits for earlier values to be committed
COMMIT_POLL_S: Final = 0.005
STEPS_PER_SLICE: Final = 4  # chunks read before switching to another query
NOTICE_NS: Final = KEEP_DAYS * 86_400_000_000_000  # how long health names the history of a renamed tag


class HistoryService(Service[JournalSection]):
    """Implements `HistorySource`. Use it on the event loop thread only."""

    def __init__(self, journal: Journal, *, clock: Clock, entries: EntryBook | None = None) -> None:
        self._journal = journal
        # Only the worker thread uses these three. The first query creates the historian, which is large.
        self._entries = entries
        self._historian: Historian | None = None
        self._names: PastNames | None = None
        self._clock = clock
        self._worker = Worker("history")
        self._running: set[_RunningQuery] = set()
        self.refused = 0
        self.removed_meters: list[RemovedMeter] = []
        self._steps = 0  # completed by the worker thread
        self._left_behind: dict[str, int] = {}  # identities that a rename has dropped, and since when

    def use_tags(self, tags: ConfiguredTags, file: RecordedTags, *, backfills_counters: bool) -> None:
        """Answer all later queries with the names and units of a new configuration.

        With `backfills_counters`, the tags are stored even if the site keeps no history.
        """
        now_ns, is_kept = self._clock.wall_ns(), self._journal.retention is not None
        moment = self._journal.epoch, self._clock.monotonic_ns()

        def update() -> tuple[Lineage, list[RemovedMeter]]:
            lineage = file.update(
                tags, now_ns, may_create=is_kept or backfills_counters, entries=self._entries, moment=moment
            )
            self._names = names = tags.names(lineage)
            if self._entries is not None:
                self._entries.use_names(names, tags.zone)
            if self._historian is not None:
                self._historian.use_names(self._names)
            return lineage, names.removed_meters()

        def done(result: tuple[Lineage, list[RemovedMeter]]) -> None:
            lineage, self.removed_meters = result
            self._left_behind = {
                name: tag.removed_ns for name, tag in lineage.removed.items() if tag.successor and is_kept
            }

        self._worker.submit(
            update,
            done=done,
            failed=lambda error: _log.error("cannot relate the history to the current tags", exc_info=error),
        )

    async def with_entries(self, work: Callable[[EntryBook], T]) -> T:
        """Read or change the entries of meters, in the thread that applies them. Raises `StorageError`."""
        if (entries := self._entries) is None:
            raise InvariantError("the history service has no entries")
        return await self._worker.run(lambda: work(entries))

    def health(self) -> ServiceHealth:
        """Return a notice if the history of a renamed tag has not followed it."""
        since_ns = self._clock.wall_ns() - NOTICE_NS
        names = [name for name, removed_ns in self._left_behind.items() if removed_ns > since_ns]
        if not names:
            return HEALTHY
        notice = (
            f"history without an owner, kept until it expires: {name_list(names)}. After a rename, add"
            " `uid: OLD-NAME` to the renamed entry"
        )
        return ServiceHealth(notices=(notice,), names_itself=True)

    def components(self) -> tuple[Component, ...]:
        """Return the service, which stalls if its thread hangs on the disk."""
        service = Component(
            kind=ComponentKind.SERVICE,
            name="history",
            pending=len(self._running),
            unit="queries",
            progress=self._steps,
        )
        return (service,)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of running queries and the worker's queue depth."""
        return (
            QUERIES.at(len(self._running), CONCURRENT_QUERIES_MAX, self.refused),
            self._worker.level(CONCURRENT_QUERIES_MAX),
        )

    def wall_ns(self) -> int:
        """Return the current wall-clock time in nanoseconds."""
        return self._clock.wall_ns()

    def query(
        self, query: HistoryQuery, *, done: Callable[[HistoryPage], None], failed: Callable[[int, str], None]
    ) -> Callable[[], None] | None:
        """Start a query and return a function that cancels it, or None if too many are running."""
        if len(self._running) >= CONCURRENT_QUERIES_MAX:
            self.refused += 1
            return None
        self._journal.flush()
        started_ns = self._clock.monotonic_ns()
        epoch = self._journal.epoch if self._journal.failure is None else 0  # 0: nothing is being recorded
        running = _RunningQuery(RunningEpoch(self._clock.wall_ns(), epoch), done, failed)
        running.deadline_ns = started_ns + PAGE_TIMEOUT_NS
        self._running.add(running)
        ends = {lane: self._journal.end(lane) for lane in LANES}

        def start_when_committed() -> None:
            """Start the query once all accepted values are committed, so that it does not return superseded
            values.
            """
            if not all(self._journal.committed(lane) >= end for lane, end in ends.items()):
                if self._clock.monotonic_ns() - started_ns < COMMIT_NS_MAX and not running.is_cancelled:
                    asyncio.get_running_loop().call_later(COMMIT_POLL_S, start_when_committed)
                    return
                # commits are lagging: rely only on what is on disk
                running.now = RunningEpoch(running.now.wall_ns, 0)
            self._start(running, query)

        start_when_committed()
        return lambda: self._cancel(running)

    async def start(self, section: JournalSection) -> None:
        """Do nothing; work starts with the first query."""

    # the section is used by the recording side
    async def reload(self, section: JournalSection) -> bool:  # noqa: ARG002
        """Accept the new configuration, which needs no action here."""
        return True

    async def stop(self) -> None:
        """Stop the service by calling `close`."""
        self.close()

    def close(self) -> None:
        """Cancel all queries and wait for the worker's current step to finish."""
        for running in self._running:
            running.is_cancelled = True
        self._worker.close()

    def _start(self, running: _RunningQuery, query: HistoryQuery) -> None:
        running.pages = self._compute_page(query, running.now)
        self._next(running)

    def _compute_page(self, query: HistoryQuery, now: RunningEpoch) -> Pages:
        if self._historian is None:
            self._historian = self._journal.historian()
            if self._names is not None:
                self._historian.use_names(self._names)
        if self._entries is not None:
            query = self._entries.applied_to(query, self._expired_ns(now.wall_ns))
        return (yield from self._historian.query(query, now))

    def _expired_ns(self, now_ns: int) -> int:
        """Return the time before which the history keeps nothing."""
        retention = self._journal.retention
        return 0 if retention is None else now_ns - retention.keep_ns

    def _next(self, running: _RunningQuery) -> None:
        self._worker.submit(
            running.work,
            done=lambda page: self._on_step_done(running, page),
            failed=lambda error: self._fail(running, error),
        )

    def _on_step_done(self, running: _RunningQuery, page: HistoryPage | None) -> None:
        self._steps += 1
        if running.is_cancelled:
            self._running.discard(running)
        elif page is not None:
            self._running.discard(running)
            running.done(page)
        elif self._clock.monotonic_ns() > running.deadline_ns:
            running.is_cancelled = True
            self._running.discard(running)
            running.failed(
                503,
                f"query timed out after {PAGE_TIMEOUT_NS / 1e9:g} s: request a shorter time range or "
                "fewer tags",
            )
        else:
            self._next(running)

    def _fail(self, running: _RunningQuery, error: BaseException) -> None:
        self._running.discard(running)
        if running.is_cancelled:
            return
        if isinstance(error, HistoryError):
            running.failed(400, str(error))
        elif isinstance(error, StorageError):
            running.failed(500, str(error))
        else:
            _log.error("history query failed", exc_info=error)
            running.failed(500, "the query failed; see the gateway's log for details")

    def _cancel(self, running: _RunningQuery) -> None:
        running.is_cancelled = True


class _RunningQuery:
    """The state of one running query."""

    def __init__(
        self,
        now: RunningEpoch,
        done: Callable[[HistoryPage], None],
        failed: Callable[[int, str], None],
    ) -> None:
        self.now = now
        self.done = done
        self.failed = failed
        self.deadline_ns = 0
        self.is_cancelled = False
        self.pages: Pages | None = None

    def work(self) -> HistoryPage | None:
        """Run a few steps on the worker thread. Return the page once it is complete, otherwise None."""
        assert self.pages is not None
        for _ in range(STEPS_PER_SLICE):
            if self.is_cancelled:
                self.pages.close()
                return None
            try:
                next(self.pages)
            except StopIteration as end:
                page: HistoryPage = end.value
                return page
        return None


def history_status(stats: RetentionStats | None) -> HistoryStatus | None:
    """Convert retention statistics for the API. Return None if history is disabled."""
    if stats is None:
        return None
    return HistoryStatus(
        size_bytes=stats.kept_bytes,
        limit_bytes=stats.limit_bytes,
        keep_s=stats.keep_ns / 1e9,
        oldest=None if stats.oldest_ns is None else rfc3339(stats.oldest_ns),
        deleted_bytes_total=stats.deleted_bytes,
        gave_way_bytes_total=stats.gave_way_bytes,
        compacted_bytes=stats.compacted_bytes,
        aggregates_bytes=stats.aggregates_bytes,
        values_from=None if stats.values_from_ns is None else rfc3339(stats.values_from_ns),
        compaction_error=stats.compaction_error,
    )
