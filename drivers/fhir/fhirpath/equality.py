"""Equality, equivalence and ordering of values. FHIRPath N1, "Equality" and "Comparison"."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from fractions import Fraction
from typing import Any, Final

from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.limits import TICKS_PER_READING, Timer, check_digits
from drivers.fhir.fhirpath.model import TypedValue, system_value
from drivers.fhir.fhirpath.quantity import Quantity, in_coarser_unit, quantity_key
from drivers.fhir.fhirpath.quantity import compare as compare_quantities
from drivers.fhir.fhirpath.temporal import Temporal

_BLANK: Final = re.compile(r"\s")
_NUMBERS: Final = (int, Decimal)
_LARGE_VALUE_WORK: Final = TICKS_PER_READING // 4


def metered(items: Iterable[Any], timer: Timer) -> Iterator[Any]:
    """Yield items for comparison. Objects count towards the time limit, because they can have any size."""
    for item in items:
        if type(item) is TypedValue and not item.type.is_primitive:
            timer.tick(_LARGE_VALUE_WORK)
        yield item


def is_number(value: Any) -> bool:
    """Return whether a value is an Integer or a Decimal."""
    return isinstance(value, _NUMBERS) and not isinstance(value, bool)


def _coerce(left: Any, right: Any) -> tuple[Any, Any]:
    """Apply implicit conversions to two operands: a number to a Quantity, and a string to a date or time."""
    if isinstance(left, Quantity) and is_number(right):
        return left, Quantity(Decimal(right))
    if isinstance(right, Quantity) and is_number(left):
        return Quantity(Decimal(left)), right
    if isinstance(left, Temporal) and isinstance(right, str):
        return left, Temporal.read(right) or right
    if isinstance(right, Temporal) and isinstance(left, str):
        return Temporal.read(left) or left, right
    return left, right


def are_equal(left: Any, right: Any) -> bool | None:
    """Evaluate `=` for two items. Return None for a missing value, or if precision or units leave it open."""
    left, right = system_value(left), system_value(right)
    if type(left) is type(right) is str:
        return bool(left == right)
    if left is None or right is None:
        return None
    left, right = _coerce(left, right)
    if isinstance(left, Temporal) and isinstance(right, Temporal):
        if (left.kind == "Time") != (right.kind == "Time"):
            return False
        order = left.compare(right)
    elif isinstance(left, Quantity) and isinstance(right, Quantity):
        order = compare_quantities(left, right)
    elif (type(left) is TypedValue) != (type(right) is TypedValue):
        return False
    else:
        return bool(equality_key(left) == equality_key(right))
    return None if order is None else order == 0


def are_collections_equal(left: Sequence[Any], right: Sequence[Any], timer: Timer) -> bool | None:
    """Evaluate `=` for two collections. Return None if either is empty."""
    if not left or not right:
        return None
    if len(left) != len(right):
        return False
    result: bool | None = True
    for left_item, right_item in zip(left, right, strict=True):
        if type(left_item) is type(right_item) is TypedValue:
            timer.tick(_LARGE_VALUE_WORK)
        is_equal = are_equal(left_item, right_item)
        if is_equal is False:
            return False
        result = result and is_equal
    return result


def compare(left: Any, right: Any) -> int | None:
    """Compare two items and return -1, 0 or 1, or None if their precision or units make the order
    indeterminate.

    Raises `EvaluationError` for types that cannot be compared.
    """
    left, right = _coerce(system_value(left), system_value(right))
    if left is None or right is None:
        return None
    if isinstance(left, Temporal) and isinstance(right, Temporal):
        if (left.kind == "Time") == (right.kind == "Time"):
            return left.compare(right)
    elif isinstance(left, Quantity) and isinstance(right, Quantity):
        return compare_quantities(left, right)
    elif (isinstance(left, str) and isinstance(right, str)) or (is_number(left) and is_number(right)):
        return int(left > right) - int(left < right)
    raise EvaluationError("the types of these values cannot be compared")


def equality_key(item: Any) -> Any:
    """Return a hashable key that is equal for two items exactly if the items are equal."""
    value = system_value(item)
    kind = type(value)
    if kind is str:
        return value
    if kind is TypedValue:
        return _json_key(value.value)
    if kind is Quantity:
        return ("quantity", quantity_key(value))
    if kind is Temporal:
        return ("time", value.kind == "Time", value.key)
    return _json_key(value)


def _json_key(value: Any) -> Any:
    if isinstance(value, dict):
        return frozenset((name, _json_key(child)) for name, child in value.items())
    if isinstance(value, list):
        return tuple(_json_key(item) for item in value)
    return ("boolean", value) if isinstance(value, bool) else value


def distinct(items: Sequence[Any], timer: Timer) -> list[Any]:
    """Return the items without duplicates, keeping the first occurrence of each."""
    if len(items) < 2:
        return list(items)
    by_key: dict[Any, Any] = {}
    for item in metered(items, timer):
        by_key.setdefault(equality_key(item), item)
    return list(by_key.values())


def are_equivalent(left: Any, right: Any) -> bool:
    """Evaluate `~` (equivalence) for two items."""
    left, right = _coerce(system_value(left), system_value(right))
    if isinstance(left, Temporal) and isinstance(right, Temporal):
        return (left.kind == "Time") == (right.kind == "Time") and left.compare(right) == 0
    if isinstance(left, Quantity) and isinstance(right, Quantity):
        first, second = in_coarser_unit(left, right)
        return first is not None and second is not None and are_equivalent(first.value, second.value)
    if is_number(left) and is_number(right):
        check_digits(left, right)
        digits = min(_decimals(left), _decimals(right))
        return bool(round(Fraction(left), digits) == round(Fraction(right), digits))
    return bool(_equivalence_key(left) == _equivalence_key(right))


def are_collections_equivalent(left: Sequence[Any], right: Sequence[Any], timer: Timer) -> bool:
    """Evaluate `~` for two collections: they must have equivalent items, in any order."""
    if len(left) != len(right):
        return False
    rest = list(right)
    for left_item in left:
        for index, right_item in enumerate(rest):
            timer.tick(_LARGE_VALUE_WORK)  # strings are normalised, so they can be expensive too
            if are_equivalent(left_item, right_item):
                del rest[index]
                break
        else:
            return False
    return True


def _decimals(value: Any) -> int:
    exponent = Decimal(value).normalize().as_tuple().exponent
    return max(0, -exponent) if isinstance(exponent, int) else 0


def _equivalence_key(value: Any) -> Any:
    """Return a key for equivalence, which ignores case and kinds of whitespace in strings, and order in
    lists.
    """
    if isinstance(value, TypedValue):
        value = value.value
    if isinstance(value, str):
        return _BLANK.sub(" ", value.lower())
    if isinstance(value, dict):
        return frozenset((name, _equivalence_key(child)) for name, child in value.items() if name != "id")
    if isinstance(value, list):
        return frozenset(Counter(_equivalence_key(item) for item in value).items())
    return ("boolean", value) if isinstance(value, bool) else value
