"""Distinguishes the numbered lines of a text from separate findings that are sent as text.

HL7 v2 uses OBX-4 for both, so only the name of the observation and the other results can show which it is.
This only matters for senders that are not declared to send whole texts or reports.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import UNFINISHED, Group
from drivers.fhir.results.identity import TEXT, WITHDRAWN, has_same_code, identifier_value, is_legacy, objects
from drivers.fhir.results.lateness import is_overtaken
from drivers.fhir.updates.server_state import UpdateRejectedError

_ISOLATE: Final = re.compile(r"organism|isolate|pathogen|identified", re.IGNORECASE)  # as in LOINC's names
_SUB_ID: Final = {"text": "Observation sub-ID"}
_OMITS_NUMBERS: Final = (
    "found a corrected text that lacks numbers (OBX-4) of the stored one, which may be separate findings: "
    "repeat those that stay and delete the others with OBX-11 D"
)


def are_separate_findings(lines: Sequence[Resource], others: Sequence[Resource]) -> bool:
    """Return whether the lines name isolates, or their OBX-4 groups them with results such as a count."""
    return any(
        _names_isolate(line) or any(_is_grouped_with(line, other) for other in others) for line in lines
    )


def require_one_text(group: Group) -> None:
    """Reject a correction that omits final texts if they may be separate findings."""
    report, text = group.report, identifier_value(group.resource, TEXT)
    if report is None or all(line.get("status") in {WITHDRAWN, *UNFINISHED} for line in group.obsolete):
        return
    parts = [
        other
        for other in report.observations
        if identifier_value(other.resource, TEXT) == text and group.is_same_section(other.resource)
    ]
    numbers = {_sub_id(part.resource) for part in parts}
    if "" in numbers or is_overtaken(group):
        return
    _require_sequence(numbers)
    # No standard field shows that a text is whole, and neither does a repeated line.
    raise UpdateRejectedError(
        f"{_OMITS_NUMBERS}, or set OBR-25.2 to WHOLE if this sender sends whole texts, or `whole_reports` on "
        "its route if it sends whole reports"
    )


def require_no_gaps(texts: Sequence[Group], omitted: Sequence[Resource]) -> None:
    """Reject a text that is declared to be whole, but lacks a final line before one of its own."""
    for line in (line for line in omitted if line.get("status") not in UNFINISHED):
        numbers = {str(_sub_id(text.resource)) for text in texts if has_same_code(text.resource, line)}
        own = str(_sub_id(line))
        if own.isdecimal() and any(number.isdecimal() and int(number) > int(own) for number in numbers):
            _require_sequence({str(_sub_id(text.resource)) for text in texts} - {""})


def _require_sequence(numbers: AbstractSet[object]) -> None:
    if numbers != {str(number + 1) for number in range(len(numbers))}:
        raise UpdateRejectedError(f"{_OMITS_NUMBERS}, or clear OBX-4 to replace them all")


def _names_isolate(line: Resource) -> bool:
    for concept in objects(line.get("code")):
        codings = objects(concept.get("coding"))
        names = [
            concept.get("text"),
            *(coding.get(name) for coding in codings for name in ("code", "display")),
        ]
        return any(isinstance(name, str) and _ISOLATE.search(name) for name in names)
    return False


def _is_grouped_with(line: Resource, other: Resource) -> bool:
    is_text = identifier_value(other, TEXT) or is_legacy(other) or has_same_code(line, other)
    return not is_text and _sub_id(line) != "" and _sub_id(line) == _sub_id(other)


def _sub_id(line: Resource) -> object:
    return next(
        (
            identifier.get("value")
            for identifier in objects(line.get("identifier"))
            if identifier.get("type") == _SUB_ID
        ),
        "",
    )
