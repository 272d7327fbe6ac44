"""Checks the targets of references. FHIR R4, "References"."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Element, ElementType
from drivers.fhir.fhirpath.targets import LITERAL, declared_type
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.canonical_resources import is_in_definition
from drivers.fhir.validation.conformance import check_conforms
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check
from drivers.fhir.validation.rules import CONTAINED, IN_BUNDLES, rule_name
from drivers.fhir.validation.scope import Entries, Scope

if TYPE_CHECKING:
    from drivers.fhir.definitions.definitions import Definitions


CONTRADICTIONS: Final = {
    ("DeviceMetric.parent", "DeviceDefinition"),
    ("DeviceUseStatement.reasonReference", "Procedure"),
}
"""Targets that official R4 examples use although the R4 definitions do not allow them. R5 allows them."""

_LOCAL: Final = ("urn:uuid:", "urn:oid:")  # references that are meaningful only within a Bundle
_AGGREGATIONS: Final = {
    "contained": "a contained resource",
    "referenced": "a resource that is not contained",
    "bundled": "an entry of the same Bundle",
}


def resource_type_of(reference: Any, scope: Scope) -> str | None:
    """Return the resource type of a Reference's target, or None if it cannot be determined."""
    if not isinstance(reference, dict):
        return None
    target = scope.resolve(reference)
    if target is not None:
        type_name = target.get("resourceType")
        return type_name if isinstance(type_name, str) else None
    return declared_type(reference)


def reference_checks(definitions: Definitions, element: Element, type_: ElementType) -> list[Check]:
    """Return the checks for an element of the type Reference."""
    checks: list[Check] = [_check_reference]
    if type_.aggregation:
        checks.append(_aggregation_check(element, type_.aggregation))
    if type_.versioning in {"specific", "independent"}:
        checks.append(_versioning_check(element, is_specific=type_.versioning == "specific"))
    return checks + _target_check(definitions, element, type_.target_profiles)


def _check_reference(reference: Mapping[str, Any], path: ElementPath, examination: Examination) -> None:
    """Check the rules that apply to every Reference, whatever its allowed targets."""
    address, scope = reference.get("reference"), examination.scope
    if isinstance(address, str) and not address.startswith("#"):
        _check_address(address, (path, "reference"), examination)
        if scope.entries is not None and scope.entries.is_bundle:
            _check_in_bundle(address, scope.entries, (path, "reference"), examination)
    named = reference.get("type")
    if isinstance(named, str):
        target_type = resource_type_of(reference, scope)
        if named.rpartition("/")[2] != target_type:
            expected, rule = f"{target_type}, to match the reference", "definition of Reference.type"
            examination.report((path, "type"), format_value(named), expected, rule=rule)


def _check_address(address: str, path: ElementPath, examination: Examination) -> None:
    """Check that a reference is a URL, and that a relative one is a resource type with an id or a search."""
    rule = "definition of Reference.reference"
    match = LITERAL.fullmatch(address)
    if match is None:
        start, _, search = address.partition("?")
        if " " in start:  # the search of a conditional reference may have spaces
            examination.report(path, format_value(address), "a URL without spaces", rule=rule)
        elif ":" not in start and not (search and start in RESOURCE_TYPES):
            expected = "an absolute URL, Type/id or Type?search; an id has 1 to 64 letters, digits, - or ."
            examination.report(path, format_value(address), expected, rule=rule, is_warning=True)
    elif not match["base"] and match["type"] not in RESOURCE_TYPES:
        expected = f"the URL of a resource{examination.hint(match['type'], RESOURCE_TYPES)}"
        examination.report(path, format_value(address), expected, rule=rule, is_warning=True)


def _check_in_bundle(address: str, entries: Entries, path: ElementPath, examination: Examination) -> None:
    """Check that a reference matches at most one entry, and that a urn:uuid or urn:oid matches one."""
    url = examination.scope.url
    count = len(entries.matches(address, url))
    if count > 1 and entries.holder.get("type") != "history":  # a history lists all versions by design
        found = f"{format_value(address)}, which matches {count} entries"
        examination.report(path, found, "one match: add /_history/ and the version", rule=IN_BUNDLES)
    if count:
        return
    if address.startswith(_LOCAL):
        expected = "the fullUrl of an entry of this Bundle"
        examination.report(path, format_value(address), expected, rule=IN_BUNDLES)
    elif url.startswith("urn:uuid:") and (match := LITERAL.fullmatch(address)) and not match["base"]:
        # without a base URL, receivers look the id up among the UUIDs of the entries
        target = entries.find(f"urn:uuid:{match['id']}", url)
        if target is not None and target.get("resourceType") != match["type"]:
            found = f"a reference to a {match['type']}"
            expected = f"{format_value(target.get('resourceType'))}, the type of the entry with this UUID"
            examination.report(path, found, expected, rule=IN_BUNDLES)


def _aggregation_check(element: Element, modes: Sequence[str]) -> Check:
    """Return a check of where the target is. FHIR R4, "ElementDefinition", type.aggregation."""
    expected = f"a reference to {' or '.join(_AGGREGATIONS.get(mode, mode) for mode in modes)}"
    rule = rule_name(element, "aggregation")

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        address, scope = value.get("reference"), examination.scope
        if not isinstance(address, str):
            return
        if address.startswith("#"):
            is_allowed = "contained" in modes
        else:
            is_allowed = "referenced" in modes or ("bundled" in modes and scope.resolve(address) is not None)
        if not is_allowed:
            examination.report((path, "reference"), format_value(address), expected, rule=rule)

    return check


def _versioning_check(element: Element, *, is_specific: bool) -> Check:
    """Return a check that a RESTful reference has a version, or that it has none (type.versioning)."""
    expected = f"a reference {'with' if is_specific else 'without'} /_history/ and a version"
    rule = rule_name(element, "versioning")

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        address = value.get("reference")
        match = LITERAL.fullmatch(address) if isinstance(address, str) else None
        if match is not None and bool(match["version"]) is not is_specific:
            examination.report((path, "reference"), format_value(address), expected, rule=rule)

    return check


def _target_check(definitions: Definitions, element: Element, profiles: Sequence[str]) -> list[Check]:
    """Return a check of the target's type and profile, or none if any resource is allowed."""
    structures = {profile: definitions.type(profile) for profile in profiles}
    available = [structure for structure in structures.values() if structure is not None]
    if not profiles or any(structure.is_abstract for structure in available):
        return []
    types = frozenset(structure.type for structure in available)
    general = frozenset(structure.type for structure in available if not structure.is_profile)
    missing = [url for url, structure in structures.items() if structure is None]
    expected = f"a reference to {' or '.join(sorted(types))}"

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        target_type = resource_type_of(value, examination.scope)
        if target_type is None and not str(value.get("reference", "#")).startswith("#"):
            examination.cannot_check(
                path, "the target of a reference", "its URL does not name a resource type"
            )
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
            examination.unchecked_profiles.add(missing[0])
            examination.cannot_check(path, f"conformance to {missing[0]}", "its definition is not available")
        else:
            cause = "the referenced resource is neither contained nor in the same Bundle"
            examination.cannot_check(path, f"conformance to {' or '.join(urls)}", cause)

    return [check]


def local_canonical_check(definitions: Definitions, element: Element, type_: ElementType) -> Check:
    """Return a check that a canonical such as `#vs1` names a contained resource of an allowed type."""
    structures = [definitions.type(profile) for profile in type_.target_profiles]
    known = [structure for structure in structures if structure is not None and not structure.is_abstract]
    types = sorted({structure.type for structure in known}) if len(known) == len(structures) else []

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if not value.startswith("#"):
            return
        target = examination.scope.resolve(value.partition("|")[0])
        if target is None:
            is_warning = is_in_definition(examination)  # R4 publishes a PlanDefinition that does this
            expected = "the id of a contained resource"
            examination.report(path, format_value(value), expected, rule=CONTAINED, is_warning=is_warning)
        elif types and target.get("resourceType") not in types:
            found = f"a reference to {format_value(target.get('resourceType'))}"
            expected = f"a reference to {' or '.join(types)}"
            examination.report(path, found, expected, rule=rule_name(element, "targetProfile"))

    return check


def check_element_id(value: Any, path: ElementPath, examination: Examination) -> None:
    """Check that no other element of the resource has this id. FHIR R4, "Element", "Element Identity"."""
    element = id(examination.value_at(path[0]))  # several profiles may visit the same element
    if examination.scope.element_ids.setdefault(value, element) == element:
        return
    # the snapshot and the differential of a StructureDefinition use the same ids
    if examination.scope.resource.get("resourceType") != "StructureDefinition":
        expected = "an id that is unique within the resource"
        examination.report(path, f"{format_value(value)} twice", expected, rule="definition of Element.id")
