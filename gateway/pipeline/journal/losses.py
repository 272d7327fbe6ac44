"""Records that leave the journal without having reached their receiver."""

from __future__ import annotations

import enum

import msgspec

from gateway.core.point import Priority
from gateway.disk.record import Position


class LossCause(enum.Enum):
    """The reason why the journal no longer has some records."""

    OVERFLOW = "overflow"  # the backlog exceeded its size limit, or its share of the journal
    EXPIRED = "expired"  # the backlog exceeded its age limit
    THINNED = "thinned"
    MISSING = "missing"  # a file was missing, truncated or damaged at startup
    UNREADABLE = "unreadable"  # the cursor passed them without an acknowledgement of their own
    DISCARDED = "discarded"  # the cursor was removed
    DISK_FULL = "disk_full"  # history was deleted early
    UNWRITTEN = "unwritten"  # the disk was full when the journal closed


class Loss(msgspec.Struct, frozen=True, kw_only=True):
    """Records that one receiver has lost."""

    cursor: str | None  # None for the history
    lane: Priority
    cause: LossCause
    records: int  # 0 if thinning removed values, but no whole record
    upto: Position  # no lost record has a higher position
    values: int = 0  # known only for thinning


class HistoryCounts(msgspec.Struct, frozen=True):
    """The records of the history in this run. Its losses are the rest of `accepted`."""

    accepted: int  # present or missing at startup, or appended since
    delivered: int  # on disk, or removed within the configured limits
    waiting: int  # not committed yet
