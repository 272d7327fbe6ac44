"""Checks the XHTML of narratives. FHIR R4, "Narrative": txt-1 and txt-2."""

from __future__ import annotations

from typing import Any, Final

from drivers.fhir.fhirpath.narrative import narrative_fault
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.places import ElementPath

RULES: Final = frozenset({"txt-1", "txt-2"})
"""Both have the expression `htmlChecks()`, which does not say what is wrong."""


def check_narrative(value: Any, place: ElementPath, examination: Examination) -> None:
    """A `div` with text, and without what a reader's browser would run."""
    fault = narrative_fault(value)
    if fault == "found no text":  # official examples have none
        examination.report(place, "no text", "some, for a reader", rule="txt-2", is_warning=True)
    elif fault:
        expected = "XHTML with formatting only, in one <div>"
        examination.report(place, fault.removeprefix("found "), expected, rule="txt-1")
