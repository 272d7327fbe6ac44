"""Publishes the changes of quality that time causes: stale values, and values that a pause has frozen."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import msgspec

from gateway.core.batch import Batch, BatchKind, ScanPart
from gateway.core.clock import Clock
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.event_deadbands import EventDeadbands
from gateway.pipeline.flow.stages.derived_tags import DerivedTags
from gateway.pipeline.flow.streams.stream_reports import StreamReports
from gateway.pipeline.flow.times.source_times import SourceTimes
from gateway.pipeline.flow.values.frozen_values import FrozenValues, QualityChange

if TYPE_CHECKING:
    from gateway.pipeline.flow.hub import Hub


class Ageing:
    """Applies the results of `Staleness` and `FrozenValues` to the image, streams and calculated tags."""

    def __init__(
        self,
        hub: Hub,
        *,
        clock: Clock,
        reports: StreamReports,
        deadbands: EventDeadbands,
        frozen: FrozenValues,
        source_times: SourceTimes,
        derived: DerivedTags,
    ) -> None:
        self._hub = hub
        self._clock = clock
        self._reports = reports
        self._deadbands = deadbands
        self._frozen = frozen
        self._source_times = source_times
        self._derived = derived

    def each_second(self) -> None:
        """Publish values that have become stale, and those that need a record with the gateway's time."""
        wall_ns, now_ns, is_blocked = (
            self._clock.wall_ns(),
            self._clock.monotonic_ns(),
            self._hub.is_blocked(),
        )
        for batch in self._hub.staleness.due(self._hub.image, now_ns):
            if batch.layout in self._source_times.timelines:
                self._source_times.process(batch)
            self._hub.mark_time(batch)
            # calculated tags and windows track the age of their inputs themselves
            self._hub.image.update(batch)
            if batch.columns is not None and batch.layout in self._hub.read_in_parts:
                self._report_stale_part(batch, wall_ns, now_ns)
            elif is_blocked:  # no timer checks a calculated tag
                self._report_quality(msgspec.structs.replace(batch, kind=BatchKind.EVENT), wall_ns, now_ns)
            else:
                self._reports.report(batch)
        if is_blocked:
            self._change_qualities(self._frozen.mark(self._unpolled(), wall_ns, now_ns), wall_ns, now_ns)
            for change in self._frozen.unreported(self._current(), self._reports.deferred_columns, now_ns):
                batch = change.for_receivers(wall_ns, now_ns)
                self._hub.mark_time(batch)
                self._reports.report(batch)
            return
        restored = self._frozen.restore(self._unpolled(), now_ns, self._hub.offline_reason)
        self._change_qualities(restored, wall_ns, now_ns)
        for batch in list(self._source_times.due()):
            self._hub.mark_time(batch)
            self._hub.dispatch(batch)

    def _report_stale_part(self, batch: Batch, wall_ns: int, now_ns: int) -> None:
        """Report some stale values of a layout. Calculated tags and windows know only the layout's age."""
        batch.part = ScanPart.NAMED
        self._report_quality(batch, wall_ns, now_ns)
        now = msgspec.structs.replace(batch, received_ns=wall_ns, monotonic_ns=now_ns, is_repeated=True)
        self._derived.requalify_windows(now)

    def mark_held(self, batch: Batch) -> None:
        """Apply `FrozenValues.mark_held` to a batch of current values that have no age limit."""
        layout = batch.layout
        if not (layout.is_of_spans or layout in self._hub.supplied or self._hub.staleness.covers(layout)):
            for part in self._frozen.mark_held(
                self._hub.image.snapshot(layout), batch, self._clock.monotonic_ns()
            ):
                self._hub.image.update(part)
            if self._frozen.held:
                self._hub.arm()

    def announce_held(self, now_ns: int) -> None:
        """Report the marks of `mark_held`, also if reading has paused again."""
        wall_ns = self._clock.wall_ns()
        self._change_qualities(self._frozen.announce_held(self._unpolled(), wall_ns), wall_ns, now_ns)

    def _unpolled(self) -> Iterator[Snapshot]:
        """Return the current values without an age limit."""
        return (snapshot for snapshot in self._current() if not self._hub.staleness.covers(snapshot.layout))

    def _current(self) -> Iterator[Snapshot]:
        """Yield the values that describe the present. Records and finished spans are facts of the past."""
        for snapshot in self._hub.image.snapshots():
            layout = snapshot.layout
            if not (layout.is_of_spans or layout in self._hub.supplied):
                yield snapshot

    def _change_qualities(self, changes: Iterable[QualityChange], wall_ns: int, now_ns: int) -> None:
        for change in changes:
            for part in change.for_image():
                self._hub.image.update(part)
            batch = change.for_receivers(wall_ns, now_ns)
            self._hub.mark_time(batch)
            self._report_quality(batch, wall_ns, now_ns)
            self._derived.requalify_windows(batch)

    def _report_quality(self, batch: Batch, wall_ns: int, now_ns: int) -> None:
        """Report values whose quality has changed without a reading, and the tags calculated from them."""
        self._deadbands.record_repeat(batch.layout, batch.columns)
        self._reports.report(batch)
        self._derived.requalify(batch, wall_ns, now_ns)
