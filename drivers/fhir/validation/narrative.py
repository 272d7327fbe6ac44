"""Checks the XHTML of narratives. FHIR R4, "Narrative": txt-1 and txt-2."""

from __future__ import annotations

from typing import Any, Final

from drivers.fhir.fhirpath.narrative import narrative_error
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.locations import ElementPath

RULES: Final = frozenset({"txt-1", "txt-2"})
"""The narrative invariants. Both have the expression `htmlChecks()`, which does not say what is wrong."""


def check_narrative(value: Any, path: ElementPath, examination: Examination) -> None:
    """Check that a narrative is a `div` with text and without active content that a browser would run."""
    error = narrative_error(value)
    if error == "found no text":  # only a warning, because some official examples have no text
        examination.report(path, "no text", "some human-readable text", rule="txt-2", is_warning=True)
    elif error:
        expected = "XHTML with formatting only, in one <div>"
        examination.report(path, error.removeprefix("found "), expected, rule="txt-1")
