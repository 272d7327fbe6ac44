"""Finds the backlog that earlier runs left in the journal."""

from __future__ import annotations

import logging
from contextlib import closing
from typing import Final

from gateway.pipeline.flow.outboxes.outbox import Background, Position
from gateway.pipeline.flow.outboxes.stored_backlog import StoredBacklog
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.reader import Record

_log = logging.getLogger("gateway.rules")

_READ_BYTES: Final = 64 * 1024


def stored_backlog(journal: Journal, cursor: Cursor, end: Position, background: Background) -> StoredBacklog:
    """Return a cursor's backlog up to `end`. The time of its oldest record is added once that is read."""
    backlog, reader = StoredBacklog(end), journal.reader(cursor, cursor.low)

    def read() -> list[Record]:
        with closing(reader):
            return reader.read(_READ_BYTES)

    def done(records: list[Record]) -> None:
        if records:
            backlog.oldest_ns = backlog.oldest_ns or records[0].batch.time_ns()
        elif not reader.is_at_end and reader.position < end:
            background.submit(read, done=done, failed=failed)

    def failed(error: BaseException) -> None:
        _log.warning("cannot read the backlog of a rule", extra={"rule": cursor.name, "reason": str(error)})

    background.submit(read, done=done, failed=failed)
    return backlog


def unacknowledged_ranges(cursor: Cursor, end: Position) -> list[tuple[Position, Position]]:
    """Return the ranges up to `end` that the cursor has not acknowledged."""
    holes: list[tuple[Position, Position]] = []
    after = cursor.low
    for start, upto in cursor.ranges:
        if start > after:
            holes.append((after, start))
        after = upto
    if after < end:
        holes.append((after, end))
    return holes
