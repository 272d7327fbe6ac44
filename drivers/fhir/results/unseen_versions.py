"""Marks what a message may have replaced if the server's searches had found its earlier version in time."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import OBSERVATION, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    READING,
    has_other_sender,
    identifier_value,
    path_of,
    section_of,
    targets,
)
from drivers.fhir.results.lateness import is_final, is_provisional, lacks_original, was_sent_before
from drivers.fhir.results.order_changes import is_draft, valid_results
from drivers.fhir.updates.doubts import with_note
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import ServerState

_OUTDATED: Final = "May be outdated: this result or its report has another version, with another time."


async def mark_unseen_versions(
    created: Collection[str], seen: Collection[str], server: ServerState
) -> list[BundleEntry]:
    """Return the updates that add the notes.

    `created` has the paths of a transaction's new results and reports, and `seen` of what it had found.
    """
    entries: list[BundleEntry] = []
    state = PendingState(entries, [], server)
    for path in created:
        new = await state.lookup.read(path) or {}
        for other in await _versions(new, state):
            if path_of(other) in seen or path_of(other) in created:
                continue
            earlier, later = (new, other) if was_sent_before(new, other) else (other, new)
            if is_provisional(later) and is_final(earlier):
                await _mark(later, earlier, state)
            elif is_provisional(earlier) or lacks_original(later):
                await _mark(earlier, later, state)
    return entries


async def _versions(new: Resource, state: PendingState) -> list[Resource]:
    """Return the patient's resources with the key of a new one. A device's values are a series."""
    key, subject = identifier_value(new, KEY), next(iter(targets(new, "subject")), "")
    if not key or identifier_value(new, READING):
        return []
    lookup, type_ = state.lookup, new["resourceType"]
    await lookup.load(type_, [(KEY, key)], subject=subject)
    found = await lookup.filter_by_patient(subject, lookup.with_identifiers(type_, (KEY, key)))
    return [item for item in found if section_of(item) == section_of(new) and not has_other_sender(item, new)]


async def _mark(outdated: Resource, version: Resource, state: PendingState) -> None:
    """Add the note to a result, or to those of a report that its other version ends without naming them."""
    paths = [path_of(outdated)] if outdated["resourceType"] == OBSERVATION else []
    if outdated["resourceType"] == REPORT and not is_provisional(version):
        results = await valid_results(outdated, state)
        paths = [path for path, item in results.items() if is_draft(item) or version.get("status") in VOID]
    for path in paths:
        if (result := await state.get(path)) and result.get("status") not in VOID:
            state.put(path, result, with_note(result, _OUTDATED, _OUTDATED))
