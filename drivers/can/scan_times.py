"""Timestamps for a scan that samples several messages. A value that has not arrived again keeps its time."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Final

TOGETHER_NS: Final = 1_000_000_000
"""New values that arrive within this time of the newest one share its timestamp, and therefore one batch."""


class Rows:
    """The rows of a scan that one message fills."""

    __slots__ = ("numbers", "reported_ns")

    def __init__(self, numbers: Sequence[int]) -> None:
        self.numbers: Final = numbers
        self.reported_ns = -1  # time of the last frame that was included in a scan


class ScanTimes:
    """When each row of one scan class was last received, in wall-clock time."""

    def __init__(self, count: int) -> None:
        self.received: Final[dict[Rows, int]] = {}  # since the last scan; the caller adds to it
        self.failed: Final[set[int]] = set()  # rows that lost their value since the last scan
        self._count: Final = count
        self._times: list[int] = []

    def merge(self) -> None:
        """Limit the size of `received` by keeping only the newest entry for each set of rows."""
        newest = {
            tuple(rows.numbers): (rows, time_ns)
            for rows, time_ns in sorted(self.received.items(), key=itemgetter(1))
        }
        self.received.clear()
        self.received.update(newest.values())

    def close_scan(self, wall_ns: int) -> tuple[int, tuple[int, ...] | None]:
        """Return `received_ns` and `read_ns` for the next batch. `wall_ns` is the current time.

        A frame that was part of an earlier scan only confirms that its values are still valid.
        """
        new = [(rows, time_ns) for rows, time_ns in self.received.items() if time_ns != rows.reported_ns]
        new.sort(key=itemgetter(1))  # messages may share rows
        if new and not self.failed:
            newest_ns = new[-1][1]
        else:
            newest_ns = wall_ns if self.failed else max(self._times, default=wall_ns)
        times = self._times = self._times or [newest_ns] * self._count
        for rows, time_ns in new:
            rows.reported_ns = time_ns
            timestamp_ns = time_ns if newest_ns - time_ns > TOGETHER_NS else newest_ns
            for row in rows.numbers:
                times[row] = timestamp_ns
        for row in self.failed:
            times[row] = wall_ns
        self.received.clear()
        self.failed.clear()
        return newest_ns, None if times.count(newest_ns) == self._count else tuple(times)
