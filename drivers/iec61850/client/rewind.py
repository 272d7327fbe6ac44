"""Finds the position in a buffer whose reports have no entry identifiers, by the times of its entries.

The whole buffer is read again. Older entries are held until the last delivered one shows that they are
repeats: if it never comes, the relay has restarted, perhaps with an earlier clock, and they are new.
"""

from __future__ import annotations

from typing import Final

from drivers.iec61850.wire.report import Report

_HELD_MAX: Final = 50_000  # more than a relay buffers; further entries are taken as new


class Rewind:
    """The search for the last delivered entry, which is the `count`th with the TimeOfEntry `time`."""

    def __init__(self, time: bytes, count: int) -> None:
        self.is_found = False
        self.held: Final[list[Report]] = []
        self._time: Final = _sortable(time)
        self._count = count

    def takes(self, report: Report) -> bool:
        """Return whether a report is a repeat or is held. Otherwise the search has ended."""
        time = _sortable(report.time)
        if time == self._time and self._count:
            self.is_found = True
            self.held.clear()
            self._count -= not report.has_more
            return True
        if self.is_found or time > self._time or len(self.held) >= _HELD_MAX:
            return False
        self.held.append(report)
        return True


def _sortable(time: bytes) -> bytes:
    """Put the days of a TimeOfEntry before its milliseconds."""
    return time[4:] + time[:4]
