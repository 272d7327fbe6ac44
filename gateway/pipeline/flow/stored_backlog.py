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
        """The record's (epoch, seq)."""
        ...

    @property
    def stream(self) -> str:
        """The name of the stream that the record belongs to."""
        ...

    @property
    def batch(self) -> Batch:
        """The record's batch of values."""
        ...


class Reader(Protocol):
    """Reads committed records of one lane, in order. Called on a worker thread."""

    @property
    def position(self) -> Position:
        """The position up to which all records have been read."""
        ...

    @property
    def is_at_end(self) -> bool:
        """Whether the last `read` reached the end of the committed records."""
        ...

    def read(self, max_bytes: int) -> Sequence[StoredRecord]:
        """Return the next records. The result can be empty even before the end."""
        ...

    def close(self) -> None:
        """Close the open files."""
        ...


class StoredBacklog(msgspec.Struct):
    """The backlog from earlier runs.

    Its records must be counted, because sequence numbers restart with each run.
    """

    end: Position  # end of the journal when the outbox was created
    records: int = 0  # records up to `end` that have not been sent yet
    dropped: int = 0  # the cursor's count of dropped records when the outbox was created
    oldest_ns: int | None = None  # wall-clock time at which the oldest unsent record was received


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
            self.oldest_ns = batches[0].time_ns()
        if reader.is_at_end or reader.position >= upto:
            self._left.pop()
        return bool(self._left)
