"""A cursor that keeps acknowledgements apart from the stored one, so that their records can be sent again."""

from __future__ import annotations

from typing import Final

from gateway.disk.record import Position
from gateway.pipeline.journal.acknowledged import Acknowledged
from gateway.pipeline.journal.cursor import Cursor


class DeferredCursor:
    """Stands in for a stored cursor, which moves only up to `shared`. Implements the outbox's `Cursor`."""

    def __init__(self, stored: Cursor, shared: Position, host: str) -> None:
        self._host: Final = host
        self._shared: Final = shared  # no other receiver needs the records up to here
        self.stored: Final = stored
        self._acknowledged: Final = Acknowledged(stored.low, stored.ranges)

    @property
    def low(self) -> Position:
        """The position up to which all records are finished."""
        self._acknowledged.advance_to(self.stored.low)
        return self._acknowledged.low

    def acknowledge(self, after: Position, upto: Position) -> None:
        """Remember that the record at `upto` is finished."""
        self._add(after, upto)
        if upto <= self._shared:
            self.stored.acknowledge(after, upto)

    def skip(self, after: Position, upto: Position) -> None:
        """Remember that a range has no readable record."""
        self._add(after, upto)
        if upto <= self._shared:
            self.stored.skip(after, upto)

    def _add(self, after: Position, upto: Position) -> None:
        self._acknowledged.add(after, upto)
        if (low := self.low) > self.stored.confirmed_by.get(self._host, (0, 0)):
            self.stored.confirmed_by[self._host] = low
            self.stored.request_save()

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` is finished or was evicted."""
        return position in self._acknowledged or self.stored.is_acknowledged(position)

    def commit(self, waiting: int) -> bool:
        """Move the stored cursor past the finished records, so that `waiting` records remain.

        Return False, and change nothing, while an unfinished record precedes a finished one.
        """
        low = self.low
        if self._acknowledged.ranges:
            return False
        self.stored.acknowledge_all(low, waiting)
        return True
