"""Marks what a message may have replaced if the server's searches had found its earlier version in time."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import OBSERVATION, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    READING,
    UNIQUE,
    has_other_sender,
    identifier_value,
    objects,
    path_of,
    section_of,
    targets,
)
from drivers.fhir.results.lateness import is_final, is_provisional, lacks_original, was_sent_before
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.order_changes import is_draft, valid_results
from drivers.fhir.updates.doubts import with_note
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import ServerState

_OUTDATED: Final = "May be outdated: this result or its report has another version, with another time."


async def mark_unseen_versions(
    source: Sequence[BundleEntry], created: Collection[str], seen: Collection[str], server: ServerState
) -> list[BundleEntry]:
    """Return the updates that add the notes.

    `source` has the entries of a delivered message, `created` the paths of what it is known to have created,
    and `seen` those of what it had found.
    """
    entries: list[BundleEntry] = []
    state = PendingState(entries, [], server)
    stored = await _stored_results(source, created, state.lookup)
    own = {path: item for path, item in stored.items() if path not in seen}
    for type_, subject in {(item["resourceType"], _subject(item)) for item in own.values()}:
        keys = [(KEY, identifier_value(item, KEY)) for item in own.values() if item["resourceType"] == type_]
        await state.lookup.load(type_, keys, subject=subject)
    for new in own.values():
        for other in await _versions(new, state.lookup):
            if path_of(other) in seen or path_of(other) in own:
                continue
            earlier, later = (new, other) if was_sent_before(new, other) else (other, new)
            if is_provisional(later) and is_final(earlier):
                await _mark(later, earlier, state)
            elif is_provisional(earlier) or lacks_original(later):
                await _mark(earlier, later, state)
    return entries


async def _stored_results(
    source: Sequence[BundleEntry], created: Collection[str], lookup: ResultLookup
) -> dict[str, Resource]:
    """Return a message's stored results and reports by path. A device's values are a series."""
    stated, found = [item for entry in source for item in objects(entry.get("resource"))], list[Resource]()
    for type_ in (REPORT, OBSERVATION):
        tokens = [(UNIQUE, identifier_value(item, UNIQUE)) for item in stated if _has_versions(item, type_)]
        await lookup.load(type_, tokens)
        found += lookup.with_identifiers(type_, *tokens)
    found += [await lookup.read(path) or {} for path in created]  # a lookup can change derived identifiers
    return {path_of(item): item for item in found if _has_versions(item, str(item.get("resourceType")))}


def _has_versions(item: Resource, type_: str) -> bool:
    is_keyed = all(identifier_value(item, system) for system in (KEY, UNIQUE))
    return item.get("resourceType") == type_ and is_keyed and not identifier_value(item, READING)


def _subject(item: Resource) -> str:
    return next(iter(targets(item, "subject")), "")


async def _versions(new: Resource, lookup: ResultLookup) -> list[Resource]:
    """Return the patient's loaded resources with the key of a new one."""
    keyed = lookup.with_identifiers(new["resourceType"], (KEY, identifier_value(new, KEY)))
    found = await lookup.filter_by_patient(_subject(new), keyed)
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
