"""The invariants of definitions, compiled from their expressions."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.closures import Items, Truth, as_predicate
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.model import TypedValue, ValueType, get_type_registry
from drivers.fhir.fhirpath.parser import parse
from drivers.fhir.fhirpath.syntax import contains_variable

_Result = TypeVar("_Result")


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
        return _evaluate(self._truth, this, context) is True


def _evaluate(run: Callable[[Items, Context], _Result], this: Items, context: Context) -> _Result:
    context.timer.start()
    try:
        return run(this, context)
    except RecursionError:
        raise UndecidableError("the nesting is too deep for this expression") from None
    except ArithmeticError:
        raise UndecidableError("a number is outside the supported range") from None


def compile_query(definitions: Definitions, type_name: str, expression: str) -> Callable[[Context], Items]:
    """Compile an expression that returns a collection for the context's resource, which has this type.

    Raises `ExpressionError`, also for an undefined element. The result raises `UndecidableError`.
    """
    types = get_type_registry(definitions)
    type_ = types.at(type_name)
    unknown: list[str] = []
    kinds = frozenset({type_})
    run = Compiler(types, unknown=unknown, resource=kinds).compile(parse(expression), kinds).run
    if unknown:
        raise ExpressionError(unknown[0])

    def query(context: Context) -> Items:
        context.start = (TypedValue(type_, context.resource),)
        return _evaluate(run, context.start, context)

    return query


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
