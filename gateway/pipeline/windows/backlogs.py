"""Recognises the readings that a device or a broker has buffered, and delivers after an outage or a stall.

They become current one after the other, so a counter takes their steps in a later span than their own.
All times are monotonic.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.pipeline.windows.running import RunningTag
from gateway.pipeline.windows.saved import NEVER_NS

IN_TRANSIT_NS: Final = NS_PER_S  # a reading that is at most this old has not been buffered
_SAME_NS: Final = 1_000_000  # events that replace each other at once are a nanosecond apart
_WEIGHTED: Final = frozenset({"mean", "std", "percentile", "total", "hours", "share", "slope", "until"})


class _Backlog(msgspec.Struct):
    since_ns: int  # the time of its first reading
    checked_ns: int  # when it was last seen to catch up
    lag_ns: int  # at that time
    is_first_old: bool = True  # the first reading may be an old state, and no more may follow

    def continues(self, dated_ns: int, now_ns: int) -> bool:
        """Return whether a reading belongs to it. A lag that does not shrink is that of a slow clock."""
        lag_ns = now_ns - dated_ns
        if dated_ns >= self.checked_ns:
            if lag_ns > self.lag_ns - IN_TRANSIT_NS:
                return False
            self.checked_ns, self.lag_ns = now_ns, lag_ns
        return lag_ns > IN_TRANSIT_NS


class Backlogs:
    """The backlogs of one source, by column."""

    __slots__ = ("lags", "open", "unmarked")

    def __init__(self) -> None:
        self.open: Final[dict[int, _Backlog]] = {}
        self.lags: Final[dict[int, tuple[int, int]]] = {}  # the arrival and the lag of a recent reading
        # By column and the start of a span: the end of the last buffered row, and `_Backlog.since_ns`.
        self.unmarked: Final[dict[tuple[int, int], tuple[int, int]]] = {}

    def begin(self, column: int, dated_ns: int, now_ns: int) -> None:
        """Record the first reading after an outage or a start."""
        self.open.pop(column, None)
        self.lags[column] = now_ns, now_ns - dated_ns
        if now_ns - dated_ns > IN_TRANSIT_NS:
            self.open[column] = _Backlog(dated_ns, now_ns, now_ns - dated_ns)

    def check_lag(self, column: int, dated_ns: int, now_ns: int) -> None:
        """Begin a backlog if the lag has grown. A slow clock or a regular upload shifts all spans alike."""
        lag_ns = now_ns - dated_ns
        checked_ns, usual_ns = self.lags.get(column, (None, 0))
        if checked_ns is not None and now_ns - checked_ns < IN_TRANSIT_NS:
            return
        self.lags[column] = now_ns, lag_ns
        if lag_ns > usual_ns + IN_TRANSIT_NS and column not in self.open:
            self.open[column] = _Backlog(dated_ns, now_ns, lag_ns, is_first_old=False)

    def add(
        self, column: int, tags: Sequence[RunningTag], *, dated_ns: int, now_ns: int, row_ns: int
    ) -> None:
        """Record a reading of an `open` column, which takes effect at `row_ns`."""
        backlog = self.open[column]
        if dated_ns == backlog.since_ns and backlog.is_first_old:
            return
        if not backlog.continues(dated_ns, now_ns):
            del self.open[column]
            return
        for tag in tags:
            step_ns = (now_ns - tag.begins_ns) // len(tag.partials) if tag.partials else NEVER_NS
            if tag.function.carry is None:
                is_moved = row_ns - max(dated_ns, tag.begins_ns) > _SAME_NS
                tag.is_partial |= is_moved and tag.tag.function in _WEIGHTED
            elif dated_ns < tag.begins_ns or now_ns - dated_ns > step_ns:
                tag.is_partial = True
                self.unmarked[column, tag.begins_ns] = row_ns + 1, backlog.since_ns

    def pop_until(self, until_ns: int) -> Iterator[tuple[int, int, int, int]]:
        """Yield the items of `unmarked` up to a time, in order: the end, column, start and `since_ns`."""
        due = sorted((end_ns, *key, since_ns) for key, (end_ns, since_ns) in self.unmarked.items())
        for item in due:
            if item[0] <= until_ns:
                del self.unmarked[item[1:3]]
                yield item
