"""The stage that orders a batch by its device's timestamps, and marks the times that cannot be trusted."""

from __future__ import annotations

from typing import Final

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.core.quality import GOOD, Quality
from gateway.pipeline.flow.reporting.batch_rows import UNCERTAIN_TIME
from gateway.pipeline.flow.stages.routes import Route
from gateway.pipeline.flow.streams.receipts import joint_receipt
from gateway.pipeline.flow.times import unsynchronised
from gateway.pipeline.flow.times.source_times import SourceTimes


class TimeChecks:
    """Applies `SourceTimes`, which may split a batch into current and older events."""

    def __init__(self, clock: Clock, *, marks_time: bool) -> None:
        """With `marks_time`, the gateway's timestamps are uncertain while its clock is not synchronised."""
        self._clock: Final = clock
        self._marks_time: Final = marks_time
        self.source_times: Final = SourceTimes(clock)
        self.ordered: Batch | None = None  # a batch that `source_times` must not check again
        self.unsynchronised_ns = -1  # the latest monotonic time at which a batch was marked

    def is_needed(self, _layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return True

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        source_times, clock, marks_time = self.source_times, self._clock, self._marks_time
        timelines = source_times.timelines

        def check(batch: Batch) -> Receipt:
            if batch.part is not None and not batch.values:  # it only ends a scan
                return later(batch)
            if (batch.source_time_ns is not None or batch.layout in timelines) and batch is not self.ordered:
                parts = source_times.process(batch)
                if parts is not None:
                    return joint_receipt([later(self._marked(part)) for part in parts])
            if batch.time_quality:
                self._marked(batch)
            elif marks_time and not clock.is_synchronised():  # as `_marked`, without four calls for each scan
                self.unsynchronised_ns = clock.monotonic_ns()
                unsynchronised.mark(batch)
            return later(batch)

        return check

    def _marked(self, batch: Batch) -> Batch:
        """Mark the doubtful times of a batch, and return it."""
        if batch.part is None or batch.values:
            if batch.time_quality:
                unsynchronised.copy_to_value_quality(batch)
            if self.clock_quality():
                self.mark_time(batch)
        return batch

    def clock_quality(self) -> Quality:
        """Return the time quality of a timestamp that the gateway takes now."""
        return UNCERTAIN_TIME if self._marks_time and not self._clock.is_synchronised() else GOOD

    def mark_time(self, batch: Batch) -> None:
        """Mark a time of the unsynchronised clock, also if it is repeated after the synchronisation."""
        if self.clock_quality():
            self.unsynchronised_ns = self._clock.monotonic_ns()
        elif batch.monotonic_ns > self.unsynchronised_ns:
            return
        unsynchronised.mark(batch)
