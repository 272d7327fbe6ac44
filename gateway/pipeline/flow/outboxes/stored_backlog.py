"""The age of the backlog that an outbox finds in the journal when it is created."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

import msgspec

from gateway.core.batch import Batch
from gateway.disk.record import Position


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
    """The backlog from earlier runs."""

    end: Position  # end of the journal when the outbox was created
    oldest_ns: int | None = None  # wall-clock time at which the oldest unsent record was received
