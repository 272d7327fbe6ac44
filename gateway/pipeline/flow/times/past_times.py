"""Checks the device times of past values: those from a device's history, or queued during an outage."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core import quality as q
from gateway.core.batch import Batch, columns_of
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import (
    UNCERTAIN_TIME,
    expand_column,
    item_at,
    mark_device_times_uncertain,
    pack_column,
)
from gateway.pipeline.flow.times.device_clock import OFFSET_MAX_NS

TOLERANCE_NS: Final = 5 * NS_PER_S  # for the offset of past values among live ones with the gateway's time


def mark_impossible_times(batch: Batch, is_wrong: Callable[[int, int], bool]) -> None:
    """Mark the rows as uncertain that are dated far in the future, or where `is_wrong(column, time_ns)`."""
    count, limit_ns = len(batch.values), batch.received_ns + OFFSET_MAX_NS
    times, doubts = expand_column(batch.source_time_ns, count), expand_column(batch.time_quality, count)
    batch.time_quality = pack_column(
        [
            q.worst(time_quality, UNCERTAIN_TIME)
            if at is not None and (at > limit_ns or is_wrong(column, at))
            else time_quality
            for column, at, time_quality in zip(columns_of(batch), times, doubts, strict=True)
        ]
    )


class PastTimes:
    """Checks the times of one device's past values under `timestamps: gateway`.

    The times are not corrected: after a restart, a driver resumes the device's history at the stored times.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._base_ns: int | None = None  # device time minus monotonic time: the wall clock may be set
        self._lost_ns: Final[dict[str, int]] = {}  # by tag: when its last outage was detected

    def report(self, device_ns: int) -> None:
        """Record what the device's clock reads now."""
        self._base_ns = device_ns - self._clock.monotonic_ns()

    def check(self, batch: Batch, snapshot: Snapshot) -> None:
        """Mark the times of a batch that do not agree with the gateway's clock as uncertain."""
        clock, points = self._clock, batch.layout.points
        offset_ns = 0 if self._base_ns is None else self._base_ns + clock.monotonic_ns() - clock.wall_ns()
        if abs(offset_ns) > TOLERANCE_NS:
            mark_device_times_uncertain(batch)
        if batch.is_late:
            for column in set(columns_of(batch)):
                if item_at(snapshot.quality, column) & q.COMM_LOST:
                    self._lost_ns[points[column].tag] = item_at(snapshot.received_ns, column)
        lost = self._lost_ns if batch.is_late else {}  # a queued value is not much older than the outage
        mark_impossible_times(batch, lambda column, at: at < lost.get(points[column].tag, 0) - OFFSET_MAX_NS)
