"""Recognises the readings that a device or a broker has buffered, and delivers after an outage or a silence.

They become current one after the other, so a counter takes their steps in a later span than their own.
All times are monotonic.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.pipeline.windows.running import RunningTag

IN_TRANSIT_NS: Final = NS_PER_S  # a reading that is at most this old has not been buffered


class _Backlog(msgspec.Struct):
    since_ns: int  # the time of its first reading
    checked_ns: int  # when it was last seen to catch up
    lag_ns: int  # at that time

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

    __slots__ = ("arrived_ns", "open", "unmarked")

    def __init__(self) -> None:
        self.open: Final[dict[int, _Backlog]] = {}
        self.arrived_ns: Final[dict[int, int]] = {}  # of each column's last reading that was a span old
        # By column and the start of a span: the end of the last buffered row, and `_Backlog.since_ns`.
        self.unmarked: Final[dict[tuple[int, int], tuple[int, int]]] = {}

    def begin(self, column: int, dated_ns: int, now_ns: int) -> None:
        """Record the first reading after an outage or a start."""
        self.open.pop(column, None)
        if now_ns - dated_ns > IN_TRANSIT_NS:
            self.open[column] = _Backlog(dated_ns, now_ns, now_ns - dated_ns)

    def add_old(self, column: int, *, dated_ns: int, now_ns: int, latest_ns: int, span_ns: int) -> None:
        """Record a reading that is over a span old. After as long a silence, it begins a backlog."""
        if now_ns - max(latest_ns, self.arrived_ns.get(column, latest_ns)) > span_ns:
            self.begin(column, dated_ns, now_ns)
        self.arrived_ns[column] = now_ns

    def add(
        self, column: int, tags: Sequence[RunningTag], *, dated_ns: int, now_ns: int, row_ns: int
    ) -> None:
        """Record a reading of an `open` column, which takes effect at `row_ns`."""
        backlog = self.open[column]
        if dated_ns == backlog.since_ns:  # the first one may be an old state, and no more may follow
            return
        if not backlog.continues(dated_ns, now_ns):
            del self.open[column]
            return
        for tag in tags:
            if tag.function.carry is not None and (dated_ns < tag.begins_ns or tag.sliding is not None):
                tag.is_partial = True
                self.unmarked[column, tag.begins_ns] = row_ns + 1, backlog.since_ns

    def pop_until(self, until_ns: int) -> Iterator[tuple[int, int, int, int]]:
        """Yield the items of `unmarked` up to a time, in order: the end, column, start and `since_ns`."""
        due = sorted((end_ns, *key, since_ns) for key, (end_ns, since_ns) in self.unmarked.items())
        for item in due:
            if item[0] <= until_ns:
                del self.unmarked[item[1:3]]
                yield item
