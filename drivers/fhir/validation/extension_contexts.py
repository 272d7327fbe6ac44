"""Checks where an extension may be used according to its definition.

FHIR R4, "Defining Extensions", "Extension Context".
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Structure
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.expressions import Invariant, compile_invariant
from drivers.fhir.fhirpath.model import TypedValue, get_type_registry
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.invariants import get_context
from drivers.fhir.validation.locations import ElementPath, path_steps
from drivers.fhir.validation.scope import Scope

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

_PATHS_MAX: Final = 10_000  # cache size; the number of paths is unbounded because extensions can be nested
# FHIRPath uses `value`, not a typed name such as valueString
_VALUE: Final = re.compile(r"(%extension\.value)[A-Z]\w*", re.ASCII)


class Contexts:
    """Matches an extension's location against context names, such as Patient.name, HumanName and Element."""

    def __init__(self, compiler: Compiler) -> None:
        self._compiler: Final = compiler
        self._names: Final[dict[tuple[str, ...], frozenset[str]]] = {}
        self._invariants: Final[dict[tuple[str, str], Invariant]] = {}  # keyed by path and expression

    def allow(self, structure: Structure, holder: ElementPath, examination: Examination) -> bool | None:
        """Return whether an extension is allowed in the element at this path, or None if that cannot be
        determined.
        """
        path = _element_names(holder, examination.scope)
        if not structure.contexts or not path:
            return True
        kinds = {kind for kind, _expression in structure.contexts}
        names = self._context_names(path)
        if not names or any(kind == "element" and text in names for kind, text in structure.contexts):
            return True
        if "extension" in kinds:
            around = examination.value_at(holder)
            url = around.get("url") if isinstance(around, dict) else None
            if any(kind == "extension" and url == _extension_url(text) for kind, text in structure.contexts):
                return True
        return None if "fhirpath" in kinds else False

    def broken_invariants(
        self, structure: Structure, extension: Any, holder: ElementPath, examination: Examination
    ) -> Iterator[tuple[str, str]]:
        """Yield (expression, reason) for each context invariant that is not met.

        The reason is empty for a violation, and otherwise says why the invariant could not be evaluated.
        """
        for expression in structure.context_invariants:
            value, path = examination.value_at(holder), ".".join(_element_names(holder, examination.scope))
            if not path or not isinstance(value, dict) or str(holder[1]).startswith("_"):
                yield expression, "the extension's location is unknown"
                continue
            try:
                is_met = self._invariant(path, expression)
                context = get_context(self._compiler, examination)
                own_type = get_type_registry(self._compiler.definitions).at("Extension")
                context.variables["extension"] = (TypedValue(own_type, extension),)
                if not is_met(value, context):
                    yield expression, ""
            except (ExpressionError, UndecidableError) as error:
                yield expression, str(error)

    def _invariant(self, path: str, expression: str) -> Invariant:
        invariant = self._invariants.get((path, expression))
        if invariant is None:
            if len(self._invariants) >= _PATHS_MAX:
                self._invariants.clear()
            normalised = _VALUE.sub(r"\1", expression)
            invariant = compile_invariant(self._compiler.definitions, path, normalised)
            self._invariants[path, expression] = invariant
        return invariant

    def _context_names(self, path: tuple[str, ...]) -> frozenset[str]:
        """Return the context names that match a path, or an empty set if they are unknown."""
        names = self._names.get(path)
        if names is None:
            if len(self._names) >= _PATHS_MAX:
                self._names.clear()
            names = self._names[path] = frozenset(self._find_names(path))
        return names

    def _find_names(self, path: tuple[str, ...]) -> set[str]:
        definitions = self._compiler.definitions
        start = definitions.type(path[0]) if path else None
        if start is None:
            return set()
        element, type_name = start.root, path[0]
        names = {path[0]}  # one name for each type along the path: Patient.contact.name, HumanName
        for step in path[1:]:
            match = next(
                (
                    (child, type_.code)
                    for child in definitions.children(element, type_name).values()
                    for key, type_ in child.keys().items()
                    if key == step
                ),
                None,
            )
            if match is None:
                return set()
            element, type_name = match
            names = {f"{name}.{suffix}" for name in names for suffix in (element.name, step)}
            names |= {f"{name}[x]" for name in names if element.is_choice}
            names |= {element.path, element.content_reference, type_name}
        base = definitions.type(type_name)
        while base is not None:
            names.add(base.type)
            base = definitions.type(base.base) if base.base else None
        return names | {"Element"}  # definitions use Element to mean anywhere


def _element_names(path: ElementPath, scope: Scope) -> tuple[str, ...]:
    """Return the element names from the resource down, without indexes.

    Empty if an element is checked on its own.
    """
    steps = path_steps(path)
    if steps[0] == "":
        return ()
    below = (step.removeprefix("_") for step in steps[scope.levels :] if isinstance(step, str))
    return (str(scope.resource.get("resourceType")), *below)


def _extension_url(expression: str) -> str:
    """Return the extension URL of a context: `URL` itself, or `name` for the nested form `URL#name`."""
    url, _, name = expression.partition("#")
    return name or url
