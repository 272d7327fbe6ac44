"""Addresses each Encounter entry to the visit that the server has for its patient.

The maps derive a visit's identifier from its number alone, because the patient's number can change. If
another visit has that identifier, a new visit gets one of its own.
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import visit_references, with_visits
from drivers.fhir.results.identity import UNIQUE, identifier_value, objects, targets, with_identifier_values
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import stored_form, with_stored_authorities
from drivers.fhir.results.orders import MOVED
from drivers.fhir.updates.instructions import (
    BundleEntry,
    condition_of,
    update_instructions,
    without_instructions,
)
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.visit_events import has_event
from drivers.fhir.updates.visit_lookup import (
    MOVED_FROM,
    VISIT,
    accounts_of,
    find_visits,
    holders_of,
    is_retired,
    single_visit,
    survivor_of,
    unique_of,
    visit_numbers,
    with_account,
    with_number,
)
from gateway.core.documents.clinical_identity import DoubtfulMatchError


async def identify_visits(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries with their visits addressed. Raises `DoubtfulMatchError`."""
    lookup = ResultLookup(server, entries)
    identified, omitted, delivered = list[BundleEntry](), set[object](), list[BundleEntry]()
    for entry in entries:
        patient = patient_of_visit(entry)
        if not lookup.patient_condition(patient) or "moves" in update_instructions(entry):
            identified.append(entry)
            continue
        is_reference = entry["request"].get("method") == "POST"  # from an order or result
        action = update_instructions(entry).get("action")
        is_mention = action == ["mention"]
        # Registrations are rarely ended, and must not block every later update of the patient.
        is_incidental = is_reference or ((is_mention or not action) and "period" not in entry["resource"])
        visits = [] if is_reference and is_mention else await find_visits(entry, patient, lookup)
        if (is_mention and not visits) or (is_incidental and len(visits) > 1):
            omitted.add(entry.get("fullUrl"))  # the message does not say which visit it is from
            continue
        visit = single_visit(visits) or await _moved_visit(entry["resource"], patient, lookup)
        if visit is None:
            identified.append(await as_new_visit(entry, lookup))
        elif (is_retired(visit) or not visits) and await _is_repeated(entry, visit, entries, server):
            condition = condition_of(for_stored_visit(entry, visit), VISIT)
            request = {"method": "POST", "url": VISIT, "ifNoneExist": condition}  # it changes nothing
            identified.append({**without_instructions(entry), "request": request})
            delivered += _data_of(entry, entries)
        elif visits:
            identified.append(await _for_survivor(entry, visit, lookup))
        else:
            raise DoubtfulMatchError(MOVED.format("visit"))
    identified = [entry for entry in identified if entry not in delivered]
    return [_without_visits(entry, omitted) for entry in identified] if omitted else identified


def patient_of_visit(entry: BundleEntry) -> str:
    """Return the subject of an entry that addresses a visit by its derived identifier, or an empty string."""
    condition = condition_of(entry, VISIT)
    if not condition or condition != f"identifier={UNIQUE}|{identifier_value(entry['resource'], UNIQUE)}":
        return ""
    return next(iter(targets(entry["resource"], "subject")), "")


def for_stored_visit(entry: BundleEntry, visit: Resource) -> BundleEntry:
    """Return the entry with the identifier of a stored visit, and with the authorities that it omits."""
    resource = with_stored_authorities(entry["resource"], visit, "VN", "")
    for index, account in enumerate(objects(resource.get("account"))):
        if "identifier" in account and "assigner" not in account["identifier"]:
            resource["account"] = list(resource["account"])
            number = stored_form(account["identifier"], accounts_of(visit))
            resource["account"][index] = {**account, "identifier": number}
    values = {unique_of(resource): unique_of(visit)} if unique_of(resource) else {}
    return with_identifier_values({**entry, "resource": resource}, values)


async def as_new_visit(entry: BundleEntry, lookup: ResultLookup) -> BundleEntry:
    """Return the entry with an identifier that no other visit has."""
    resource, patient = entry["resource"], patient_of_visit(entry)
    original = unique = identifier_value(resource, UNIQUE)
    is_account = bool(accounts_of(resource)) and not visit_numbers(resource)
    while holders := await holders_of(unique, lookup):
        has_owner = any(target.startswith("Patient/") for target in targets(holders[0], "subject"))
        if not has_owner or (not is_account and await lookup.filter_by_patient(patient, holders)):
            break
        unique = uuid.uuid5(uuid.NAMESPACE_URL, f"{unique} {lookup.patient_condition(patient)}").urn
    return with_identifier_values(entry, {original: unique})


async def _for_survivor(entry: BundleEntry, visit: Resource, lookup: ResultLookup) -> BundleEntry:
    survivor = await survivor_of(visit, lookup)
    if survivor is visit:
        return for_stored_visit(entry, visit)
    if not await lookup.filter_by_patient(patient_of_visit(entry), [survivor]):
        raise DoubtfulMatchError(MOVED.format("visit"))
    if entry["request"].get("method") != "POST":  # a cancellation of the duplicate must not end the survivor
        raise DoubtfulMatchError("found a visit number that was merged or changed, expected the current one")
    return for_stored_visit(entry, survivor)


async def _moved_visit(resource: Resource, patient: str, lookup: ResultLookup) -> Resource | None:
    """Return the visit that a message means, if that was moved from its patient to another."""
    tokens = [(MOVED_FROM, path) for path in sorted(await lookup.patient_records(patient))]
    await lookup.load(VISIT, tokens)
    moved = lookup.with_identifiers(VISIT, *tokens)
    if numbers := visit_numbers(resource):
        return with_number(numbers[0], moved)
    same = [visit for visit in moved if unique_of(visit) == unique_of(resource)]
    in_account = (visit for account in accounts_of(resource) for visit in with_account(account, moved))
    return same[0] if same else next(in_account, None)


async def _is_repeated(
    entry: BundleEntry, visit: Resource, entries: Sequence[BundleEntry], server: ServerState
) -> bool:
    """Return whether the server has the event of an ADT message, and all its data about the visit."""
    if not has_event(visit, entry["resource"], update_instructions(entry)):
        return False
    for other in _data_of(entry, entries):
        type_ = other["resource"]["resourceType"]
        if not ((condition := condition_of(other, type_)) and await server.matching(type_, condition)):
            return False
    return True


def _data_of(visit: BundleEntry, entries: Sequence[BundleEntry]) -> list[BundleEntry]:
    return [entry for entry in entries if visit.get("fullUrl") in visit_references(entry.get("resource", {}))]


def _without_visits(entry: BundleEntry, urls: set[object]) -> BundleEntry:
    resource = entry.get("resource")
    if not isinstance(resource, dict) or urls.isdisjoint(visit_references(resource)):
        return entry
    return {**entry, "resource": with_visits(resource, dict.fromkeys(map(str, urls), ""))}
