"""Marks the numbers that a null in PID-2, PID-4 or PV1-50 may have deleted.

A stored number does not show its field or its sender, and another sender may need it to find the record.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import identifier_token, identifier_tokens, objects
from drivers.fhir.results.numbers import kind_of
from drivers.fhir.updates.doubts import note_of, with_note
from drivers.fhir.updates.event_times import parse_event_time, times_of
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.sets import with_part_time
from drivers.fhir.updates.visit_lookup import VISIT, visit_numbers

_PART: Final = "identifier:second"  # no resource has it, so deleting it only records the time
_NOTE: Final = "May have been deleted: a later message has a null for such a number, and does not repeat it."


def with_nulled_numbers(
    stored: Resource, incoming: Resource, merged: Resource, instructions: Instructions
) -> Resource:
    """Return a merged Patient or Encounter with a note on each further number that a later null omits."""
    if merged["resourceType"] not in {"Patient", VISIT} or not (nulled := times_of(merged).get(_PART)):
        return merged
    time = parse_event_time(instructions.get("time", [""])[0])
    is_late, is_null = time is not None and time.is_before(nulled), _PART in instructions.get("delete", ())
    before = {identifier_token(number): number for number in objects(stored.get("identifier"))}
    stated, further = identifier_tokens(incoming), _further_numbers(merged)

    def is_deleted(number: Resource) -> bool:
        token = identifier_token(number)
        if is_late:
            return token not in before or bool(note_of(before[token], _NOTE))
        return token not in stated and (is_null or bool(note_of(number, _NOTE)))

    identifiers = [
        with_note(number, _NOTE, _NOTE if is_deleted(number) else "") if number in further else number
        for number in merged["identifier"]
    ]
    is_restored = any(note_of(before.get(token, {}), _NOTE) for token in stated)
    if time is not None and is_restored and not is_late:  # the null is late if it is sent again
        merged = with_part_time(merged, _PART, time)
    return {**merged, "identifier": identifiers}


def _further_numbers(resource: Resource) -> list[Resource]:
    if resource["resourceType"] != VISIT:
        return [number for number in objects(resource.get("identifier")) if number.get("use") == "secondary"]
    numbers = visit_numbers(resource)
    main = next((number for number in numbers if kind_of(number) == "VN"), None)
    return [number for number in numbers if number is not main]
