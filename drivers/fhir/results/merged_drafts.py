"""Ends the results whose next version was filed under another patient number before a merge."""

from __future__ import annotations

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.results.groups import OBSERVATION, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    READING,
    WITHDRAWN,
    has_same_numbers,
    identifier_value,
    is_same_time,
    path_of,
    section_of,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import (
    ended_by,
    has_known_stage,
    is_provisional,
    lacks_original,
    was_sent_before,
)
from drivers.fhir.updates.pending import PendingState


async def end_merged_drafts(state: PendingState) -> None:
    """Compare the results and reports that a transaction moves with those of the surviving patient."""
    for type_ in (OBSERVATION, REPORT):
        moved: dict[str, list[Resource]] = {}
        for address, resource in state.written(type_):
            is_result = identifier_value(resource, KEY) and not identifier_value(resource, READING)
            if is_result and len(filed_under(resource)) > 1 and not state.stated(address):
                for subject in targets(resource, "subject"):
                    moved.setdefault(subject, []).append(resource)
        for subject, resources in moved.items():
            keys = [(KEY, identifier_value(resource, KEY)) for resource in resources]
            await state.lookup.load(type_, keys, subject=subject)
            for key, resource in zip(keys, resources, strict=True):
                for other in state.lookup.with_identifiers(type_, key):
                    # A resource that the transaction writes is either moved too, or matched already.
                    if subject in targets(other, "subject") and not state.is_written(path_of(other)):
                        await _end_replaced(resource, other, state)
                        await _end_replaced(other, resource, state)


async def _end_replaced(older: Resource, newer: Resource, state: PendingState) -> None:
    is_same = section_of(newer) == section_of(older) and has_same_numbers(newer, older)
    is_draft = is_provisional(older) and has_known_stage(older)
    is_revised = lacks_original(newer) and (
        not time_of(newer) or is_same_time(time_of(older), time_of(newer))
    )
    if not (is_same and (is_draft or is_revised) and was_sent_before(older, newer)):
        return
    is_cancellation = newer.get("status") in VOID
    if older["resourceType"] == REPORT and not (is_draft or is_cancellation):
        return  # it lists the results that the correction does not repeat
    for path in (path_of(older), *(targets(older, "result") if is_cancellation else ())):
        if (current := await state.get(path)) and current.get("status") not in VOID:
            state.put(path, current, ended_by(current, newer, WITHDRAWN))
