"""Evaluate FHIRPath expressions to values. The gateway itself only checks whether invariants hold."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.model import TypedValue, get_type_registry
from drivers.fhir.fhirpath.parser import parse

Select: TypeAlias = Callable[[Mapping[str, Any], Context], list[Any]]
"""A function that returns the JSON values that an expression selects in a resource."""


def compile_path(definitions: Definitions, type_name: str, expression: str) -> Select:
    """Compile a selector for resources of this type (`Resource`: any type). Raises `ExpressionError`."""
    types = get_type_registry(definitions)
    type_ = types.at(type_name)
    run = Compiler(types).compile(parse(expression), frozenset({type_})).run

    def select(resource: Mapping[str, Any], context: Context) -> list[Any]:
        focus = (TypedValue(types.actual(type_, resource), resource),)
        context.start = focus
        values = [item.value if type(item) is TypedValue else item for item in run(focus, context)]
        return [value for value in values if value is not None]

    return select
