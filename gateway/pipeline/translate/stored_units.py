"""Compares the unit in which state was stored with the current unit of its tag."""

from __future__ import annotations

from collections.abc import Sequence

from gateway.core.changes.past_points import Conversion
from gateway.core.values.unit_spellings import standard_spelling


def is_unit_changed(old: str, new: str) -> bool:
    """Return whether a unit was replaced. Adding, removing or respelling one changes no number's meaning."""
    return bool(old and new) and old != new and standard_spelling(old) != standard_spelling(new)


def is_any_unit_changed(old: Sequence[str], new: Sequence[str]) -> bool:
    """Return whether the unit of any input was replaced. `old` is empty if the units are unknown."""
    return old != new and any(map(is_unit_changed, old, new))


def corrected_unit(stored: str, correction: tuple[str, str] | None) -> str:
    """Return the unit that stored values really have. `correction` is a tag's wrong and right unit."""
    return correction[1] if correction is not None and stored == correction[0] else stored


def stored_conversion(old: str, new: str) -> Conversion | None:
    """Return the conversion of stored values, or None if the units alone do not determine it.

    Units with different zeros do not: 10 °C is 50 °F as a temperature, but 18 °F as a difference.
    """
    from gateway.pipeline.translate.units import linear_conversion

    conversion = linear_conversion(old, new)
    return None if conversion is None or conversion.of_number(0) else conversion


def convert_stored(value: float, old: str, new: str) -> float | None:
    """Return a value in the unit `new`, or None if the units cannot be converted."""
    conversion = stored_conversion(old, new)
    return None if conversion is None else conversion.of_number(value)
