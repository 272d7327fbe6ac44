"""Format a gateway's condition as short texts, for `gateway fleet status` and the console."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.formatting import duration, format_count, size
from gateway.fleet.condition import Condition

UNKNOWN: Final = "unknown"


class ConditionText(msgspec.Struct, frozen=True, kw_only=True):
    """A formatted condition, with one table cell per field."""

    state: str = UNKNOWN  # ok, degraded, down, running (health unknown), not running, unresponsive
    tags: str = UNKNOWN
    backlog: str = UNKNOWN
    free_disk: str = UNKNOWN
    drift: str = UNKNOWN


def format_condition(condition: Condition | None) -> ConditionText:
    """Return the table cells for a condition. Pass None for an agent that reports no condition."""
    if condition is None:
        return ConditionText()
    states = {"running": condition.health or "running", "stopped": "not running"}
    return ConditionText(
        state=states.get(condition.process, condition.process),
        tags=UNKNOWN if condition.tags is None else f"{condition.good_tags} of {condition.tags}",
        backlog=_backlog(condition),
        free_disk=UNKNOWN if condition.free_bytes is None else size(condition.free_bytes),
        drift=UNKNOWN if condition.drift is None else "yes" if condition.drift else "none",
    )


def _backlog(condition: Condition) -> str:
    if condition.backlog is None:
        return UNKNOWN
    if not condition.backlog:
        return "none"
    amount = (
        size(condition.backlog_bytes) if condition.backlog_bytes else format_count(condition.backlog, "item")
    )
    return amount if condition.backlog_age_s is None else f"{amount}, {duration(condition.backlog_age_s)}"
