"""Checks resources inside other resources: contained ones, Bundle entries and parameters."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Element, ElementType
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.conformance import check_conforms
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check, ObjectRules

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

RESOURCES: Final = frozenset({"Resource", "DomainResource"})
_NO_DOMAIN_RESOURCES: Final = frozenset({"Binary", "Bundle", "Parameters"})


def is_resource_of(name: Any, code: str) -> bool:
    """Return whether the resource type `name` is the type `code` or derives from it."""
    return code in (name, "Resource") or (code == "DomainResource" and name not in _NO_DOMAIN_RESOURCES)


def nested_resource_check(compiler: Compiler, element: Element) -> Check:
    """Return the check for an element whose value is a resource of one of the element's types."""
    expected = " or ".join(type_.code for type_ in element.types)

    @cache
    def compiled(name: str) -> tuple[ElementType, ObjectRules | None, list[Check]] | None:
        type_ = next((allowed for allowed in element.types if is_resource_of(name, allowed.code)), None)
        if type_ is None:
            return None
        rules = compiler.nested_resource_rules(element, name) if element.children else None
        return type_, rules, compiler.element_invariants(element, name)

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        name = value.get("resourceType") if type(value) is dict else None
        if not isinstance(name, str) or name not in RESOURCE_TYPES:
            examination.validator.check_resource(value, path, examination)  # reports the error
            return
        found = compiled(name)
        if found is None:
            examination.report((path, "resourceType"), format_value(name), expected, rule=f"type {expected}")
            return
        type_, rules, invariants = found
        errors_before = examination.shape_errors
        profiles = type_.profiles
        examination.validator.check_resource(
            value, path, examination, profiles if len(profiles) == 1 else (), base_rules=rules
        )
        if errors_before != examination.shape_errors:
            return
        if len(profiles) > 1:
            check_conforms(value, profiles, path, examination, found=f"a {name}", rule=f"type {type_.code}")
        for invariant in invariants:  # in these, %resource is the outer resource
            invariant(value, path, examination)

    return check
