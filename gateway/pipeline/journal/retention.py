"""Age and size limits for history that uplinks no longer need.

More history is deleted while disk space is low.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.disk.segment import Segment
from gateway.disk.writer import State, Writer
from gateway.pipeline.journal.history import is_trimmed
from gateway.pipeline.journal.losses import LossCause

if TYPE_CHECKING:
    from gateway.pipeline.journal.lanes.lane import Lane

_log = logging.getLogger("gateway.history")

AGGREGATES_SHARE_MAX: Final = 0.5  # of `max`; beyond it the oldest aggregates are deleted
OVERRUN_SHARE_MAX: Final = 0.25  # of `max`; how much the journal may grow while compaction makes space
RESERVE_SEGMENTS: Final = 2  # history is deleted to keep disk space free for this many segments

LASTING_NS: Final = 60 * NS_PER_S  # after this long, the whole reserve is restored
CHECKS_AHEAD: Final = 2  # until then, space is freed for the writes of this many checks


class ReferencedFiles(Protocol):
    """Files that records refer to. Each is deleted with the last segment that refers to it."""

    room_bytes: int  # disk space to keep free for the next file
    leaving_bytes: int  # disk space that is about to be freed

    def total_bytes(self) -> int:
        """Return the total size of the files."""
        ...

    def bytes_freed_with(self, segment: Segment) -> int:
        """Return the size of the files that would be deleted together with this segment."""
        ...


class RetentionStats(msgspec.Struct, frozen=True, kw_only=True):
    """Statistics on retained and deleted history. Counters start at startup."""

    kept_bytes: int  # size of the segments that are mostly or only history
    limit_bytes: int
    keep_ns: int
    oldest_ns: int | None  # wall-clock time of the oldest record
    deleted_segments: int
    deleted_bytes: int
    gave_way_segments: int  # segments deleted early because the disk was full
    gave_way_bytes: int
    compacted_bytes: int = 0  # the part of `kept_bytes` in columnar segments with values
    aggregates_bytes: int = 0  # the part in segments with only hourly aggregates
    values_from_ns: int | None = None  # if there are such segments: the time of the oldest value
    compaction_error: str = ""


class Retention:
    """Deletes segments that no cursor needs when they exceed the age or size limit or the disk is nearly
    full.

    Age is measured in the journal's running time, so clock steps and downtime delete nothing. `max_bytes`
    limits the whole journal, including the backlog; a growing backlog displaces history. Behind a backlog,
    segments are trimmed to their waiting records instead of being deleted.

    Use it on the owner's thread only. `free_bytes` must not block.
    """

    def __init__(
        self,
        *,
        keep_ns: int,
        max_bytes: int,
        segment_bytes: int,
        free_bytes: Callable[[], int | None],
        referenced_files: ReferencedFiles | None = None,
    ) -> None:
        self._keep_ns = keep_ns
        self._max_bytes = max_bytes
        self._reserve_bytes = RESERVE_SEGMENTS * segment_bytes
        self._free_bytes = free_bytes
        self._referenced_files = referenced_files
        self._lanes: Sequence[Lane] = ()
        self._deleted = self._deleted_bytes = 0
        self._deleted_early = self._deleted_early_bytes = 0
        self._is_low_on_space = False
        self._shortage = DiskShortage()
        self._released: Counter[Lane] = Counter()  # segments to trim, during `enforce`
        self.keeps_aggregates = False  # whether compaction makes space by reducing values to aggregates
        self._tolerated_bytes: int | None = None  # limit of the current excess over `max_bytes`
        self._suspensions = 0

    def attach(self, lanes: Sequence[Lane]) -> None:
        """Start keeping history: these lanes now delete delivered segments only on request."""
        self._lanes = lanes
        for lane in lanes:
            lane.keeps_history = True

    def detach(self) -> None:
        """Stop keeping history, and delete what was kept for it."""
        for lane in self._lanes:
            lane.keeps_history = False
            lane.delete_delivered(len(lane.delivered().segments))
        self._lanes = ()

    @property
    def keep_ns(self) -> int:
        """The age beyond which nothing is kept."""
        return self._keep_ns

    def set_limits(self, *, keep_ns: int, max_bytes: int) -> None:
        """Use these limits from the next `enforce` on."""
        self._keep_ns, self._max_bytes = keep_ns, max_bytes

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Ignore the age and size limits within the block. A shortage of disk space still deletes history."""
        self._suspensions += 1
        try:
            yield
        finally:
            self._suspensions -= 1

    def enforce(self) -> None:
        """Delete history that exceeds the limits. Call this about once a second."""
        self._released.clear()
        if not any(lane.delivered().segments or lane.trimming.history() for lane in self._lanes):
            self._is_low_on_space, self._shortage = False, DiskShortage()
            return
        if self._suspensions:
            self._free_disk_space(self._bytes_to_free())
            return
        released_bytes = sum(self._expire(lane) for lane in self._lanes)
        referenced_bytes = 0 if self._referenced_files is None else self._referenced_files.total_bytes()
        excess = sum(lane.size_bytes() for lane in self._lanes) + referenced_bytes - self._max_bytes
        excess -= released_bytes
        if excess <= 0:
            self._tolerated_bytes = None
        while excess > 0 and (oldest := self._oldest()) is not None and not self._spares_aggregates(excess):
            excess -= self._remove(*oldest)
        missing = self._bytes_to_free()
        if self._released:  # that may already free enough
            self._trim_released(is_early=False)
        else:
            self._free_disk_space(missing)

    def missing_bytes(self) -> int:
        """Return how many more bytes of free disk space are needed."""
        reserve_bytes = self._reserve_bytes + (
            0 if self._referenced_files is None else self._referenced_files.room_bytes
        )
        missing = reserve_bytes if any(lane.writer_state() is State.FULL for lane in self._lanes) else 0
        free, leaving = (
            self._free_bytes(),
            0 if self._referenced_files is None else self._referenced_files.leaving_bytes,
        )
        return missing if free is None else max(missing, reserve_bytes - free - leaving)

    def is_expired(self, segment: Segment) -> bool:
        """Return whether a sealed segment is known to be older than the age limit."""
        return (self._lanes[0].age_ns(segment) or 0) > self._keep_ns

    def stats(self) -> RetentionStats:
        """Return the retention statistics."""
        lanes = [lane.trimming.compactable() for lane in self._lanes]
        oldest = min(filter(None, (delivered.first_time_ns for delivered in lanes)), default=None)
        if self._referenced_files is None:
            kept_bytes = sum(delivered.size_bytes for delivered in lanes)
        else:  # a file moves to a newer segment when that refers to it too, so the sum cannot be cached
            kept_bytes = sum(self._size(segment) for delivered in lanes for segment in delivered.segments)
        return RetentionStats(
            kept_bytes=kept_bytes,
            limit_bytes=self._max_bytes,
            keep_ns=self._keep_ns,
            oldest_ns=oldest,
            deleted_segments=self._deleted,
            deleted_bytes=self._deleted_bytes,
            gave_way_segments=self._deleted_early,
            gave_way_bytes=self._deleted_early_bytes,
        )

    def _expire(self, lane: Lane) -> int:
        """Remove the history that is too old, and return the space that trimming has yet to free."""
        for segment in self._too_old(lane):
            self._remove(lane, segment)
        held = () if lane.delivered().segments else lane.trimming.history()
        for number, item in enumerate(held, 1):
            if item.sealed_ns is not None:
                if lane.elapsed_ns() - item.sealed_ns <= self._keep_ns:
                    break
                self._released[lane] = number
        return sum(item.gain_bytes for item in held[: self._released[lane]])

    def _too_old(self, lane: Lane) -> list[Segment]:
        """Return the expired segments.

        A segment of unknown age (damaged footer) counts as old as the next one.
        """
        delivered = lane.delivered()
        if (
            delivered.first_sealed_ns is None
            or lane.elapsed_ns() - delivered.first_sealed_ns <= self._keep_ns
        ):
            return []
        passed, count = delivered.segments, 0
        for number, segment in enumerate(passed, 1):
            age_ns = lane.age_ns(segment)
            if age_ns is None:
                continue
            if age_ns <= self._keep_ns:
                break
            count = number
        return list(passed[:count])

    def _spares_aggregates(self, excess: int) -> bool:
        """Return whether to wait for compaction, instead of deleting aggregates that are within their share.

        They are the oldest segments, and years of them may free less space than one segment of values.
        """
        delivered = [lane.trimming.compactable() for lane in self._lanes] if self.keeps_aggregates else []
        aggregates = sum(segments.aggregates_bytes for segments in delivered)
        if not 0 < aggregates < self._max_bytes * AGGREGATES_SHARE_MAX:
            return False
        if self._tolerated_bytes is None:
            self._tolerated_bytes = excess + int(self._max_bytes * OVERRUN_SHARE_MAX)
        has_values = aggregates < sum(segments.size_bytes for segments in delivered)
        if not has_values:  # the excess is a backlog, which has its own limit and is compacted after delivery
            self._tolerated_bytes = None
            return True
        if excess > self._tolerated_bytes > 0:
            self._tolerated_bytes = 0
            _log.warning("the history grows faster than it is compacted: deleting the oldest aggregates")
        return excess <= self._tolerated_bytes

    def _bytes_to_free(self) -> int:
        missing = self.missing_bytes()
        if self._referenced_files is not None:  # the next file needs its space at once
            return missing
        writers = [lane.log.writer for lane in self._lanes]
        free, now_ns = self._free_bytes() if missing > 0 else None, self._lanes[0].elapsed_ns()
        return self._shortage.bytes_to_free(writers, missing_bytes=missing, free_bytes=free, now_ns=now_ns)

    def _free_disk_space(self, missing: int) -> None:
        """Delete history early when disk space is low, so that recording can continue."""
        freed_bytes = 0
        while missing > 0 and (oldest := self._oldest()) is not None:
            size = self._remove(*oldest, is_early=True)
            missing -= size
            freed_bytes += size
        self._trim_released(is_early=True)
        for lane in self._lanes:
            if lane.writer_state() is State.FULL:
                lane.log.writer.flush()  # retry now, so that the next check sees the result
        if freed_bytes and not self._is_low_on_space:
            _log.warning(
                "low disk space: deleting history before its retention period ends",
                extra={"deleted_bytes": freed_bytes},
            )
        self._is_low_on_space = bool(freed_bytes)

    def _oldest(self) -> tuple[Lane, Segment] | None:
        """Return the deletable segment that was sealed first, with its lane.

        A segment of unknown age was sealed by an older version and counts as the oldest.
        """
        first = []
        for lane in self._lanes:
            if passed := lane.delivered().segments:
                first.append((lane, passed[0]))
            elif len(held := lane.trimming.history()) > self._released[lane]:
                first.append((lane, held[self._released[lane]].segment))
        never = 1 << 62
        return max(
            first,
            key=lambda candidate: never if (age := candidate[0].age_ns(candidate[1])) is None else age,
            default=None,
        )

    def _size(self, segment: Segment) -> int:
        return segment.size + (
            0 if self._referenced_files is None else self._referenced_files.bytes_freed_with(segment)
        )

    def _remove(self, lane: Lane, segment: Segment, *, is_early: bool = False) -> int:
        """Delete the oldest history of a lane or release it for trimming, and return its size."""
        if not lane.delivered().segments:
            self._released[lane] += 1
            return sum(item.gain_bytes for item in lane.trimming.history() if item.segment is segment)
        size = self._size(segment)
        is_before_history = is_early and any(map(is_trimmed, lane.log.segments()))
        lane.delete_delivered(1)
        self._count(lane, (segment,), size, 0 if is_before_history else segment.records, is_early=is_early)
        return size

    def _trim_released(self, *, is_early: bool) -> None:
        for lane, count in self._released.items():
            lane.trimming.start(
                lane.trimming.history()[:count], partial(self._on_trimmed, lane, is_early=is_early)
            )
        self._released.clear()

    def _on_trimmed(self, lane: Lane, old: Sequence[Segment], new: Segment, *, is_early: bool) -> None:
        """Count what the history has lost. It starts after `new`, even where a backlog keeps the records."""
        size = max(0, sum(segment.size for segment in old) - new.size)
        records, segments = 0, lane.log.segments()
        for segment in (*(item for item in segments if item.last < new.last), *old):
            records = 0 if is_trimmed(segment) else records + segment.records
        if any(is_trimmed(item) for item in segments if item.last > new.last):
            records = 0  # the history already started later
        self._count(lane, old, size, records, is_early=is_early)

    def _count(
        self, lane: Lane, segments: Sequence[Segment], size: int, records: int, *, is_early: bool
    ) -> None:
        self._deleted += len(segments)
        self._deleted_bytes += size
        if is_early:
            self._deleted_early += len(segments)
            self._deleted_early_bytes += size
        if is_early and records:
            lane.report_loss(None, LossCause.DISK_FULL, records, segments[-1].last)


class DiskShortage:
    """Follows a shortage from check to check, because another program may need the space only briefly."""

    def __init__(self) -> None:
        self._since_ns: int | None = None
        self._bytes_put = 0
        self._was_refused = False

    def bytes_to_free(
        self, writers: Sequence[Writer], *, missing_bytes: int, free_bytes: int | None, now_ns: int
    ) -> int:
        """Return how much to delete now. `missing_bytes` is what the reserve lacks. Call it every second."""
        put = sum(writer.bytes_put for writer in writers)
        recent, self._bytes_put = put - (self._bytes_put or put), put
        was_refused, self._was_refused = self._was_refused, False
        if missing_bytes <= 0:
            self._since_ns = None
            return 0
        if self._since_ns is None:
            self._since_ns = now_ns
        if any(writer.is_deleting for writer in writers):  # the free space does not show that yet
            return 0
        if now_ns - self._since_ns >= LASTING_NS:
            return missing_bytes
        waiting = put - sum(writer.bytes_durable for writer in writers)
        if free_bytes is not None and (needed := waiting + CHECKS_AHEAD * recent - free_bytes) > 0:
            return min(needed, missing_bytes)
        if any(writer.state is State.FULL for writer in writers):
            # Either a quota hides the shortage, or it is over and the writer has not retried yet.
            self._was_refused = not was_refused
            return waiting if was_refused else 0
        return 0
