"""Recognises resources that are published definitions, such as ValueSet, Questionnaire or PlanDefinition."""

from __future__ import annotations

from drivers.fhir.definitions.structure import Structure
from drivers.fhir.validation.examination import Examination


def is_canonical_type(structure: Structure) -> bool:
    """Return whether resources of this type are published definitions."""
    return structure.root.children.keys() >= {"status", "publisher", "date"}


def is_in_definition(examination: Examination) -> bool:
    """Return whether the current resource, or its container, is a published definition."""
    structure = examination.validator.definitions.type(str(examination.scope.container.get("resourceType")))
    return structure is not None and is_canonical_type(structure)
