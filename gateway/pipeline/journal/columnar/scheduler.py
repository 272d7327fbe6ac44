"""Runs the compaction jobs of a journal in the background, one at a time."""

from __future__ import annotations

import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.point import Priority
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem, RealFileSystem
from gateway.disk.record import Damage
from gateway.disk.segment import Segment, SegmentRange, file_name
from gateway.disk.writer import State
from gateway.pipeline.journal.boots import Boots
from gateway.pipeline.journal.columnar import policy
from gateway.pipeline.journal.columnar.policy import Candidate, Choice, HistoryLimits
from gateway.pipeline.journal.history import segment_metadata
from gateway.pipeline.journal.jobs import Jobs
from gateway.pipeline.journal.retention import AGGREGATES_SHARE_MAX, RetentionStats
from gateway.pipeline.journal.segment_index import Stage
from gateway.pipeline.journal.segment_totals import DeliveredSegments
from gateway.pipeline.journal.trimming import claims_of

if TYPE_CHECKING:
    from gateway.pipeline.journal.columnar.compaction import CompactionTask
    from gateway.pipeline.journal.lanes.lane import Lane

CHECK_NS: Final = 10 * NS_PER_S
RECHECK_NS: Final = 120 * NS_PER_S  # without a change of the segments, only their age and free space change
RETRY_NS: Final = 300 * NS_PER_S
ATTEMPTS_MAX: Final = 3  # then a segment stays as it is until the next start

_log = logging.getLogger("gateway.history")


class _Job:
    def __init__(self, lane: Lane, sources: tuple[Segment, ...], task: CompactionTask) -> None:
        self.lane: Final = lane
        self.sources: Final = sources
        self.task: Final = task
        self.is_cancelled = False  # read on the job's thread
        self._claimants: Final = set(lane.cursors.values())
        self._checked: DeliveredSegments | None = None  # changes with the lane's segments

    def is_current(self) -> bool:
        """Return whether all sources still exist, and no other job or new cursor needs them."""
        lane, delivered = self.lane, self.lane.delivered()
        if delivered is not self._checked:
            free = {segment.name for segment in lane.log.segments()} - {segment.name for segment in lane.busy}
            if not free.issuperset(self.task.sources):
                return False
            self._checked = delivered
        if claims_of(set(lane.cursors.values()) - self._claimants, self.sources[-1].last):
            return False
        return self.lane.log.writer.state is State.RUNNING


class Compactor:
    """Schedules compaction. Use it on the owner's thread only.

    A job first writes a temporary file, while retention remains free to delete the sources. Only the rename
    that follows pins them.
    """

    def __init__(
        self,
        lanes: Sequence[Lane],
        limits: HistoryLimits,
        *,
        filesystem: FileSystem,
        clock: Clock,
        jobs: Jobs,
        boots: Boots,
        spare_bytes: Callable[[], int | None],
        is_allowed: Callable[[], bool],
        report: Callable[[str, Damage], None],
    ) -> None:
        """`spare_bytes` returns the free disk space beyond the journal's reserve, or None if unknown."""
        self.limits = limits
        self.error = ""  # why the last job failed
        self._lanes = lanes
        self._filesystem = filesystem
        self._clock = clock
        self._jobs = jobs
        self._boots = boots
        self._spare_bytes = spare_bytes
        self._is_allowed = is_allowed
        self._report = report
        self._job: _Job | None = None
        self._sizes: Counter[Stage | None] = Counter()  # bytes of the delivered segments
        self._values_from_ns: int | None = None
        self._due_ns = 0  # monotonic time of the next check
        self._checked: list[DeliveredSegments] = []  # of each lane, at the last check
        self._recheck_ns = 0
        self._failures: Counter[tuple[Priority, str]] = Counter()  # by lane and segment name

    @property
    def is_running(self) -> bool:
        """Whether a job is in progress."""
        return self._job is not None

    def check_soon(self) -> None:
        """Look for a job at the next `maintain`."""
        self._due_ns = self._recheck_ns = 0

    def maintain(self) -> None:
        """Start a job if one is due. Call it about every second."""
        now_ns = self._clock.monotonic_ns()
        if self._job is not None:
            if not self._job.lane.pinned and not self._job.is_current():
                self._job.is_cancelled = True
        elif now_ns >= self._due_ns:
            self._due_ns = now_ns + CHECK_NS
            delivered = [lane.trimming.compactable() for lane in self._lanes]
            if delivered != self._checked or now_ns >= self._recheck_ns:
                self._checked, self._recheck_ns = delivered, now_ns + RECHECK_NS
                self._start_next()

    def add_stats(self, stats: RetentionStats) -> RetentionStats:
        """Return the statistics with the figures of compaction, as of its last check."""
        sizes = self._sizes
        return msgspec.structs.replace(
            stats,
            keep_ns=self.limits.keep_ns,
            compacted_bytes=sizes[Stage.TRANSPOSED] + sizes[Stage.MERGED],
            aggregates_bytes=sizes[Stage.AGGREGATES],
            values_from_ns=self._values_from_ns,
            compaction_error=self.error,
        )

    def _measure(self, candidates: Sequence[Candidate]) -> None:
        self._sizes.clear()
        for candidate in candidates:
            self._sizes[candidate.stage] += candidate.segment.size
        expired = (candidate.segment for candidate in candidates if candidate.stage is Stage.AGGREGATES)
        self._values_from_ns = max((segment.last_time_ns for segment in expired), default=None)

    def _start_next(self) -> None:
        lanes = {
            lane: self._candidates(lane) for lane in self._lanes if lane.log.writer.state is State.RUNNING
        }
        self._measure([candidate for candidates in lanes.values() for candidate in candidates])
        is_short = self._is_short_of_space()
        oldest = max(lanes, key=lambda lane: _oldest_values_ns(lanes[lane]), default=None)
        choices = [
            (lane, choice)
            for lane, candidates in lanes.items()
            if (
                choice := policy.choose(
                    candidates, self.limits, is_short_of_space=is_short and lane is oldest
                )
            )
        ]
        if not choices:
            self.error = ""  # the segment has been deleted, or stays as it is
        if not choices or self._jobs.is_closing() or not self._is_allowed():
            return
        lane, choice = max(choices, key=lambda item: item[1].sources[0].age_ns)
        spare_bytes = self._spare_bytes()
        if spare_bytes is None or spare_bytes > sum(source.segment.size for source in choice.sources):
            self._start(lane, choice)

    def _candidates(self, lane: Lane) -> list[Candidate]:
        candidates, now_ns = [], lane.elapsed_ns()
        for segment in lane.trimming.compactable().segments:
            metadata = segment_metadata(segment)
            if metadata is None:  # a crash left it without a footer
                candidates.append(Candidate(segment, None, 0, 0, is_excluded=True))
                continue
            columnar = metadata.columnar
            stage, count = (None, 0) if columnar is None else (columnar.stage, columnar.count)
            is_excluded = self._failures.get((lane.priority, segment.name), 0) >= ATTEMPTS_MAX
            candidates.append(Candidate(segment, stage, count, now_ns - metadata.elapsed_ns, is_excluded))
        return candidates

    def _is_short_of_space(self) -> bool:
        max_bytes = self.limits.max_bytes
        is_full = sum(lane.size_bytes() for lane in self._lanes) > max_bytes * policy.FULL_SHARE
        return is_full and self._sizes[Stage.AGGREGATES] < max_bytes * AGGREGATES_SHARE_MAX

    def _start(self, lane: Lane, choice: Choice) -> None:
        from gateway.pipeline.journal.columnar.compaction import CompactionTask  # most sites start sooner

        sources = tuple([candidate.segment for candidate in choice.sources])
        generation = max(segment.cover.generation for segment in sources) + 1
        cover = SegmentRange(sources[0].index, sources[-1].cover.upto, generation)
        task = CompactionTask(
            directory=str(lane.log.directory),
            sources=tuple([segment.name for segment in sources]),
            target=file_name(cover.index, current_environment().salt(), cover),
            stage=choice.stage,
            lane=int(lane.priority),
            created_ns=self._clock.wall_ns(),
            boots=self._boots.known,
            claims=claims_of(lane.cursors.values(), sources[-1].last),
        )
        job = self._job = _Job(lane, sources, task)
        self._jobs.submit(
            partial(self._write, job),
            done=partial(self._on_written, job),
            failed=partial(self._on_failure, job),
        )

    def _write(self, job: _Job) -> list[Damage]:
        """Write the temporary file. Runs on the job's thread."""
        from gateway.pipeline.journal.columnar.compaction import compact
        from gateway.pipeline.journal.columnar.worker import compact_in_child

        is_real = self._jobs.has_threads and isinstance(self._filesystem, RealFileSystem)
        run = compact_in_child if is_real else partial(compact, self._filesystem)
        try:
            return run(job.task, lambda: job.is_cancelled or self._jobs.is_closing())
        except Exception:
            self._remove(job.task.temporary)
            raise

    def _on_written(self, job: _Job, damage: list[Damage]) -> None:
        for found in damage:
            self._report(job.lane.priority.name, found)
        failed = partial(self._on_failure, job)
        if self._jobs.is_closing():
            self._job = None  # the next start deletes the file
        elif job.is_current() and self._is_allowed():
            job.lane.pinned = job.sources
            self._jobs.submit(
                partial(self._commit, job.task), done=partial(self._on_commit, job), failed=failed
            )
        else:
            self._jobs.submit(partial(self._remove, job.task.temporary), done=self._on_end, failed=failed)

    def _commit(self, task: CompactionTask) -> Segment:
        """Make the new file supersede its sources. Runs on the job's thread."""
        from gateway.pipeline.journal.columnar.compaction import load_segment

        path = Path(task.directory, task.target)
        try:
            segment = load_segment(self._filesystem, path, stored_as=task.temporary)
            self._filesystem.rename(task.temporary, path)
            self._filesystem.sync_directory(path.parent)
        except Exception:
            self._remove(task.temporary)
            self._remove(path)
            raise
        return segment

    def _remove(self, path: Path) -> None:
        with contextlib.suppress(OSError):  # the next start deletes a leftover, or uses it if it is complete
            self._filesystem.unlink(path)

    def _on_commit(self, job: _Job, segment: Segment) -> None:
        lane, writer = job.lane, job.lane.log.writer
        lane.pinned = ()
        if writer.failure is None and writer.state is not State.CLOSED:  # otherwise recovery replaces them
            lane.replace_segments(job.sources, segment)
        self.error = ""
        self._on_end(None)

    def _on_end(self, _result: None) -> None:
        self._job = None
        self.check_soon()

    def _on_failure(self, job: _Job, error: Exception) -> None:
        from gateway.pipeline.journal.columnar.compaction import CompactionCancelledError
        from gateway.pipeline.journal.columnar.file_reader import DamagedRecordError

        job.lane.pinned = ()
        self._job, self._recheck_ns = None, 0
        if isinstance(error, CompactionCancelledError) or not job.is_current():
            return
        priority = job.lane.priority
        if isinstance(error, DamagedRecordError):  # queries can still read the rest of that segment
            self._report(priority.name, error.damage)
            self._failures[priority, error.damage.segment] = ATTEMPTS_MAX
            return
        if not (isinstance(error, OSError) and error.errno in DISK_FULL_ERRNOS):
            self._failures.update((priority, name) for name in job.task.sources)
        self._due_ns = self._clock.monotonic_ns() + RETRY_NS
        self.error = f"{priority.name.lower()}/{job.task.sources[0]}: {error}"
        _log.error("cannot compact the history; its values are unchanged", extra={"reason": self.error})


def _oldest_values_ns(candidates: Sequence[Candidate]) -> int:
    ages = (candidate.age_ns for candidate in candidates if candidate.stage is not Stage.AGGREGATES)
    return max(ages, default=-1)
