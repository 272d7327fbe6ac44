"""Runs backlog thinning for one lane in the background, one job at a time."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.core.clock import Clock
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem
from gateway.disk.record import Damage
from gateway.disk.segment import Segment
from gateway.disk.writer import State
from gateway.pipeline.journal import codec, thinning, thinning_choice
from gateway.pipeline.journal.backlog import compression_ratio
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.jobs import Jobs
from gateway.pipeline.journal.losses import LossCause
from gateway.pipeline.journal.settings import JournalSettings

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane

GAIN_MIN: Final = 0.1  # a segment whose backlog shrinks by less than this fraction is not thinned again

_log = logging.getLogger("gateway.journal")


class LaneThinning:
    """Schedules the thinning jobs of a lane. Use it on the owner's thread only."""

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
        """`report` is called for damage found in the segments being rewritten."""
        self.sources: tuple[Segment, ...] = ()  # inputs of the running job; must not be moved or deleted
        self._nothing_to_thin: set[str] = set()  # the cursors for which the last search found nothing
        self._is_low_on_space = False  # low disk space has already been logged
        self._lane = lane
        self._filesystem = filesystem
        self._settings = settings
        self._clock = clock
        self._jobs = jobs
        self._report = report
        self._unshrinkable: dict[str, set[str]] = {}  # by cursor, the segments that thinning did not shrink

    def is_ready(self, cursor: Cursor) -> bool:
        """Return whether a thinning job could start once a cursor's backlog is large enough."""
        return not self._lane.busy and cursor.name not in self._nothing_to_thin

    def reset_search(self) -> None:
        """Note that there may be new segments to thin."""
        self._nothing_to_thin.clear()

    def start_if_due(self, cursor: Cursor) -> None:
        """Start thinning a cursor's backlog if thinning is due and no other job is running."""
        lane = self._lane
        if not thinning_choice.is_thinning_due(cursor.lag_bytes, cursor) or lane.busy:
            return
        chosen = thinning_choice.choose_segments(
            cursor,
            lane.log.segments(),
            segment_bytes=self._settings.segment_bytes,
            useless=self._unshrinkable.get(cursor.name, ()),
        )
        if chosen is None:
            self._nothing_to_thin.add(cursor.name)
            return
        self._nothing_to_thin.discard(cursor.name)
        task = thinning_choice.build_task(
            chosen,
            cursor,
            lane.cursors.values(),
            log=lane.log,
            lane=int(lane.priority),
            settings=self._settings,
            created_ns=self._clock.wall_ns(),
            elapsed_ns=lane.elapsed_ns(),
            is_history_kept=lane.keeps_history,
        )
        if not self._has_disk_space(chosen.sources):
            return
        self.sources = chosen.sources
        self._jobs.submit(
            lambda: thinning.thin(self._filesystem, task, is_stopping=self._jobs.is_closing),
            done=partial(self._done, cursor.name),
            failed=partial(self._on_failure, cursor.name),
        )

    def _done(self, cursor_name: str, result: thinning.ThinningResult) -> None:
        """Replace the source segments with the thinned segment, which is now durable."""
        lane, sources = self._lane, result.task.sources
        self.sources = ()
        if lane.log.writer.failure is not None or lane.log.writer.state is State.CLOSED:
            return  # recovery picks up the new segment at the next startup
        thinned = [
            cursor for cursor in lane.cursors.values() if not cursor.streams.isdisjoint(result.task.steps)
        ]
        own_bytes = sum(self._recount(cursor, result) for cursor in thinned)
        for damage in result.damage:
            self._report(damage)
        self._is_low_on_space = False
        replaced = {segment.name for segment in sources}
        for names in self._unshrinkable.values():
            is_inherited = replaced <= names
            names.difference_update(replaced)
            if is_inherited:
                names.add(result.segment.name)
        if result.saved_bytes < own_bytes * GAIN_MIN:
            self._unshrinkable.setdefault(cursor_name, set()).add(result.segment.name)
        lane.replace_segments(sources, result.segment)

    def _recount(self, cursor: Cursor, result: thinning.ThinningResult) -> float:
        """Remove the thinned records from a backlog, and return the previous size of the rewritten part."""
        segment, backlog, waiting = result.segment, cursor.backlog, cursor.waiting
        lists = [result.kept[tag] for tag in map(codec.stream_tag, cursor.streams) if tag in result.kept]
        ratio = compression_ratio(segment.size, sum(kept.plain_bytes for kept in result.kept.values()))
        previous_bytes = 0.0
        for part in backlog.between(segment.after, segment.last):
            previous_bytes += part.size_bytes
            left = [kept.measure(max(part.after, cursor.low), part.upto, cursor.ranges) for kept in lists]
            records = min(part.records, sum(count for count, _ in left))
            backlog.resize(part, records=records, plain_bytes=sum(size for _, size in left), ratio=ratio)
            part.survivors = [kept.positions(part.after, part.upto) for kept in lists]
        values = sum(result.values.get(stream, 0) for stream in cursor.streams)
        cursor.thinned += values
        removed = waiting - cursor.waiting
        if result.damage and removed:  # the two causes cannot be told apart, and damage must raise an alarm
            self._lane.report_loss(cursor.name, LossCause.UNREADABLE, removed, segment.last)
        elif removed or values:
            self._lane.report_loss(cursor.name, LossCause.THINNED, removed, segment.last, values)
        return previous_bytes

    def _on_failure(self, cursor_name: str, error: Exception) -> None:
        """Handle a failed job.

        The segments are unchanged; the backlog limit still drops the oldest records.
        """
        sources, self.sources = self.sources, ()
        if isinstance(error, thinning.ThinningCancelledError):
            return
        if isinstance(error, OSError) and error.errno in DISK_FULL_ERRNOS:
            self._wait_for_disk_space()
            return
        self._unshrinkable.setdefault(cursor_name, set()).update(segment.name for segment in sources)
        _log.error("cannot thin the backlog", extra={**self._log_fields(), "reason": str(error)})

    def _log_fields(self) -> dict[str, str]:
        return {"lane": self._lane.priority.name.lower()}

    def _has_disk_space(self, sources: Sequence[Segment]) -> bool:
        """Return whether the disk has space for the thinned copy, which may be as large as the sources."""
        try:
            free_bytes = self._filesystem.free_bytes(self._lane.log.directory)
        except OSError:  # any real problem will surface when writing
            return True
        if free_bytes <= sum(segment.size for segment in sources):
            self._wait_for_disk_space()
            return False
        return True

    def _wait_for_disk_space(self) -> None:
        """Pause thinning until `reset_search`. Space may free up later, so no segment is excluded."""
        self._nothing_to_thin.update(self._lane.cursors)
        if not self._is_low_on_space:
            self._is_low_on_space = True
            _log.warning(
                "not enough disk space to write a thinned copy of the backlog", extra=self._log_fields()
            )
