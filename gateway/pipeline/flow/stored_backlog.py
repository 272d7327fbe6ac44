"""The size and age of the backlog that an outbox finds in the journal when it is created."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.core.batch import Batch
from gateway.disk.record import Position

_READ_BYTES: Final = 256 * 1024


class StoredRecord(Protocol):
    """One record as read from the journal."""

    @property
    def position(self) -> Position:
        """Its (epoch, seq)."""
        ...

    @property
    def stream(self) -> str:
        """The stream it was recorded for."""
        ...

    @property
    def batch(self) -> Batch:
        """The values."""
        ...


class Reader(Protocol):
    """Reads committed records of one lane, in order. Called on a worker thread."""

    @property
    def position(self) -> Position:
        """Everything up to here was read."""
        ...

    @property
    def is_at_end(self) -> bool:
        """Whether the last `read` came to the end of what is committed."""
        ...

    def read(self, max_bytes: int) -> Sequence[StoredRecord]:
        """The next records; may be empty before the end too."""
        ...

    def close(self) -> None:
        """Give files back."""
        ...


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
