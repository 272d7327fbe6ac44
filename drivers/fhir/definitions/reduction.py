"""Reduces definitions to what validation, FHIRPath and XML need. The results are still FHIR resources."""

from __future__ import annotations

from typing import Any, Final

_STRUCTURE: Final = {
    *("resourceType", "url", "version", "name", "kind", "type", "baseDefinition", "derivation", "abstract"),
    *("context", "contextInvariant"),
}
_ELEMENT: Final = {
    *("id", "path", "representation", "sliceName", "slicing", "min", "max", "contentReference", "maxLength"),
    "isModifier",
}
_VALUES: Final = ("fixed", "pattern", "minValue", "maxValue")
_CODES: Final = {"resourceType", "url", "version", "name", "caseSensitive", "content", "supplements"}
UNIVERSAL_INVARIANT: Final = "ele-1"  # invariant of every element: it has a value or children
MAX_VALUE_SET: Final = "http://hl7.org/fhir/StructureDefinition/elementdefinition-maxValueSet"
_CORE: Final = "http://hl7.org/fhir/StructureDefinition/"
_FROM_R5: Final = "http://hl7.org/fhir/5.0/StructureDefinition/extension-ElementDefinition."
MIN_LENGTH: Final = f"{_CORE}minLength"
REGEX: Final = f"{_CORE}regex"
MUST_HAVE_VALUE: Final = f"{_FROM_R5}mustHaveValue"
VALUE_ALTERNATIVES: Final = f"{_FROM_R5}valueAlternatives"
NARRATIVE_LANGUAGES: Final = f"{_CORE}narrative-language-control"
NARRATIVE_SOURCES: Final = f"{_CORE}narrative-source-control"
RULE_EXTENSIONS: Final = frozenset(
    {NARRATIVE_LANGUAGES, NARRATIVE_SOURCES, MIN_LENGTH, REGEX, MUST_HAVE_VALUE, VALUE_ALTERNATIVES}
)
"""The extensions of an ElementDefinition that add rules for its values."""
ADDITIONAL_BINDINGS: Final = frozenset(
    {f"{_FROM_R5}binding.additional", "http://hl7.org/fhir/tools/StructureDefinition/additional-binding"}
)
_SNOMED: Final = "http://snomed.info/sct"
OMITTED_CODES_FILTER: Final = {
    "property": "left out",
    "op": "in",
    "value": "the codes that the value set lists",
}
"""Placeholder filter in a value set rule whose listed codes are omitted here. It cannot be evaluated."""


def reduce_structure(resource: dict[str, Any]) -> dict[str, Any]:
    """Return a reduced StructureDefinition with its snapshot."""
    reduced: dict[str, Any] = {name: value for name, value in resource.items() if name in _STRUCTURE}
    if "abstract" in reduced:  # no rule depends on it, so a quoted value does not make a profile unusable
        reduced["abstract"] = reduced["abstract"] in (True, "true")
    reduced["snapshot"] = {"element": [_element(element) for element in resource["snapshot"]["element"]]}
    return reduced


def _element(element: dict[str, Any]) -> dict[str, Any]:
    reduced: dict[str, Any] = {
        name: value for name, value in element.items() if name in _ELEMENT or name.startswith(_VALUES)
    }
    if not reduced.get("isModifier"):
        reduced.pop("isModifier", None)
    if element.get("base", {}).get("max") != element.get("max") and "base" in element:
        # it remains a JSON array even if a profile allows only one item
        reduced["base"] = {"max": element["base"]["max"]}
    if "type" in element:
        reduced["type"] = element["type"]
    constraints = [
        {name: constraint[name] for name in ("key", "severity", "human", "expression") if name in constraint}
        for constraint in element.get("constraint", ())
        if constraint["key"] != UNIVERSAL_INVARIANT
    ]
    if constraints:
        reduced["constraint"] = constraints
    rules = [extension for extension in element.get("extension", ()) if extension["url"] in RULE_EXTENSIONS]
    if rules:
        reduced["extension"] = rules
    binding = element.get("binding", {})
    if "valueSet" in binding:
        reduced["binding"] = {name: binding[name] for name in ("strength", "valueSet") if name in binding}
        limits = [
            extension
            for extension in binding.get("extension", ())
            if extension["url"] == MAX_VALUE_SET or extension["url"] in ADDITIONAL_BINDINGS
        ]
        if limits:
            reduced["binding"]["extension"] = limits
    return reduced


def reduce_code_system(resource: dict[str, Any]) -> dict[str, Any]:
    """Return a CodeSystem reduced to its codes, their hierarchy and their display names."""
    reduced: dict[str, Any] = {name: value for name, value in resource.items() if name in _CODES}
    if "concept" in resource:
        reduced["concept"] = [_concept(concept) for concept in resource["concept"]]
    return reduced


def _concept(concept: dict[str, Any]) -> dict[str, Any]:
    reduced: dict[str, Any] = {name: concept[name] for name in ("code", "display") if name in concept}
    names = [
        {"value": designation["value"]}
        for designation in concept.get("designation", ())
        if "value" in designation
    ]
    if names:
        reduced["designation"] = names
    parents = [prop for prop in concept.get("property", ()) if prop["code"] in {"subsumedBy", "parent"}]
    if parents:
        reduced["property"] = parents
    if "concept" in concept:
        reduced["concept"] = [_concept(child) for child in concept["concept"]]
    return reduced


def reduce_value_set(resource: dict[str, Any]) -> dict[str, Any]:
    """Return a ValueSet reduced to its rules.

    SNOMED CT codes are omitted because each user needs a licence.
    """
    reduced: dict[str, Any] = {name: value for name, value in resource.items() if name in _CODES}
    for part in ("include", "exclude"):
        rules = [_reduce_value_set_rule(rule) for rule in resource.get("compose", {}).get(part, ())]
        if rules:
            reduced.setdefault("compose", {})[part] = rules
    return reduced


def _reduce_value_set_rule(rule: dict[str, Any]) -> dict[str, Any]:
    reduced: dict[str, Any] = {
        name: rule[name] for name in ("system", "version", "filter", "valueSet") if name in rule
    }
    if "concept" in rule and rule.get("system") != _SNOMED:
        reduced["concept"] = [{"code": concept["code"]} for concept in rule["concept"]]
    elif "concept" in rule:
        reduced["filter"] = [OMITTED_CODES_FILTER]
    return reduced
