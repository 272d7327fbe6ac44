"""Records current values again, so that the history still has them after their first record has expired.

After a step of the clock, such a record shows which time an unchanged value has skipped or repeated.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.point import Layout
from gateway.core.quality import Quality, is_bad
from gateway.core.snapshot import Snapshot, reading_of
from gateway.pipeline.flow.times.unsynchronised import restore_device_marks
from gateway.pipeline.flow.values.frozen_values import QualityChange

if TYPE_CHECKING:
    from gateway.pipeline.journal.journal import Journal
    from gateway.pipeline.journal.retention import Retention

CHECK_NS: Final = 15 * NS_PER_S
STEP_NS: Final = NS_PER_S  # as in the history's aggregates
REPEATS: Final = 16  # within the time that the history covers; one of its files covers about as much


class QuietValues:
    """Decides when the current values are due for another record."""

    def __init__(
        self,
        journal: Journal,
        clock: Clock,
        *,
        repeat: Callable[[int], None],
        repeat_scans: Callable[[Collection[Layout] | None, int], list[Layout]],
        is_blocked: Callable[[], bool],
    ) -> None:
        """`repeat` and `repeat_scans` are `repeat_in_history` and `repeat_scans` of `StreamReports`."""
        self._repeat: Final = repeat
        self._repeat_scans: Final = repeat_scans
        self._is_blocked: Final = is_blocked
        self._journal: Final = journal
        self._clock: Final = clock
        self._checked_ns = self._repeated_ns = self._stepped_ns = clock.monotonic_ns()
        self._offset_ns = clock.wall_ns() - clock.monotonic_ns()
        self._unread: list[Layout] | None = []  # since the last step; None stands for all

    def each_second(self) -> None:
        """Record the current values if they are due."""
        now_ns, retention = self._clock.monotonic_ns(), self._journal.retention
        before_ns, self._offset_ns = self._offset_ns, self._clock.wall_ns() - now_ns
        if abs(self._offset_ns - before_ns) > STEP_NS:
            self._stepped_ns, self._unread = now_ns, None
        if self._unread != [] and not self._is_blocked():
            self._unread = self._repeat_scans(self._unread, self._stepped_ns)
        if retention is None or now_ns - self._checked_ns < CHECK_NS or self._is_blocked():
            return
        self._checked_ns = now_ns
        if (now_ns - self._repeated_ns) * REPEATS >= self._covered_ns(retention):
            self._repeat(self._repeated_ns)
            self._repeated_ns = now_ns

    def _covered_ns(self, retention: Retention) -> int:
        """Return how long a record lasts: until its age limit, or until `max` is reached at this rate."""
        stats = retention.stats()
        age_ns = 0 if stats.oldest_ns is None else self._clock.wall_ns() - stats.oldest_ns
        if age_ns <= 0 or not stats.kept_bytes or retention.keeps_aggregates:
            return stats.keep_ns
        return min(stats.keep_ns, age_ns * stats.limit_bytes // stats.kept_bytes)


class Repetitions:
    """Builds the records that repeat current values.

    A pause in reading changes qualities at its own times, while the image keeps the times of the readings.
    A repetition has the later time, because with the earlier one it would overrule the rows of the pause.
    """

    def __init__(self) -> None:
        self._changed: dict[str, tuple[int, int]] = {}  # wall-clock and monotonic time, by tag name

    def record_quality_change(self, batch: Batch) -> None:
        """Remember the time of a result of `QualityChange.for_receivers`."""
        points, times = batch.layout.points, (batch.received_ns, batch.monotonic_ns)
        self._changed.update((points[column].name, times) for column in batch.columns or ())

    def follow_step(self, snapshot: Snapshot, times: tuple[int, int], *, corrected_ns: int) -> set[int]:
        """Date the values without a device time at a step of the clock, and return their columns.

        The history corrects the times of values up to the monotonic `corrected_ns` itself.
        """
        view, columns = snapshot.view(), set[int]()
        for column in range(len(snapshot.layout)):
            reading = reading_of(view, column)
            if reading.source_time_ns is None and reading.monotonic_ns > corrected_ns:
                self._changed[reading.point.name] = times
                columns.add(column)
        return columns

    def batches(
        self, snapshot: Snapshot, columns: set[int], *, received_before_ns: int | None
    ) -> Iterator[Batch]:
        """Yield the values of some columns with the times of their last readings or changes of quality.

        `received_before_ns`, a monotonic time, omits later values, because they have a recent record.
        """
        view = snapshot.view()
        as_read: list[int] = []
        changed: dict[tuple[int, int], dict[int, Quality]] = {}
        for column in sorted(columns):
            reading = reading_of(view, column)
            is_recent = received_before_ns is not None and reading.monotonic_ns >= received_before_ns
            if is_recent or is_bad(reading.quality):
                continue
            times = self._changed.get(reading.point.name)
            if times is not None and times[1] > reading.monotonic_ns:
                changed.setdefault(times, {})[column] = reading.quality
            else:
                self._changed.pop(reading.point.name, None)
                as_read.append(column)
        for batch in snapshot.current_batches(as_read):
            restore_device_marks(batch)
            batch.is_repeated = True
            yield batch
        for times, qualities in changed.items():
            yield QualityChange(snapshot, qualities).for_receivers(*times)
