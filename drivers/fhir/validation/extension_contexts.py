"""Where extensions can stand: by their definitions. FHIR R4, "Defining Extensions", "Extension Context"."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Structure
from drivers.fhir.fhirpath.errors import ExpressionError, Undecidable
from drivers.fhir.fhirpath.expressions import Invariant, compile_invariant
from drivers.fhir.fhirpath.model import TypedValue, types_of
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.invariants import context_of
from drivers.fhir.validation.places import ElementPath, steps_of
from drivers.fhir.validation.scope import Scope

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

_PATHS_MAX: Final = 10_000  # remembered: extensions can stand in extensions
_VALUE: Final = re.compile(r"(%extension\.value)[A-Z]\w*", re.ASCII)  # in paths it is no element of its own


class Contexts:
    """Which names the place of an extension answers to: Patient.name, HumanName and Element."""

    def __init__(self, compiler: Compiler) -> None:
        self._compiler: Final = compiler
        self._names: Final[dict[tuple[str, ...], frozenset[str]]] = {}
        self._invariants: Final[dict[tuple[str, str], Invariant]] = {}  # by place and expression

    def allow(self, structure: Structure, holder: ElementPath, examination: Examination) -> bool | None:
        """Whether an extension can stand in the element at this place. None: nobody here can say."""
        path = _path_of(holder, examination.scope)
        if not structure.contexts or not path:
            return True
        kinds = {kind for kind, _expression in structure.contexts}
        names = self._names_of(path)
        if not names or any(kind == "element" and text in names for kind, text in structure.contexts):
            return True
        if "extension" in kinds:
            around = examination.value_at(holder)
            url = around.get("url") if isinstance(around, dict) else None
            if any(kind == "extension" and url == _url_of(text) for kind, text in structure.contexts):
                return True
        return None if "fhirpath" in kinds else False

    def broken_invariants(
        self, structure: Structure, extension: Any, holder: ElementPath, examination: Examination
    ) -> Iterator[tuple[str, str]]:
        """Rules for the element around it that are not met; with a reason, those that cannot be decided."""
        for expression in structure.context_invariants:
            value, path = examination.value_at(holder), ".".join(_path_of(holder, examination.scope))
            if not path or not isinstance(value, dict) or str(holder[1]).startswith("_"):
                yield expression, "where it stands is not known here"
                continue
            try:
                is_met = self._invariant(path, expression)
                context = context_of(self._compiler, examination)
                own_type = types_of(self._compiler.definitions).at("Extension")
                context.variables["extension"] = (TypedValue(own_type, extension),)
                if not is_met(value, context):
                    yield expression, ""
            except (ExpressionError, Undecidable) as error:
                yield expression, str(error)

    def _invariant(self, path: str, expression: str) -> Invariant:
        found = self._invariants.get((path, expression))
        if found is None:
            if len(self._invariants) >= _PATHS_MAX:
                self._invariants.clear()
            plain = _VALUE.sub(r"\1", expression)
            found = compile_invariant(self._compiler.definitions, path, plain)
            self._invariants[path, expression] = found
        return found

    def _names_of(self, path: tuple[str, ...]) -> frozenset[str]:
        """Empty: nobody here can say."""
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
        names = {path[0]}  # by each type on the way: Patient.contact.name, HumanName
        for step in path[1:]:
            found = next(
                (
                    (one, type_.code)
                    for one in definitions.children(element, type_name).values()
                    for key, type_ in one.keys().items()
                    if key == step
                ),
                None,
            )
            if found is None:
                return set()
            element, type_name = found
            names = {f"{name}.{one}" for name in names for one in (element.name, step)}
            names |= {f"{name}[x]" for name in names if element.is_choice}
            names |= {element.path, element.content_reference, type_name}
        base = definitions.type(type_name)
        while base is not None:
            names.add(base.type)
            base = definitions.type(base.base) if base.base else None
        return names | {"Element"}  # that is said where anything is meant


def _path_of(place: ElementPath, scope: Scope) -> tuple[str, ...]:
    """From the resource on, without indexes. Empty: an element is looked at alone."""
    steps = steps_of(place)
    if steps[0] == "":
        return ()
    below = (one.removeprefix("_") for one in steps[scope.levels :] if isinstance(one, str))
    return (str(scope.resource.get("resourceType")), *below)


def _url_of(expression: str) -> str:
    """`URL`, or `URL#name` for one that is nested in it."""
    url, _, name = expression.partition("#")
    return name or url
