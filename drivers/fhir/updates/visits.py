"""Separates the visits of different patients that have the same visit number.

The maps identify a visit by its number alone, because the patient's number can change. If a sender reuses the
number for another patient, that visit gets an identifier of its own instead of being merged into the first.
"""

from __future__ import annotations

import uuid
from typing import Any, Final

from drivers.fhir.definitions.resource import ID, Resource
from drivers.fhir.rest.resources import URI_SYSTEM
from drivers.fhir.updates.instructions import Entry, update_instructions
from drivers.fhir.updates.server_state import ServerState

_CONDITION: Final = f"identifier={URI_SYSTEM}|"


async def separate_visits(entries: list[Entry], server: ServerState) -> list[Entry]:
    """Return the entries, with a new identifier for each visit that the server has for another patient."""
    patients = {entry.get("fullUrl"): condition_of(entry, "Patient") for entry in entries}
    separated = []
    for entry in entries:
        visit = condition_of(entry, "Encounter")
        patient = patients.get(_reference(entry["resource"].get("subject"))) if visit else None
        is_fixed = patient and visit.startswith(_CONDITION) and "moves" not in update_instructions(entry)
        if patient and is_fixed and await _belongs_to_other_patient(visit, patient, server):
            separated.append(_rename_entry(entry, visit.removeprefix(_CONDITION), patient))
        else:
            separated.append(entry)
    return separated


async def _belongs_to_other_patient(visit: str, patient: str, server: ServerState) -> bool:
    visits = await server.matching("Encounter", visit)
    owner_id = _patient_id(visits[0].get("subject")) if len(visits) == 1 else ""
    if not owner_id:
        return False
    patients = await server.matching("Patient", patient)
    if any(patient.get("id") == owner_id for patient in patients):
        return False
    owner = await server.read("Patient", owner_id)
    if owner is None:
        return False
    return not patients or (await _successors(owner, server)).isdisjoint(
        await _successors(patients[0], server)
    )


async def _successors(patient: Resource, server: ServerState) -> set[str]:
    """Return the ids of a patient and of all records that it was merged into."""
    ids, waiting = {str(patient.get("id"))}, [patient]
    while waiting:
        links = waiting.pop().get("link")
        for link in links if isinstance(links, list) else ():
            is_successor = isinstance(link, dict) and link.get("type") == "replaced-by"
            id_ = _patient_id(link.get("other")) if is_successor else ""
            if id_ and id_ not in ids:
                ids.add(id_)
                if (successor := await server.read("Patient", id_)) is not None:
                    waiting.append(successor)
    return ids


def _rename_entry(entry: Entry, old: str, patient: str) -> Entry:
    new = uuid.uuid5(uuid.NAMESPACE_URL, f"{old} {patient}").urn
    identifiers = [
        {**identifier, "value": new}
        if isinstance(identifier, dict) and identifier.get("value") == old
        else identifier
        for identifier in entry["resource"].get("identifier", ())
    ]
    request = {
        key: value.replace(old, new) if isinstance(value, str) else value
        for key, value in entry["request"].items()
    }
    return {**entry, "resource": {**entry["resource"], "identifier": identifiers}, "request": request}


def condition_of(entry: Entry, type_: str) -> str:
    """Return the condition of an entry that creates or updates a resource of this type, if any."""
    request, resource = entry.get("request"), entry.get("resource")
    if (
        not isinstance(request, dict)
        or not isinstance(resource, dict)
        or resource.get("resourceType") != type_
    ):
        return ""
    return str(request.get("ifNoneExist") or str(request.get("url")).partition("?")[2])


def _reference(value: Any) -> str:
    return str(value.get("reference", "")) if isinstance(value, dict) else ""


def _patient_id(reference: Any) -> str:
    _, separator, rest = _reference(reference).rpartition("Patient/")
    id_ = rest.partition("/")[0]
    return id_ if separator and ID.fullmatch(id_) else ""
