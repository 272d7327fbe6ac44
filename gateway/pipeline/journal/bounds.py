"""Applies the size and age limits to the backlogs of a lane."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection
from operator import itemgetter
from typing import Final

from gateway.disk.record import Position
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.losses import LossCause
from gateway.pipeline.journal.thinning_choice import THIN_START_FRACTION

AGE_STEPS: Final = 256  # a backlog expires in about this many slices
ARRIVALS_MAX: Final = 256


class Arrivals:
    """When the lane reached some positions. More exact than slices, which cover a minute or more."""

    def __init__(self) -> None:
        self._samples: list[tuple[Position, int]] = []  # the end of the lane, and the running time

    def add(self, end: Position, elapsed_ns: int, *, low: Position) -> None:
        """Record the end of the lane, and discard the samples up to `low`, which every cursor has passed."""
        samples = self._samples
        if not samples or samples[-1][0] < end:
            samples.append((end, elapsed_ns))
        del samples[: bisect_right(samples, low, key=itemgetter(0))]
        if len(samples) > ARRIVALS_MAX:  # thin out the older half, except for the oldest sample
            del samples[1 : ARRIVALS_MAX // 2 : 2]

    def after(self, position: Position) -> int | None:
        """Return a running time at which the record after `position` had arrived, if one is known."""
        index = bisect_right(self._samples, position, key=itemgetter(0))
        return self._samples[index][1] if index < len(self._samples) else None


def oldest_age_ns(cursor: Cursor, arrivals: Arrivals, elapsed_ns: int) -> int:
    """Return the age of the cursor's oldest waiting record in running time, never overestimated."""
    if not cursor.waiting:
        return 0
    first = cursor.backlog.slices[0]
    times_ns = (elapsed_ns, first.closed_ns, arrivals.after(max(cursor.low, first.after)))
    return elapsed_ns - min(time_ns for time_ns in times_ns if time_ns is not None)


def close_slices(cursors: Collection[Cursor], elapsed_ns: int, *, bytes_min: int) -> None:
    """Close each newest slice that has `bytes_min`, or is old enough to expire separately."""
    for cursor in cursors:
        if cursor.backlog.slices and (last := cursor.backlog.slices[-1]).closed_ns is None:
            is_old = elapsed_ns - last.opened_ns >= cursor.keep_ns // AGE_STEPS
            if is_old or last.size_bytes >= bytes_min:
                last.closed_ns = elapsed_ns


def share_lane(cursors: Collection[Cursor], lane_bytes: int) -> None:
    """Set each `limit_bytes` so that the backlogs fit into the lane together. The largest give way first."""
    sizes = sorted([cursor.lag_bytes - _shared_bytes(cursor) for cursor in cursors if cursor.waiting])
    left = max(0, lane_bytes)
    spare = left - sum(sizes)
    level = left
    for index, size in enumerate(sizes):
        level = left // (len(sizes) - index)
        if size > level:
            break
        left -= size
    for cursor in cursors:
        cursor.limit_bytes = min(
            cursor.max_bytes, max(level + _shared_bytes(cursor), cursor.lag_bytes + spare)
        )


def _shared_bytes(cursor: Cursor) -> int:
    """Return the size of the records that a cursor has in common with its leader. They are stored once."""
    return 0 if cursor.leader is None else min(cursor.lag_bytes, cursor.leader.lag_bytes)


def is_over_limit(cursor: Cursor, age_ns: int, *, was_over: bool) -> bool:
    """Return whether the backlog exceeds its size or age limit.

    Once over, the size must fall 10% below the limit, so that polling does not stop and start with every
    batch.
    """
    cursor.check_bytes = cursor.limit_bytes
    bytes_max = cursor.limit_bytes * 9 // 10 if was_over else cursor.limit_bytes
    return cursor.lag_bytes > bytes_max or age_ns > cursor.keep_ns


def drop_excess(cursor: Cursor, elapsed_ns: int, *, is_thinning_ready: bool) -> None:
    """Drop the slices that are entirely beyond the size or age limit, and set the size of the next check."""
    backlog = cursor.backlog
    while backlog.slices and (first := backlog.slices[0]).closed_ns is not None:
        if first.closed_ns <= elapsed_ns - cursor.keep_ns:
            cursor.drop(first.upto, LossCause.EXPIRED)
        elif backlog.size_bytes - first.size_bytes >= cursor.limit_bytes:
            cursor.drop(first.upto, LossCause.OVERFLOW)
        else:
            break
    if cursor.full is OverflowPolicy.THIN and is_thinning_ready:
        cursor.check_bytes = cursor.limit_bytes * THIN_START_FRACTION
    else:
        cursor.check_bytes = cursor.limit_bytes + (backlog.slices[0].size_bytes if backlog.slices else 0)
