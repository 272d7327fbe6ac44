"""Type conversion functions. FHIRPath N1, "Conversion"."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final

from drivers.fhir.fhirpath.closures import (
    Compiled,
    Function,
    Invocation,
    Items,
    as_predicate,
    of_truth,
    single,
)
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.equality import is_number
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.functions.strings import scalar_function
from drivers.fhir.fhirpath.limits import check_digits
from drivers.fhir.fhirpath.model import TypedValue
from drivers.fhir.fhirpath.quantity import CALENDAR_UNITS, Quantity, in_unit
from drivers.fhir.fhirpath.temporal import Temporal

_TRUE: Final = frozenset({"true", "t", "yes", "y", "1", "1.0"})
_FALSE: Final = frozenset({"false", "f", "no", "n", "0", "0.0"})
_INTEGER: Final = re.compile(r"[+-]?\d{1,19}", re.ASCII)
_DECIMAL: Final = re.compile(r"[+-]?\d+(?:\.\d+)?", re.ASCII)
_QUANTITY: Final = re.compile(r"([+-]?\d+(?:\.\d+)?)\s*(?:'([^']+)'|([a-z]+))?", re.ASCII)


def to_boolean(value: Any) -> bool | None:
    """Convert a value to a Boolean, or return None if that is impossible."""
    if isinstance(value, bool):
        return value
    if is_number(value):
        return {0: False, 1: True}.get(value)
    text = value.lower() if isinstance(value, str) else ""
    return True if text in _TRUE else False if text in _FALSE else None


def to_integer(value: Any) -> int | None:
    """Convert a value to an Integer, or return None if that is impossible."""
    if isinstance(value, int):
        return int(value)
    return int(value) if isinstance(value, str) and _INTEGER.fullmatch(value) else None


def to_decimal(value: Any) -> Decimal | None:
    """Convert a value to a Decimal, or return None if that is impossible."""
    if isinstance(value, bool | int | Decimal):
        return Decimal(value)
    return Decimal(value) if isinstance(value, str) and _DECIMAL.fullmatch(value) else None


def to_text(value: Any) -> str | None:
    """Convert a value to a String, or return None if that is impossible."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        check_digits(value)
        return f"{value:f}"
    return None if isinstance(value, TypedValue) else str(value)


def to_quantity(value: Any, unit: str | None = None) -> Quantity | None:
    """Convert a value to a Quantity, in `unit` if given, or return None if that is impossible."""
    if isinstance(value, bool | int | Decimal):
        quantity: Quantity | None = Quantity(Decimal(value))
    elif isinstance(value, str):
        quantity = _read_quantity(value)
    else:
        quantity = value if isinstance(value, Quantity) else None
    return quantity if quantity is None or unit is None else in_unit(quantity, CALENDAR_UNITS.get(unit, unit))


def _read_quantity(text: str) -> Quantity | None:
    match = _QUANTITY.fullmatch(text)
    if match is None or (match[3] and match[3] not in CALENDAR_UNITS):
        return None
    return Quantity(Decimal(match[1]), match[2] or CALENDAR_UNITS.get(match[3] or "", "1"))


def _to_time(kind: str) -> Callable[[Any], Temporal | None]:
    def convert(value: Any) -> Temporal | None:
        parsed = Temporal.read(value) if isinstance(value, str) else value
        if not isinstance(parsed, Temporal) or (parsed.kind == "Time") != (kind == "Time"):
            return None
        if parsed.kind == kind or kind == "Time":
            return parsed
        return Temporal(kind, parsed.fields[:3] if kind == "Date" else parsed.fields, parsed.zone_minutes)

    return convert


def _iif(call: Invocation) -> Compiled:
    """Compile `iif()`.

    Its arguments are evaluated on the input, and only the selected branch is evaluated.
    """
    condition, *branches = (call.on_items(number) for number in range(len(call.arguments)))
    is_true, run = as_predicate(condition), call.source.run

    def iif(this: Items, context: Context) -> Items:
        items = run(this, context)
        if len(items) > 1:
            raise EvaluationError(f"found {len(items)} items, expected at most one before iif()")
        if is_true(items, context):
            return branches[0].run(items, context)
        return branches[1].run(items, context) if len(branches) > 1 else ()

    kinds = [branch.kinds for branch in branches]
    joined = None if None in kinds else frozenset().union(*(kind for kind in kinds if kind is not None))
    return Compiled(iif, joined)


def _can_convert(convert: Callable[..., Any], *, takes_unit: bool) -> Function:
    def build(call: Invocation) -> Compiled:
        run = call.source.run
        arguments = [call.at_call_site(number).run for number in range(len(call.arguments))]

        def can_convert(this: Items, context: Context) -> bool | None:
            value = single(run(this, context))
            units = [single(argument(this, context)) for argument in arguments]
            if value is None or None in units:
                return None
            if units and not isinstance(units[0], str):
                raise EvaluationError(f"wrong argument type for {call.name}()")
            return convert(value, *units) is not None

        return of_truth(can_convert)

    return Function(build, 0, int(takes_unit))


_CONVERSIONS: Final[Mapping[str, Callable[..., Any]]] = {
    "Boolean": to_boolean,
    "Integer": to_integer,
    "Long": to_integer,
    "Decimal": to_decimal,
    "String": to_text,
    "Quantity": to_quantity,
    "Date": _to_time("Date"),
    "DateTime": _to_time("DateTime"),
    "Time": _to_time("Time"),
}
FUNCTIONS: Final[Mapping[str, Function]] = {
    "iif": Function(_iif, 2, 3, is_iterating=True),
    **{
        f"to{name}": scalar_function(convert, 0, int(name == "Quantity"), wants=object)
        for name, convert in _CONVERSIONS.items()
    },
    **{
        f"convertsTo{name}": _can_convert(convert, takes_unit=name == "Quantity")
        for name, convert in _CONVERSIONS.items()
    },
}
