"""Lets an outbox read the spilled lane, whose newest records may be only in memory."""

from __future__ import annotations

from gateway.core.point import Priority
from gateway.disk.record import Position
from gateway.pipeline.flow.outboxes.spool import Spool
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal


class SpoolCursor:
    """A cursor on the spilled lane. It also tells the spool which records no longer need to be written."""

    def __init__(self, cursor: Cursor, spool: Spool) -> None:
        self._cursor = cursor
        self._spool = spool

    def acknowledge(self, after: Position, upto: Position) -> None:
        """Acknowledge a range in both the cursor and the spool."""
        self._cursor.acknowledge(after, upto)
        self._spool.on_acknowledged(upto)

    def skip(self, after: Position, upto: Position) -> None:
        """Pass a range without readable records."""
        self._cursor.skip(after, upto)

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` is finished or was evicted."""
        return self._cursor.is_acknowledged(position)


def safe_position(journal: Journal, spool: Spool) -> Position:
    """Return the position up to which all records of spilling rules are acknowledged or on disk."""
    committed = journal.committed(Priority.SPILLED)
    return committed if committed < journal.end(Priority.SPILLED) else max(committed, spool.low())
