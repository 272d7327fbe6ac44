"""The result of opening and recovering one journal lane."""

from __future__ import annotations

import msgspec

from gateway.core.point import Priority
from gateway.disk.record import Damage, Position
from gateway.disk.recovery import Cut
from gateway.pipeline.journal.codec import CursorNote
from gateway.pipeline.journal.inventory import Missing


class LaneRecovery(msgspec.Struct, frozen=True, kw_only=True):
    """The recovery report for one lane."""

    priority: Priority
    end: Position  # position of the last record from previous runs
    segments: int
    size_bytes: int
    cuts: list[Cut]
    holes: list[Damage]  # gaps in a write interrupted by power failure; never confirmed as durable
    damage: list[Damage]
    cursors: tuple[CursorNote, ...]  # the last saved cursor states
    is_cursors_lost: bool  # data exists, but no saved cursor state is readable
    missing: list[Missing]  # durable data lost because a file was deleted or truncated
    unknown: str | None  # why missing data cannot be detected
