"""Names for the rules that the specification leaves unnamed, derived from the ElementDefinition.

Examples: `min 1 of Patient.link.other`, `type date`, `required binding
http://hl7.org/fhir/ValueSet/administrative-gender|4.0.1`. Invariants already have a name, such as pat-1.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.fhir.definitions.structure import Element

SHAPES: Final = ("type ", "max ", "ele-1")
"""Name prefixes of the rules that a value of the wrong JSON type violates."""

JSON_FORM: Final = "JSON representation"
XML_FORM: Final = "XML representation"
IN_BUNDLES: Final = "references in Bundles"
FULL_URL: Final = "definition of Bundle.entry.fullUrl"
CONTAINED: Final = "contained resources"
_ISSUE_TYPES: Final[Mapping[str, str]] = {
    "JSON": "structure",
    "XML": "structure",
    "min": "required",
    "max": "structure",
    "elements": "structure",
    "closed": "structure",
    "ordered": "structure",
    "context": "structure",
    "isModifier": "structure",
    "type": "value",
    "fixed": "value",
    "pattern": "value",
    "minValue": "value",
    "maxValue": "value",
    "maxLength": "value",
    "minLength": "value",
    "regex": "value",
    "codes": "code-invalid",
    "required": "code-invalid",
    "extensible": "code-invalid",
    "maxValueSet": "code-invalid",
}


def rule_name(element: Element, constraint: str) -> str:
    """Return a rule name such as `min 1 of Patient.name`.

    A profile's rule ends with its URL: `… in http://…`.
    """
    suffix = f" in {element.profile}" if element.profile else ""
    return f"{constraint} of {element.id}{suffix}"


def issue_type(rule: str) -> str:
    """Return the issue-type code for a finding with this rule, which may be empty."""
    if not rule:
        return "invalid"
    return _ISSUE_TYPES.get(rule.partition(" ")[0], "invalid" if " " in rule else "invariant")
