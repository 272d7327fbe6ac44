"""Derives from a tag's unit how its values add up over time."""

from __future__ import annotations

import re
from typing import Final

from gateway.core.point import NUMBER_TYPES, Point, ValueType
from gateway.features.dashboards.model import Total

ACTIVE_POWER: Final = re.compile(r"[kMG]?W")
ACTIVE_ENERGY: Final = re.compile(r"[kMG]?Wh")
_POWER_OR_CURRENT: Final = re.compile(r"[mkMG]?(W|VA|var|VAr|VAR|A)")
_RATE: Final = re.compile(r"(.+)/(s|min|h|d)")
_PER_HOUR: Final = {"s": 3600, "min": 60, "h": 1, "d": 1 / 24}


def suitable_totals(point: Point) -> list[Total]:
    """Return the functions that a bar chart can apply to a tag, the most likely first."""
    if point.type is ValueType.BOOL:
        return ["hours", "starts"]
    if point.type not in NUMBER_TYPES or point.labels or point.states or point.flags:
        return []
    is_rate = _POWER_OR_CURRENT.fullmatch(point.unit) or _RATE.fullmatch(point.unit)
    return ["total", "delta"] if is_rate else ["delta", "total"]


def total_unit(function: str, unit: str) -> tuple[str, float]:
    """Return the unit of a total, and the factor that converts the history's result to it."""
    if function != "total":
        return {"hours": "h", "starts": ""}.get(function, unit), 1
    if rate := _RATE.fullmatch(unit):
        return rate[1], _PER_HOUR[rate[2]]
    return f"{unit}h" if _POWER_OR_CURRENT.fullmatch(unit) else f"{unit or 'value'}·h", 1
