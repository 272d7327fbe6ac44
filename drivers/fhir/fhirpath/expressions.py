"""The invariants of definitions, compiled from their expressions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.closures import Truth, as_predicate
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import UndecidableError
from drivers.fhir.fhirpath.model import TypedValue, ValueType, get_type_registry
from drivers.fhir.fhirpath.parser import parse
from drivers.fhir.fhirpath.syntax import contains_variable


class Invariant:
    """A compiled invariant of a definition."""

    __slots__ = ("_has_context", "_truth", "_type", "flaw")

    def __init__(self, type_: ValueType, truth: Truth, *, has_context: bool, flaw: str) -> None:
        """Create the invariant.

        `flaw` describes an undefined element that it uses, or is empty if there is none.
        """
        self.flaw: Final = flaw
        self._type: Final = type_
        self._truth: Final = truth
        self._has_context: Final = has_context

    def __call__(self, value: Any, context: Context, extras: Mapping[str, Any] | None = None) -> bool:
        """Return whether the value satisfies the invariant. An empty result `{}` counts as false.

        `extras` holds the id and extensions of a primitive value. Raises `UndecidableError` if the result
        cannot
        be determined, for example because codes are missing or a date is too imprecise.
        """
        this = (TypedValue(self._type, value, extras),)
        if self._has_context:
            context.start = this
        try:
            return self._truth(this, context) is True
        except RecursionError:
            raise UndecidableError("the nesting is too deep for this expression") from None


def compile_invariant(definitions: Definitions, type_name: str, expression: str) -> Invariant:
    """Compile an invariant for values of a type, or of the element at a path such as `Patient.contact`.

    Raises `ExpressionError`.
    """
    types = get_type_registry(definitions)
    type_ = types.at(type_name)
    node = parse(expression)
    unknown: list[str] = []
    compiled = Compiler(types, unknown=unknown).compile(node, frozenset({type_}))
    return Invariant(
        type_,
        as_predicate(compiled),
        has_context=contains_variable(node, "%context"),
        flaw=unknown[0] if unknown else "",
    )
