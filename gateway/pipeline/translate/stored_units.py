"""Compares the unit in which state was stored with the current unit of its tag."""

from __future__ import annotations

from collections.abc import Sequence

from gateway.pipeline.translate.units import QUANTITIES


def is_unit_changed(old: str, new: str) -> bool:
    """Return whether a unit was replaced. Adding or removing one does not change what numbers mean."""
    return bool(old and new) and old != new


def is_any_unit_changed(old: Sequence[str], new: Sequence[str]) -> bool:
    """Return whether the unit of any input was replaced. `old` is empty if the units are unknown."""
    return old != new and any(map(is_unit_changed, old, new))


def convert_stored(value: float, old: str, new: str) -> float | None:
    """Return a value in the unit `new`, or None if the units cannot be converted."""
    for units in QUANTITIES.values():
        if old in units and new in units:
            (factor, offset), (other, other_offset) = units[old], units[new]
            return float(value * (factor / other) + (offset - other_offset) / other)
    return None
