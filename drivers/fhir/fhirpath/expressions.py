"""The invariants of definitions, compiled from their expressions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.closures import Truth, truth_of
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import Undecidable
from drivers.fhir.fhirpath.model import TypedValue, ValueType, types_of
from drivers.fhir.fhirpath.parser import parse
from drivers.fhir.fhirpath.syntax import contains_variable


class Invariant:
    """A rule of a definition, compiled."""

    __slots__ = ("_has_context", "_truth", "_type", "flaw")

    def __init__(self, type_: ValueType, truth: Truth, *, has_context: bool, flaw: str) -> None:
        """`flaw`: what is said of an element that it asks for and no definition has; empty: all are known."""
        self.flaw: Final = flaw
        self._type: Final = type_
        self._truth: Final = truth
        self._has_context: Final = has_context

    def __call__(self, value: Any, context: Context, extras: Mapping[str, Any] | None = None) -> bool:
        """Whether the value meets it; `{}` does not. `extras`: id and extensions of a primitive value.

        Raises `Undecidable` where nobody can say: codes that are missing, a date that is not precise enough.
        """
        this = (TypedValue(self._type, value, extras),)
        if self._has_context:
            context.start = this
        try:
            return self._truth(this, context) is True
        except RecursionError:
            raise Undecidable("found too many levels for this expression") from None


def compile_invariant(definitions: Definitions, type_name: str, expression: str) -> Invariant:
    """A rule for values of a type, or of the element at a path such as `Patient.contact`.

    Raises `ExpressionError`.
    """
    types = types_of(definitions)
    type_ = types.at(type_name)
    node = parse(expression)
    unknown: list[str] = []
    compiled = Compiler(types, unknown=unknown).compile(node, frozenset({type_}))
    return Invariant(
        type_,
        truth_of(compiled),
        has_context=contains_variable(node, "%context"),
        flaw=unknown[0] if unknown else "",
    )
