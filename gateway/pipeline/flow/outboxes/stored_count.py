"""The number of records that an outbox has yet to read from the journal."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.disk.record import Position


class StoredCount:
    """Counts the records in an outbox's holes, and turns the journal's losses into drops.

    A record that the journal loses while the outbox has it in memory may still be delivered. It is dropped
    only if it has to return to the journal.
    """

    __slots__ = ("_counts", "_thinned", "evicted", "has_gap", "lost", "on_evicted_dropped", "records")

    def __init__(self, counts: RecordCounts, records: int) -> None:
        self.records = records
        self.lost = 0  # dropped records, except thinned ones
        self.has_gap = False  # something was dropped since the caller last cleared this
        self.evicted: Final[dict[Position, DropReason]] = {}  # records that are only in memory now
        self.on_evicted_dropped: Callable[[], None] = lambda: None
        self._counts: Final = counts
        self._thinned = 0  # how many of `records` thinning may have removed

    def put(self, position: Position) -> None:
        """Count a record that leaves memory and must be read from the journal."""
        self.records += 1
        if self.evicted and (reason := self.evicted.pop(position, None)) is not None:
            self.drop(reason, 1)
            self.on_evicted_dropped()

    def evict(self, reason: DropReason, records: int, in_memory: Collection[Position]) -> None:
        """Drop records that exceeded the buffer, except those of them that are `in_memory`."""
        spared = [position for position in in_memory if position not in self.evicted]
        self.evicted.update(dict.fromkeys(spared, reason))
        self.drop(reason, records - len(spared))

    def thin(self, records: int, *, read_max: int) -> None:
        """Drop thinned records. Up to `read_max` may have been read before; `finish` decides about these."""
        undecided = max(0, min(records, read_max - self._thinned))
        self._thinned += undecided
        self.drop(DropReason.THINNED, records - undecided)

    def finish(self, reason: DropReason, *, remaining: int = 0) -> None:
        """Drop the records that the journal turned out not to have, which are all but `remaining`."""
        thinned = max(0, min(self._thinned, self.records - remaining))
        self._thinned -= thinned
        self.drop(DropReason.THINNED, thinned)
        self.drop(reason, self.records - remaining)

    def forget_thinning(self) -> None:
        """Stop attributing missing records to earlier thinning, because all of them have an outcome."""
        self._thinned = 0

    def drop(self, reason: DropReason, records: int) -> None:
        """Drop up to `records` records."""
        records = min(records, self.records)
        if records <= 0:
            return
        self.records -= records
        if reason is not DropReason.THINNED:  # thinning keeps the last value of each tag
            self.lost += records
            self.has_gap = True
        self._counts.drop(reason, records)
