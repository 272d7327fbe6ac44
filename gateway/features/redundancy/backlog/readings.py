"""Tracks the periods in which this gateway reads each layout."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from hashlib import blake2s
from operator import attrgetter
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot
from gateway.features.redundancy.backlog.marks import TimedMark
from gateway.features.redundancy.backlog.report import Coverage

# Limit (Cluster): Periods of uninterrupted reading that a pair's gateway remembers for each device.
# Beyond: The partner repeats its records of the oldest period, if it still has them.
PERIODS_MAX: Final = 16
SCAN_WAIT_NS: Final = 1000 * NS_PER_S  # a slower scan must not make the partner hold all its other records
QUIET_NS: Final = 30 * NS_PER_S  # a subscription that is not reported lost for so long was working
_JITTER_NS: Final = NS_PER_S // 5
_UNREAD: Final = q.COMM_LOST | q.STALE | q.NOT_YET_READ
_REQUEST_NS: Final = attrgetter("request_ns")
_RESPONSE_NS: Final = attrgetter("response_ns")


def layout_key(layout: Layout) -> str:
    """Return a key that is equal on both gateways only if their layouts have the same tags."""
    names = [layout.device, layout.scan, *sorted(point.tag for point in layout.declared_points)]
    return blake2s("\0".join(names).encode(), digest_size=8).hexdigest()


def has_no_reading(quality: q.Quality | tuple[q.Quality, ...]) -> bool:
    """Return whether all values only state that the gateway could not read them."""
    return bool(quality & _UNREAD) if isinstance(quality, int) else all(v & _UNREAD for v in set(quality))


def _lacks_reading(quality: q.Quality | tuple[q.Quality, ...]) -> bool:
    return bool(quality & _UNREAD) if isinstance(quality, int) else any(v & _UNREAD for v in set(quality))


class Readings:
    """The coverage of one layout. A period ends at a mark that a successful reading has followed.

    A change that the partner saw before that mark is then in one of this gateway's records too.
    """

    def __init__(self, clock: Clock) -> None:
        self.coverage = Coverage()
        self.snapshot: Snapshot | None = None  # None for a layout that no driver reads
        self.every_ns: int | None = None  # the scan interval of a polled layout
        self.read_ns = 0  # the time of the last complete reading
        self._clock: Final = clock
        self._since_ns: int | None = None  # None during an interruption
        self._start: int | None = None  # the first mark after `_since_ns`
        self._intervals_ns = 0, 0  # between the last three scans; on a busy link they exceed `every_ns`

    @property
    def since_ns(self) -> int | None:
        """The start of the uninterrupted reading, or None during an interruption."""
        return self._since_ns

    def watch(self, snapshot: Snapshot, every_ns: int | None) -> None:
        """Follow the values of a driver."""
        self.every_ns = every_ns
        if snapshot is not self.snapshot:
            self.snapshot, self._since_ns = snapshot, None
            snapshot.watchers += (self._on_batch,)

    def has_reading_of(self, read_ns: int) -> bool:
        """Return whether any current value was read at this time."""
        times = [] if self.snapshot is None else self.snapshot.monotonic_ns
        return read_ns in times if isinstance(times, list) else read_ns == times

    def was_overdue(self, batch: Batch, at_ns: int) -> bool:
        """Return whether a successful scan should have been followed by another before a time."""
        if self.every_ns is None or _lacks_reading(batch.quality):
            return False
        return batch.monotonic_ns + self.every_ns + _JITTER_NS < at_ns

    def _on_batch(self, batch: Batch) -> None:
        if batch.cause is BatchCause.HISTORY:
            return
        if self.every_ns is None:
            if has_no_reading(batch.quality):
                self._since_ns = None
            elif not batch.is_repeated:
                self._on_read(self._clock.monotonic_ns())
        elif batch.quality and _lacks_reading(batch.quality):
            self._since_ns = None
        elif batch.columns is None and not batch.is_repeated:
            usual_ns = max(self.every_ns, min(self._intervals_ns))  # one long pause is not the link's pace
            interval_ns = 0 if self._since_ns is None else batch.monotonic_ns - self.read_ns
            self._intervals_ns = self._intervals_ns[1], interval_ns
            if interval_ns > usual_ns * 3 // 2 + _JITTER_NS:  # a scan is missing
                self._since_ns = None
            self._on_read(batch.monotonic_ns)

    def _on_read(self, read_ns: int) -> None:
        self.read_ns = max(self.read_ns, read_ns)
        if self._since_ns is None:
            self._since_ns, self._start = self._clock.monotonic_ns(), None

    def _sample(self, now_ns: int) -> None:
        snapshot = self.snapshot
        if snapshot is None:
            self._on_read(now_ns)
        elif self.every_ns is None:
            if not has_no_reading(snapshot.quality):
                self._on_read(now_ns - QUIET_NS)
        else:
            if isinstance(times := snapshot.monotonic_ns, list) and not _lacks_reading(snapshot.quality):
                self._on_read(min(times))  # it is read in parts
            if max(self.every_ns, now_ns - self.read_ns) > SCAN_WAIT_NS:
                self._since_ns = None

    def update(self, marks: Sequence[TimedMark], now_ns: int) -> Coverage:
        """Extend the coverage by the readings since the last call, and return it."""
        self._sample(now_ns)
        periods, decided = self.coverage
        if self._since_ns is None:
            decided = marks[-1].revision if marks else decided
        elif count := bisect_right(marks, self.read_ns, key=_RESPONSE_NS):
            end = marks[count - 1].revision
            if self._start is None and (first := bisect_left(marks, self._since_ns, key=_REQUEST_NS)) < count:
                self._start = marks[first].revision
            if self._start is not None and end > max(self._start, decided):
                earlier = periods[:-1] if periods and periods[-1][0] == self._start else periods
                periods = (*earlier, (self._start, end))[-PERIODS_MAX:]
            decided = max(decided, end)
        self.coverage = Coverage(periods, decided)
        return self.coverage
