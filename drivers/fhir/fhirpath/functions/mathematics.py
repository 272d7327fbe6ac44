"""Mathematical functions. FHIRPath N1, "Math"."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from decimal import ROUND_HALF_UP, Decimal, InvalidOperation, Overflow
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Function
from drivers.fhir.fhirpath.equality import is_number
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.functions.strings import scalar_function
from drivers.fhir.fhirpath.limits import check_digits
from drivers.fhir.fhirpath.quantity import Quantity, are_comparable

DIGITS_MAX: Final = 28


def _numeric_function(calculate: Callable[..., Any], least: int = 0, most: int = 0) -> Function:
    """Build a function of an Integer or Decimal. An undefined or non-finite result becomes `{}`."""

    def calculated(value: Any, *arguments: Any) -> Any:
        if not is_number(value) or not all(is_number(argument) for argument in arguments):
            raise EvaluationError("found a value of another type, expected a number")
        check_digits(value, *arguments)
        try:
            result = calculate(value, *arguments)
        except (InvalidOperation, Overflow, OverflowError, ZeroDivisionError, ValueError):
            return None
        return None if isinstance(result, Decimal) and not result.is_finite() else result

    return scalar_function(calculated, least, most, wants=object)


def _abs(value: Any) -> Any:
    if isinstance(value, Quantity):
        return Quantity(abs(value.value), value.unit)
    if not is_number(value):
        raise EvaluationError("found a value of another type before abs(), expected a number")
    return abs(value)


def _comparable(value: Quantity, other: Any) -> bool:
    if not isinstance(other, Quantity):
        raise EvaluationError("found an argument of another type for comparable(), expected a quantity")
    return are_comparable(value, other)


def _power(base: Any, exponent: Any) -> Any:
    if isinstance(base, int) and isinstance(exponent, int) and exponent >= 0:
        result = Decimal(base) ** exponent
        return int(result) if abs(result) < 2**63 else result
    return Decimal(base) ** Decimal(exponent)


def _round(value: Any, digits: int = 0) -> Any:
    if not 0 <= digits <= DIGITS_MAX:
        raise EvaluationError(f"found {digits} digits in round(), expected 0 to {DIGITS_MAX}")
    return Decimal(value).quantize(Decimal(1).scaleb(-digits), ROUND_HALF_UP)


FUNCTIONS: Final[Mapping[str, Function]] = {
    "abs": scalar_function(_abs, wants=object),
    "comparable": scalar_function(_comparable, 1, 1, wants=Quantity),
    "ceiling": _numeric_function(math.ceil),
    "floor": _numeric_function(math.floor),
    "truncate": _numeric_function(math.trunc),
    "round": _numeric_function(_round, 0, 1),
    "exp": _numeric_function(lambda value: Decimal(value).exp()),
    "ln": _numeric_function(lambda value: Decimal(value).ln()),
    "log": _numeric_function(lambda value, base: Decimal(value).ln() / Decimal(base).ln(), 1, 1),
    "power": _numeric_function(_power, 1, 1),
    "sqrt": _numeric_function(lambda value: Decimal(value).sqrt()),
}
