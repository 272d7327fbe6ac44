"""Ends the unfinished results whose next version was filed under another number before a merge."""

from __future__ import annotations

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.results.groups import OBSERVATION, REPORT
from drivers.fhir.results.identity import (
    KEY,
    READING,
    WITHDRAWN,
    has_same_numbers,
    identifier_value,
    path_of,
    section_of,
    targets,
)
from drivers.fhir.results.lateness import has_known_stage, is_provisional, was_sent_before
from drivers.fhir.updates.pending import PendingState


async def end_merged_drafts(state: PendingState) -> None:
    """Compare the results and reports that a transaction moves with those of the surviving patient."""
    for type_ in (OBSERVATION, REPORT):
        moved: dict[str, list[Resource]] = {}
        for address, resource in state.written(type_):
            is_result = identifier_value(resource, KEY) and not identifier_value(resource, READING)
            for subject in targets(resource, "subject") if is_result else ():
                if len(filed_under(resource)) > 1 and not state.instructions(address):
                    moved.setdefault(subject, []).append(resource)
        for subject, resources in moved.items():
            keys = [(KEY, identifier_value(resource, KEY)) for resource in resources]
            await state.lookup.load(type_, keys, subject=subject)
            for key, resource in zip(keys, resources, strict=True):
                same = state.lookup.with_identifiers(type_, key)
                for other in await state.lookup.filter_by_patient(subject, same):
                    await _end_draft(resource, other, state)
                    await _end_draft(other, resource, state)


async def _end_draft(draft: Resource, newer: Resource, state: PendingState) -> None:
    is_same = section_of(newer) == section_of(draft) and has_same_numbers(newer, draft)
    is_draft = is_provisional(draft) and has_known_stage(draft) and was_sent_before(draft, newer)
    if is_same and is_draft and filed_under(newer) != filed_under(draft):
        current = await state.get(path_of(draft)) or draft
        # With the newer time, the draft's message does not bring it back.
        meta = {**current["meta"], "source": newer["meta"]["source"]}
        state.put(path_of(draft), current, {**current, "status": WITHDRAWN, "meta": meta})
