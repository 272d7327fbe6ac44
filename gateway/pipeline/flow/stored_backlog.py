"""The size and age of the backlog that an outbox finds in the journal when it is created."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from gateway.pipeline.flow.outbox import Position, Reader

_READ_BYTES: Final = 256 * 1024


class StoredBacklog(msgspec.Struct):
    """Sequence numbers restart with each run, so records of earlier runs have to be counted."""

    end: Position  # of the journal at that time
    records: int = 0  # up to `end` that have not been handed out
    dropped: int = 0  # the cursor's count of dropped records at that time
    oldest_ns: int | None = None  # when the next of them was received; wall clock


class BacklogCount:
    """Counts the records in ranges of the journal, one chunk for each `step`, on a worker thread."""

    def __init__(
        self, ranges: Sequence[tuple[Position, Position]], open_reader: Callable[[Position], Reader]
    ) -> None:
        self.records = 0
        self.oldest_ns: int | None = None
        self._left: Final = [(open_reader(after), upto) for after, upto in reversed(ranges)]

    def step(self) -> bool:
        """Read one chunk, and return whether there is more. Blocks; raises `StorageError`."""
        reader, upto = self._left[-1]
        try:
            batches = [record.batch for record in reader.read(_READ_BYTES) if record.position <= upto]
        finally:
            reader.close()
        self.records += len(batches)
        if batches and self.oldest_ns is None:
            self.oldest_ns = batches[0].dated_ns or batches[0].received_ns
        if reader.is_at_end or reader.position >= upto:
            self._left.pop()
        return bool(self._left)
