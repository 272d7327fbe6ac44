"""Rejects messages that treat patients as separate while the server has them merged.

The gateway cannot undo a merge, because no message says to whom the data since the merge belong.
"""

from __future__ import annotations

from drivers.fhir.definitions.resource import Resource, objects_in
from drivers.fhir.results.identity import identifier_tokens, path_of, targets
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.patient_details import agrees, contradicts
from drivers.fhir.updates.patient_links import SEE_ALSO
from drivers.fhir.updates.server_state import ServerState, UpdateRejectedError
from drivers.fhir.updates.visit_lookup import event_time, find_visits, part_time
from drivers.fhir.updates.visits import patient_of_visit


async def require_separate_patients(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Check the Patient entries that have the instruction `action`, and return all entries unchanged."""
    unlinked: list[Resource] = []
    for entry in entries:
        action, condition = update_instructions(entry).get("action"), condition_of(entry, "Patient")
        for record in await server.matching("Patient", condition) if action and condition else ():
            if action == ["unlink"]:
                unlinked.append(record)
            elif action == ["register"] and await _is_reinstated(entry, record, entries, server):
                raise UpdateRejectedError(
                    "found a new registration of a patient whom the server has merged into another: correct "
                    "PID-3, or undo the merge on the server, then retry"
                )
    paths = set(map(path_of, unlinked))
    links = [
        link for record in unlinked for link in objects_in(record, "link") if link.get("type") != SEE_ALSO
    ]
    is_linked = any(len(paths) == 1 or paths.intersection(targets(link, "other")) for link in links)
    if is_linked or len(paths) < len(unlinked):
        raise UpdateRejectedError(
            "found a request to unlink patients whom the server has merged: separate their records "
            "and data on the server, then retry"
        )
    return entries


async def _is_reinstated(
    entry: BundleEntry, record: Resource, entries: list[BundleEntry], server: ServerState
) -> bool:
    """Return whether a registration follows a merge, and names neither the survivor nor a visit.

    A new visit counts only if the message does not describe a third person.
    """
    links = [link for link in objects_in(record, "link") if link.get("type") == "replaced-by"]
    if not links:
        return False
    registered, merged = event_time(entry), part_time(record, "active")
    if registered and merged and not merged.is_before(registered):
        return False
    lookup, url = ResultLookup(server, entries), str(entry.get("fullUrl"))
    survivors = [await lookup.read(path) for link in links for path in targets(link, "other")]
    patient, known = entry["resource"], [record, *filter(None, survivors)]
    is_stranger = any(contradicts(patient, other) for other in known) and not any(
        agrees(patient, other) for other in known
    )
    for visit in entries:
        if patient_of_visit(visit) == url and (not is_stranger or await find_visits(visit, url, lookup)):
            return False
    others = set(identifier_tokens(entry["resource"])).difference(identifier_tokens(record))
    return all(others.isdisjoint(identifier_tokens(survivor or {})) for survivor in survivors)
