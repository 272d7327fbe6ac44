"""Checks where references lead to. FHIR R4, "References"."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Element
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.bundles import check_local_reference
from drivers.fhir.validation.conformance import check_follows
from drivers.fhir.validation.examination import Examination, shown
from drivers.fhir.validation.objects import Check
from drivers.fhir.validation.places import ElementPath
from drivers.fhir.validation.rules import rule_of
from drivers.fhir.validation.scope import LITERAL, Scope

if TYPE_CHECKING:
    from drivers.fhir.definitions.definitions import Definitions


CONTRADICTIONS: Final = {
    ("DeviceMetric.parent", "DeviceDefinition"),
    ("DeviceUseStatement.reasonReference", "Procedure"),
}
"""What official examples of R4 refer to, though its definitions do not allow it. R5 does."""


def resource_type_of(reference: Any, scope: Scope) -> str | None:
    """The type that a Reference leads to. None: nobody here can say."""
    if not isinstance(reference, dict):
        return None
    target = scope.resolve(reference)
    if target is not None:
        found = target.get("resourceType")
        return found if isinstance(found, str) else None
    address = reference.get("reference")
    match = LITERAL.fullmatch(address) if isinstance(address, str) else None
    if match is not None and match["type"] in RESOURCE_TYPES:
        return match["type"]
    named = reference.get("type")
    return named.rpartition("/")[2] if isinstance(named, str) else None


def _check_type(reference: Any, found: str, place: ElementPath, examination: Examination) -> None:
    """What a reference says of its type is so."""
    named = reference.get("type")
    if isinstance(named, str) and named.rpartition("/")[2] != found:
        rule = "definition of Reference.type"
        examination.report((place, "type"), shown(named), f"{found}, as the address says", rule=rule)


def _check_address(reference: Any, place: ElementPath, examination: Examination) -> None:
    """One that goes on from the address of the server names a type that there is."""
    address = reference.get("reference")
    match = LITERAL.fullmatch(address) if isinstance(address, str) else None
    if match is not None and not match["base"] and match["type"] not in RESOURCE_TYPES:
        expected = f"the address of a resource{examination.hint(match['type'], RESOURCE_TYPES)}"
        rule = "definition of Reference.reference"
        examination.report((place, "reference"), shown(address), expected, rule=rule, is_warning=True)


def target_check(definitions: Definitions, element: Element, profiles: Sequence[str]) -> list[Check]:
    """A Reference leads to a resource of one of these types, and one that is here follows its profile."""
    structures = {one: definitions.type(one) for one in profiles}
    known = [one for one in structures.values() if one is not None]
    if not profiles or any(one.is_abstract for one in known):
        return [check_local_reference]  # any resource
    types = frozenset(one.type for one in known)
    general = frozenset(one.type for one in known if not one.is_profile)
    missing = [url for url, one in structures.items() if one is None]
    expected = f"a reference to {' or '.join(sorted(types))}"

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        found = resource_type_of(value, examination.scope)
        if found is None:
            _check_address(value, place, examination)
        elif "type" in value:
            _check_type(value, found, place, examination)
        if found is None or found in general:
            return
        rule = rule_of(element, "targetProfile")
        if found not in types and not missing:
            is_warning = (element.path, found) in CONTRADICTIONS
            said = f"a reference to {shown(found)}"
            examination.report(place, said, expected, rule=rule, is_warning=is_warning)
            return
        target = examination.scope.resolve(value)
        urls = [url for url, one in structures.items() if one is None or one.type == found]
        if target is not None:
            check_follows(target, urls, place, examination, found=f"a reference to a {found}", rule=rule)
        elif missing:
            examination.cannot_check(place, f"what follows {missing[0]}", "its definition is not here")

    return [check_local_reference, check]
