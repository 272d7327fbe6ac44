"""Checks the targets of references. FHIR R4, "References"."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Element
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.bundles import check_local_reference
from drivers.fhir.validation.conformance import check_conforms
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check
from drivers.fhir.validation.rules import rule_name
from drivers.fhir.validation.scope import LITERAL, Scope

if TYPE_CHECKING:
    from drivers.fhir.definitions.definitions import Definitions


CONTRADICTIONS: Final = {
    ("DeviceMetric.parent", "DeviceDefinition"),
    ("DeviceUseStatement.reasonReference", "Procedure"),
}
"""Targets that official R4 examples use although the R4 definitions do not allow them. R5 allows them."""


def resource_type_of(reference: Any, scope: Scope) -> str | None:
    """Return the resource type of a Reference's target, or None if it cannot be determined."""
    if not isinstance(reference, dict):
        return None
    target = scope.resolve(reference)
    if target is not None:
        type_name = target.get("resourceType")
        return type_name if isinstance(type_name, str) else None
    address = reference.get("reference")
    match = LITERAL.fullmatch(address) if isinstance(address, str) else None
    if match is not None and match["type"] in RESOURCE_TYPES:
        return match["type"]
    named = reference.get("type")
    return named.rpartition("/")[2] if isinstance(named, str) else None


def _check_type(reference: Any, target_type: str, path: ElementPath, examination: Examination) -> None:
    """Check that a Reference's `type` matches the type of its target."""
    named = reference.get("type")
    if isinstance(named, str) and named.rpartition("/")[2] != target_type:
        rule = "definition of Reference.type"
        examination.report(
            (path, "type"), format_value(named), f"{target_type}, to match the reference", rule=rule
        )


def _check_address(reference: Any, path: ElementPath, examination: Examination) -> None:
    """Check that a relative reference names an existing resource type."""
    address = reference.get("reference")
    match = LITERAL.fullmatch(address) if isinstance(address, str) else None
    if match is not None and not match["base"] and match["type"] not in RESOURCE_TYPES:
        expected = f"the URL of a resource{examination.hint(match['type'], RESOURCE_TYPES)}"
        rule = "definition of Reference.reference"
        examination.report((path, "reference"), format_value(address), expected, rule=rule, is_warning=True)


def target_check(definitions: Definitions, element: Element, profiles: Sequence[str]) -> list[Check]:
    """Return checks that a Reference targets one of these types, and that an available target conforms to its
    profile.
    """
    structures = {profile: definitions.type(profile) for profile in profiles}
    available = [structure for structure in structures.values() if structure is not None]
    if not profiles or any(structure.is_abstract for structure in available):
        return [check_local_reference]  # any resource type is allowed
    types = frozenset(structure.type for structure in available)
    general = frozenset(structure.type for structure in available if not structure.is_profile)
    missing = [url for url, structure in structures.items() if structure is None]
    expected = f"a reference to {' or '.join(sorted(types))}"

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        target_type = resource_type_of(value, examination.scope)
        if target_type is None:
            _check_address(value, path, examination)
        elif "type" in value:
            _check_type(value, target_type, path, examination)
        if target_type is None or target_type in general:
            return
        rule = rule_name(element, "targetProfile")
        if target_type not in types and not missing:
            is_warning = (element.path, target_type) in CONTRADICTIONS
            actual = f"a reference to {format_value(target_type)}"
            examination.report(path, actual, expected, rule=rule, is_warning=is_warning)
            return
        target = examination.scope.resolve(value)
        urls = [
            url for url, structure in structures.items() if structure is None or structure.type == target_type
        ]
        if target is not None:
            check_conforms(
                target, urls, path, examination, found=f"a reference to a {target_type}", rule=rule
            )
        elif missing:
            examination.cannot_check(path, f"conformance to {missing[0]}", "its definition is not available")

    return [check_local_reference, check]
