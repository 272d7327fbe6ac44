"""Functions for the current time, date and time components, and precision boundaries.

FHIRPath N1, "Utility", and release 3.
"""

from __future__ import annotations

import calendar
from collections.abc import Callable, Mapping
from decimal import ROUND_CEILING, ROUND_FLOOR, Decimal
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import EvaluationError, UndecidableError
from drivers.fhir.fhirpath.functions.strings import scalar_function
from drivers.fhir.fhirpath.quantity import Quantity
from drivers.fhir.fhirpath.temporal import ZONE_MINUTES_MAX, Temporal

_LAST: Final = (9999, 12, 31, 23, 59, Decimal("59.999"))
_FIRST: Final = (1, 1, 1, 0, 0, Decimal("0.000"))
_DECIMALS: Final = 8  # default number of decimal places
_DIGITS_MAX: Final = 15
_FIELDS: Final = {4: 1, 6: 2, 8: 3, 10: 4, 12: 5}  # number of fields in a date and time with this many digits


def _current_time_function(part: Callable[[Temporal], Temporal]) -> Function:
    """Build a function of the current time. The time comes from the context; no clock is read here."""

    def build(_call: Invocation) -> Compiled:
        def present(_this: Items, context: Context) -> Items:
            now = context.current_time()
            if now is None:
                raise UndecidableError("the current time is not available")
            return (part(now),)

        return Compiled(present, frozenset())

    return Function(build)


def _field(kinds: str, number: int) -> Function:
    def of_time(value: Temporal) -> Any:
        if value.kind not in kinds.split() or len(value.fields) <= number:
            return None
        return int(value.fields[number])

    return scalar_function(of_time, wants=Temporal)


def _decimal(value: Any) -> Decimal:
    """Return a number, or the value of a quantity, as a Decimal."""
    if isinstance(value, Quantity):
        return value.value
    if not isinstance(value, int | float | Decimal):
        raise EvaluationError("wrong input type: expected a number, a quantity, a date or a time")
    return Decimal(value)


def _boundary(*, is_high: bool) -> Function:
    def boundary(value: Any, digits: int | None = None) -> Any:
        if isinstance(value, Temporal):
            return _time_boundary(value, _FIELDS.get(digits or 0, 6), is_high=is_high)
        number = _decimal(value)
        exponent = number.as_tuple().exponent
        half = Decimal(5).scaleb((exponent if isinstance(exponent, int) else 0) - 1)
        decimals = _DECIMALS if digits is None else digits
        if not 0 <= decimals <= _DIGITS_MAX:
            return None
        limit = number + (half if is_high else -half)
        limit = limit.quantize(Decimal(1).scaleb(-decimals), ROUND_CEILING if is_high else ROUND_FLOOR)
        return Quantity(limit, value.unit) if isinstance(value, Quantity) else limit

    return scalar_function(boundary, 0, 1, wants=object)


def _time_boundary(value: Temporal, field_count: int, *, is_high: bool) -> Temporal:
    precision = len(value.fields)
    field_count = min(field_count, 3) if value.kind == "Date" else field_count
    fields = [*value.fields, *(_LAST if is_high else _FIRST)[precision:]][:field_count]
    if is_high and precision == 2 and field_count > 2:
        fields[2] = calendar.monthrange(int(fields[0]), int(fields[1]))[1]
    zone = value.zone_minutes
    if zone is None and field_count > 3:
        zone = (1 - 2 * is_high) * ZONE_MINUTES_MAX + is_high * 120  # from +14:00 to -12:00
    return Temporal(value.kind, tuple(fields), zone)


def _precision(value: Any) -> Any:
    if isinstance(value, Temporal):
        if len(value.fields) > 5:
            return 9 if value.kind == "Time" else 17
        return len(value.fields[3:]) * 2 if value.kind == "Time" else (4, 6, 8, 10, 12)[len(value.fields) - 1]
    exponent = _decimal(value).as_tuple().exponent
    return max(0, -exponent) if isinstance(exponent, int) else None


FUNCTIONS: Final[Mapping[str, Function]] = {
    "now": _current_time_function(lambda now: now),
    "today": _current_time_function(lambda now: Temporal("Date", now.fields[:3])),
    "timeOfDay": _current_time_function(lambda now: Temporal("Time", (0, 0, 0, *now.fields[3:]))),
    "lowBoundary": _boundary(is_high=False),
    "highBoundary": _boundary(is_high=True),
    "precision": scalar_function(_precision, wants=object),
    "yearOf": _field("Date DateTime", 0),
    "monthOf": _field("Date DateTime", 1),
    "dayOf": _field("Date DateTime", 2),
    "hourOf": _field("DateTime Time", 3),
    "minuteOf": _field("DateTime Time", 4),
    "secondOf": _field("DateTime Time", 5),
}
