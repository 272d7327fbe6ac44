"""Decides when to trim the segments that a backlog keeps on disk, and runs the jobs, one at a time."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from gateway.aio.environment import current_environment
from gateway.core.clock import NS_PER_S, Clock
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem
from gateway.disk.record import Damage
from gateway.disk.segment import Segment
from gateway.disk.writer import State
from gateway.pipeline.journal.held_segments import (
    GAIN_SHARE_MIN,
    MERGED_SHARE,
    HeldSegment,
    Measurements,
    compactable,
)
from gateway.pipeline.journal.jobs import Jobs
from gateway.pipeline.journal.segment_totals import DeliveredSegments
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.journal.thinning_choice import SOURCE_SEGMENTS_MAX, SOURCES_MAX, is_fully_committed
from gateway.pipeline.journal.trimming import TrimmingTask, claims_of, trim

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane

# replaces `GAIN_SHARE_MIN` once the lane is at `URGENT_SHARE` of its limit
URGENT_GAIN_SHARE_MIN: Final = 0.1
URGENT_SHARE: Final = 0.75
SPARED_SEGMENTS: Final = 2  # this much space is not worth a job, so that a short outage rewrites nothing
SURVEY_NS: Final = 10 * NS_PER_S
RETRY_NS: Final = 60 * NS_PER_S

_log = logging.getLogger("gateway.journal")

OnTrimmed = Callable[[Sequence[Segment], Segment], None]
"""Receives the old segments and their replacement."""


class LaneTrimming:
    """Keeps a backlog from holding the records of other streams on disk. Use it on the owner's thread."""

    def __init__(
        self,
        lane: Lane,
        *,
        filesystem: FileSystem,
        settings: JournalSettings,
        clock: Clock,
        jobs: Jobs,
        report: Callable[[Damage], None],
    ) -> None:
        self.is_enabled = True
        self.sources: tuple[Segment, ...] = ()  # inputs of the running job; must not be deleted
        self.stuck_bytes = 0  # space that no cursor needs, and that trimming will not free
        self.written_bytes = 0
        self._lane = lane
        self._filesystem = filesystem
        self._settings = settings
        self._clock = clock
        self._jobs = jobs
        self._report = report
        self._measurements = Measurements()
        self._held: list[HeldSegment] = []
        self._history: list[HeldSegment] = []  # worth trimming, once retention releases them
        self._unneeded: list[HeldSegment] = []  # worth trimming now
        self._compactable = DeliveredSegments(())
        self._surveyed: DeliveredSegments | None = None  # changes with the lane's segments
        self._survey_ns = self._retry_ns = 0  # monotonic
        self._unshrinkable: set[str] = set()

    def history(self) -> Sequence[HeldSegment]:
        """Return the segments behind a backlog whose history can be removed, oldest first."""
        self._survey()
        return self._history if self._clock.monotonic_ns() >= self._retry_ns else ()

    def compactable(self) -> DeliveredSegments:
        """Return the segments that are mostly history, as the same object until they change."""
        self._survey()
        return self._compactable

    def maintain(self) -> None:
        """Start a job if enough space is neither backlog nor history."""
        self._survey()
        if sum(item.gain_bytes for item in self._unneeded) > SPARED_SEGMENTS * self._settings.segment_bytes:
            self.start(self._unneeded)

    def start(self, chosen: Sequence[HeldSegment], on_trimmed: OnTrimmed | None = None) -> None:
        """Trim the first adjacent segments of `chosen`, unless a job is running or has just failed."""
        lane = self._lane
        if lane.busy or self._jobs.is_closing() or self._clock.monotonic_ns() < self._retry_ns:
            return
        self._survey()
        if not (sources := self._adjacent({item.segment.name for item in chosen})):
            return
        self.sources = sources
        task = TrimmingTask(
            sources=sources,
            claims=claims_of(lane.cursors.values(), sources[-1].last),
            lane=int(lane.priority),
            salt=current_environment().salt(),
            created_ns=self._clock.wall_ns(),
            compression=self._settings.compression,
            elapsed_ns=lane.elapsed_ns(),
        )
        self._jobs.submit(
            partial(trim, self._filesystem, task, self._report),
            done=partial(self._on_done, on_trimmed),
            failed=self._on_failure,
        )

    def _survey(self) -> None:
        lane, now_ns = self._lane, self._clock.monotonic_ns()
        delivered = lane.delivered()
        if delivered is self._surveyed and now_ns < self._survey_ns:
            return
        self._surveyed, self._survey_ns = delivered, now_ns + SURVEY_NS
        cursors = [cursor for cursor in lane.cursors.values() if cursor.waiting]
        held: list[Segment] = []
        later = lane.log.segments()[len(delivered.segments) :] if self.is_enabled else ()
        for segment, following in pairwise(later):
            # The cursors are not copied, so the next segment must have them on disk.
            if not is_fully_committed(segment) or not following.committed:
                self._survey_ns = now_ns
                break
            held.append(segment)
        self._held = self._measurements.update(held, cursors)
        self._classify(has_failed=now_ns < self._retry_ns)
        start = max((number for number, item in enumerate(self._held, 1) if item.is_trimmed), default=0)
        segments = () if start else delivered.segments[delivered.before_history :]
        segments += compactable(self._held[start:])
        if segments != self._compactable.segments:
            self._compactable = DeliveredSegments(segments)

    def _classify(self, *, has_failed: bool) -> None:
        held, keeps_history = self._held, self._lane.keeps_history
        limit = self._settings.lane_limit(self._lane.priority)
        is_urgent = sum(item.segment.size for item in held) > limit * URGENT_SHARE
        share = URGENT_GAIN_SHARE_MIN if is_urgent else GAIN_SHARE_MIN
        self._unshrinkable &= {item.segment.name for item in held}
        self._history, self._unneeded, self.stuck_bytes = [], [], 0
        for item in held:
            size, is_history = item.segment.size, keeps_history and not item.is_trimmed
            is_worthwhile = item.gain_bytes >= size * share and item.segment.name not in self._unshrinkable
            if is_worthwhile:
                (self._history if is_history else self._unneeded).append(item)
            if not is_worthwhile or (has_failed and not is_history):
                self.stuck_bytes += max(0, size - item.owed_bytes)

    def _adjacent(self, names: set[str]) -> tuple[Segment, ...]:
        """Return the sources of one job: the first named segments, after a small earlier result."""
        held, segment_bytes = self._held, self._settings.segment_bytes
        first = next((index for index, item in enumerate(held) if item.segment.name in names), len(held))
        sources: list[Segment] = []
        size = owed = 0
        for item in held[first : first + SOURCES_MAX]:
            is_enough = owed + item.owed_bytes > segment_bytes or size >= SOURCE_SEGMENTS_MAX * segment_bytes
            if item.segment.name not in names or (sources and is_enough):
                break
            sources.append(item.segment)
            size, owed = size + item.segment.size, owed + item.owed_bytes
        if (
            sources
            and first
            and (before := held[first - 1]).is_trimmed
            and before.owed_bytes <= size * MERGED_SHARE
        ):
            sources.insert(0, before.segment)
        return tuple(sources)

    def _on_done(self, on_trimmed: OnTrimmed | None, segment: Segment) -> None:
        lane, sources, self.sources = self._lane, self.sources, ()
        if lane.log.writer.failure is not None or lane.log.writer.state is State.CLOSED:
            return  # recovery picks up the new segment at the next startup
        self.written_bytes += segment.size
        if segment.size > sum(source.size for source in sources) * (1 - URGENT_GAIN_SHARE_MIN):
            self._unshrinkable.add(segment.name)
        lane.replace_segments(sources, segment)
        if on_trimmed is not None:
            on_trimmed(sources, segment)
        self.maintain()

    def _on_failure(self, error: Exception) -> None:
        """Leave the segments unchanged. The lane's limit still applies to the space that they take."""
        self.sources, self._survey_ns = (), 0
        is_full = isinstance(error, OSError) and error.errno in DISK_FULL_ERRNOS
        self._retry_ns = self._clock.monotonic_ns() + (SURVEY_NS if is_full else RETRY_NS)
        _log.warning(
            "cannot free the disk space between the records of a backlog",
            extra={"lane": self._lane.priority.name.lower(), "reason": str(error)},
        )
