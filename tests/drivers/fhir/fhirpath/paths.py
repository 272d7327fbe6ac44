"""What an expression of FHIRPath finds. The gateway only asks whether invariants hold."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeAlias

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.model import TypedValue, types_of
from drivers.fhir.fhirpath.parser import parse

Select: TypeAlias = Callable[[Mapping[str, Any], Context], list[Any]]
"""What an expression finds in a resource, as JSON has it."""


def compile_path(definitions: Definitions, type_name: str, expression: str) -> Select:
    """Values of a resource of this type; `Resource` is any. Raises `ExpressionError`."""
    types = types_of(definitions)
    type_ = types.at(type_name)
    run = Compiler(types).compile(parse(expression), frozenset({type_})).run

    def select(resource: Mapping[str, Any], context: Context) -> list[Any]:
        this = (TypedValue(types.actual(type_, resource), resource),)
        context.start = this
        found = [item.value if type(item) is TypedValue else item for item in run(this, context)]
        return [one for one in found if one is not None]

    return select
