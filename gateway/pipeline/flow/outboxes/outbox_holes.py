"""The ranges of the journal that an outbox has yet to send."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

from gateway.disk.record import Position
from gateway.pipeline.flow.outboxes.stored_backlog import Reader


class Hole:
    """A range (after, upto] that was not sent live and must be read from the journal."""

    __slots__ = ("after", "reader", "upto")

    def __init__(self, after: Position, upto: Position) -> None:
        self.after = after
        self.upto = upto
        self.reader: Reader | None = None


class Holes(deque[Hole]):
    """Sorted holes. Beyond `limit` they are merged, which may repeat records but loses none."""

    def __init__(self, ranges: Iterable[tuple[Position, Position]], *, limit: int) -> None:
        super().__init__()
        self.joined = 0  # holes merged because there were too many
        self._limit: Final = limit
        for after, upto in ranges:
            if len(self) < limit:
                self.append(Hole(after, upto))
            else:
                self[-1].upto = upto

    def add_newest(self, after: Position, upto: Position) -> None:
        """Add a range that follows all holes."""
        if self and (self[-1].upto >= after or len(self) >= self._limit):
            self.joined += self[-1].upto < after
            self[-1].upto = upto
        else:
            self.append(Hole(after, upto))

    def put_back(self, after: Position, upto: Position) -> list[Hole]:
        """Insert a range in order. Return the holes that it absorbs, whose readers the caller closes."""
        is_full = len(self) >= self._limit
        self.joined += is_full
        index = next((n for n, hole in enumerate(self) if hole.after >= after), len(self))
        if index and (is_full or self[index - 1].upto >= after):
            index -= 1
            self[index].upto = max(upto, self[index].upto)
        elif is_full:
            self[0].after = after
        else:
            self.insert(index, Hole(after, upto))
        absorbed = []
        while index + 1 < len(self) and self[index + 1].after <= self[index].upto:
            self[index].upto = max(self[index].upto, self[index + 1].upto)
            absorbed.append(self[index + 1])
            del self[index + 1]
        return absorbed
