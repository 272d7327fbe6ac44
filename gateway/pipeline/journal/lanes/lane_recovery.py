"""The result of opening and recovering one journal lane."""

from __future__ import annotations

import msgspec

from gateway.core.point import Priority
from gateway.disk.record import Damage, Position
from gateway.disk.recovery import Truncation
from gateway.pipeline.journal.codec import SavedCursor
from gateway.pipeline.journal.inventory import MissingRange


class LaneRecovery(msgspec.Struct, frozen=True, kw_only=True):
    """The recovery report for one lane."""

    priority: Priority
    end: Position  # position of the last record from previous runs
    segments: int
    size_bytes: int
    cuts: list[Truncation]
    holes: list[Damage]  # gaps in a write interrupted by power failure; never confirmed as durable
    damage: list[Damage]
    cursors: tuple[SavedCursor, ...]  # the last saved cursor states
    is_cursors_lost: bool  # data exists, but no saved cursor state is readable
    missing: list[MissingRange]  # durable data lost because a file was deleted or truncated
    unknown: str | None  # why missing data cannot be detected
