"""Validates a resource and sorts the findings by severity."""

from __future__ import annotations

from typing import Any, NamedTuple

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.validation.files import standard_validator
from drivers.fhir.validation.locations import format_path
from drivers.fhir.validation.validator import Validator


class Outcome(NamedTuple):
    """The paths of the findings, without the resource type and without the advice to add a narrative."""

    errors: list[str]
    warnings: list[str]
    unchecked: list[str]


def outcome(resource: dict[str, Any], *definitions: dict[str, Any]) -> Outcome:
    """Validate against the standard, or against these definitions too."""
    urls = [definition["url"] for definition in definitions]
    validator = Validator(Definitions(definitions), urls) if definitions else standard_validator()
    examination = validator.examine(resource)
    faults = [fault for fault in examination.faults if fault.rule != "dom-6"]
    return Outcome(
        [format_path(fault.steps[1:]) for fault in faults if not fault.is_warning],
        [format_path(fault.steps[1:]) for fault in faults if fault.is_warning],
        [format_path(item.steps[1:]) for item in examination.unchecked.values()],
    )


def narrative(content: str, attributes: str = "") -> dict[str, str]:
    div = f'<div xmlns="http://www.w3.org/1999/xhtml" {attributes}>{content}</div>'
    return {"status": "generated", "div": div}
