"""The part of an outbox's backlog that the journal has not written yet."""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final, NamedTuple

from gateway.core.batch import Batch
from gateway.disk.record import Position


class UnwrittenRecord(NamedTuple):
    """A `StoredRecord` that is still in memory."""

    position: Position
    stream: str
    batch: Batch


class UnwrittenRecords:
    """Keeps records until they are committed, so that a full disk does not hold them back from a receiver.

    Among them are the records that mark values as stale. The journal's write buffer limits their number.
    After a disk failure, the outbox adds only the alarms that a receiver has not confirmed.
    """

    __slots__ = ("_committed", "_pruned_at", "_records")

    def __init__(self, committed: Callable[[], Position]) -> None:
        self._committed: Final = committed
        self._pruned_at: Position = (0, 0)
        self._records: dict[Position, UnwrittenRecord] = {}

    def __len__(self) -> int:
        return len(self._records)

    def add(self, position: Position, stream: str, batch: Batch) -> None:
        """Keep a record unless it is on disk, and release those that are."""
        committed = self._committed()
        if committed != self._pruned_at:
            self._pruned_at = committed
            self._records = {at: record for at, record in self._records.items() if at > committed}
        if position > committed:
            self._records[position] = UnwrittenRecord(position, stream, batch)

    def between(self, after: Position, upto: Position) -> list[UnwrittenRecord]:
        """Return the records in (after, upto], in order."""
        return [self._records[at] for at in sorted(self._records) if after < at <= upto]

    def discard(self, position: Position) -> None:
        """Release a record that has an outcome."""
        self._records.pop(position, None)

    def retain(self, positions: Container[Position]) -> None:
        """Release all other records, because the backlog has been sent."""
        self._records = {at: record for at, record in self._records.items() if at in positions}
