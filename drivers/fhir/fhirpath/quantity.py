"""Quantities, and the UCUM units that can be compared. FHIRPath N1, "Quantity"."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final, NamedTuple

from drivers.fhir.fhirpath.limits import is_too_long
from drivers.fhir.fhirpath.units import CODE_LENGTH_MAX, Unit, read_unit

UCUM: Final = "http://unitsofmeasure.org"
_CALENDAR: Final = ("year", "month", "week", "day", "hour", "minute", "second", "millisecond")
CALENDAR_UNITS: Final[Mapping[str, str]] = {name: unit for unit in _CALENDAR for name in (unit, f"{unit}s")}
"""Calendar unit names as written in expressions, mapped to their singular form."""
DURATIONS: Final[Mapping[str, str]] = dict(
    zip(("a", "mo", "wk", "d", "h", "min", "s", "ms"), _CALENDAR, strict=True)
)
"""Calendar units by UCUM code.

A FHIR Quantity with such a code is a duration (FHIR R4, "Using FHIR types").
"""
_UCUM_OF: Final = {unit: code for code, unit in DURATIONS.items()}
_VARIABLE_LENGTH_UNITS: Final = frozenset({"year", "month"})  # calendar units without a fixed length


class Quantity(NamedTuple):
    """A number with a unit: a UCUM code, a calendar unit such as `day`, or `system|code` for
    another system.
    """

    value: Decimal
    unit: str = "1"

    def __str__(self) -> str:
        return f"{self.value} {self.unit if self.unit in _UCUM_OF else repr(self.unit)}"


def from_element(element: Mapping[str, Any]) -> Quantity | None:
    """Convert a FHIR Quantity element. Return None if it has no numeric value."""
    value = element.get("value")
    if value is None or isinstance(value, bool | str | dict | list):
        return None
    system, code, unit = (element.get(name) for name in ("system", "code", "unit"))
    if system == UCUM and isinstance(code, str):
        return Quantity(Decimal(str(value)), DURATIONS.get(code, code))
    if system is None and code is None and unit is None:
        return Quantity(Decimal(str(value)))
    return Quantity(Decimal(str(value)), f"{system or ''}|{code or unit or ''}")


def compare(left: Quantity, right: Quantity, *, is_loose: bool = False) -> int | None:
    """Compare two quantities and return -1, 0 or 1, or None if their units are not comparable.

    With `is_loose`, a year counts as 365.25 days ("Equivalence").
    """
    lhs: Fraction | Decimal = left.value
    rhs: Fraction | Decimal = right.value
    if left.unit != right.unit:
        if is_too_long(lhs) or is_too_long(rhs):
            return None
        if not is_loose and (left.unit in _VARIABLE_LENGTH_UNITS) != (right.unit in _VARIABLE_LENGTH_UNITS):
            return None
        units = _unit(left.unit), _unit(right.unit)
        if units[0] is None or units[1] is None or units[0].dimensions != units[1].dimensions:
            return None
        if left.unit in _VARIABLE_LENGTH_UNITS and right.unit in _VARIABLE_LENGTH_UNITS:
            lhs, rhs = (value * (12 if unit == "year" else 1) for value, unit in (left, right))
        else:
            lhs, rhs = units[0].in_base(lhs), units[1].in_base(rhs)
    return (lhs > rhs) - (lhs < rhs)


def are_comparable(left: Quantity, right: Quantity) -> bool:
    """Return whether two quantities have the same unit, or known units of the same dimension."""
    return compare(Quantity(Decimal(1), left.unit), Quantity(Decimal(1), right.unit)) is not None


def in_coarser_unit(left: Quantity, right: Quantity) -> tuple[Quantity | None, Quantity | None]:
    """Convert two quantities to the larger of their units. A result is None if that is impossible."""
    order = compare(Quantity(Decimal(1), left.unit), Quantity(Decimal(1), right.unit), is_loose=True)
    unit = left.unit if order == 1 else right.unit
    return in_unit(left, unit), in_unit(right, unit)


def quantity_key(quantity: Quantity) -> tuple[Any, ...]:
    """Return a hashable key that is equal for equal quantities."""
    if quantity.unit in _VARIABLE_LENGTH_UNITS:
        return (quantity.value * (12 if quantity.unit == "year" else 1), "month")
    unit = None if is_too_long(quantity.value) else _unit(quantity.unit)
    return (
        (quantity.value, quantity.unit) if unit is None else (unit.in_base(quantity.value), unit.dimensions)
    )


def multiply(left: Quantity, right: Quantity) -> Quantity:
    """Return the product of two quantities."""
    return Quantity(left.value * right.value, _combine_units(left.unit, right.unit, "."))


def divide(left: Quantity, right: Quantity) -> Quantity:
    """Return the quotient of two quantities. `right` must not be zero."""
    if left.unit == right.unit:
        return Quantity(left.value / right.value)
    return Quantity(left.value / right.value, _combine_units(left.unit, right.unit, "/"))


def in_unit(quantity: Quantity, unit: str) -> Quantity | None:
    """Convert a quantity to another unit. Return None if the units are incompatible."""
    if quantity.unit == unit:
        return quantity
    old, new = _unit(quantity.unit), _unit(unit)
    if old is None or new is None or old.dimensions != new.dimensions or is_too_long(quantity.value):
        return None
    value = (old.in_base(quantity.value) - new.offset) / new.factor
    return Quantity(Decimal(value.numerator) / value.denominator, unit)


def _combine_units(left: str, right: str, operator: str) -> str:
    if right == "1":
        return left
    if left == "1" and operator == ".":
        return right
    left, right = (_UCUM_OF.get(unit, unit) for unit in (left, right))
    return f"{left}{operator}({right})" if "/" in right or "." in right else f"{left}{operator}{right}"


def _unit(code: str) -> Unit | None:
    return None if len(code) > CODE_LENGTH_MAX else read_unit(_UCUM_OF.get(code, code))
