"""Gives the allergies, diagnoses and other chart entries of a merged patient to the surviving one."""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import CHART_TYPES, patient_references, with_patients
from drivers.fhir.results.identity import identifier_tokens, identifier_value, objects, path_of, targets
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.event_times import EventTime
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.server_state import RequestDeniedError, ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import CLINICAL_STATUSES, INSURANCE, update_entry, with_part_time
from drivers.fhir.updates.visit_lookup import event_time, part_time

LIST: Final = "urn:edge-gateway:list"  # its values are `NAME.OWNER`, where OWNER stands for a patient number
MERGED: Final = "merged"  # in `meta.source`: the time of the merge that gave an entry to its patient


async def merge_charts(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries, with updates of the chart entries of each patient that they retire."""
    lookup = ResultLookup(server, entries)
    new: dict[str, str] = {}
    times: dict[str, EventTime | None] = {}
    for entry in entries:
        for url in successors(entry["resource"]) if condition_of(entry, "Patient") else ():
            retired = await lookup.patient_records(str(entry.get("fullUrl")))
            survivor, *paths = await _survivor_of_merge(entry, url, lookup, server)
            new |= dict.fromkeys(retired.difference([survivor], paths), survivor)
            times |= dict.fromkeys(retired, event_time(entry))
    try:
        stored = [resource for type_ in CHART_TYPES for resource in await chart_entries(type_, new, server)]
        lists = await _renumbered_lists(entries, stored, lookup, server)
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the chart entries of the merged patient: {error}") from None
    changes = {path_of(resource): resource for resource in [*stored, *(member for member, _ in lists)]}
    if not changes:
        return entries
    entries = list(entries)
    changed = {
        str(request.get("url")): at
        for at, item in enumerate(entries)
        for request in objects(item.get("request"))
    }
    for path, original in changes.items():
        if (at := changed.get(path)) is None:  # otherwise it also follows a renumbered visit
            at = len(entries)
            entries.append(update_entry(original, original))
        resource = entries[at]["resource"]
        resource = merge_resource(resource, with_patients(resource, new), {}, now_s=0)
        if keys := [{"system": LIST, "value": key} for member, key in lists if path_of(member) == path]:
            resource = merge_resource(resource, {"identifier": keys}, {}, now_s=0)
        time = next(filter(None, map(times.get, patient_references(original))), None)
        if time and identifier_value(resource, LIST):
            resource = with_part_time(resource, MERGED, time)
        entries[at] = {**entries[at], "resource": resource}
    return entries


async def _survivor_of_merge(
    retired: BundleEntry, patient: str, lookup: ResultLookup, server: ServerState
) -> list[str]:
    """As `surviving_record`, but a newer merge in the opposite direction makes `patient` the survivor."""
    addresses = await surviving_record(patient, lookup, server)
    if addresses[0] not in map(path_of, await server.matching("Patient", condition_of(retired, "Patient"))):
        return addresses
    records = await server.matching("Patient", lookup.patient_condition(patient))
    time, merged = event_time(retired), part_time(records[0], "active")
    return addresses if time and merged and time.is_before(merged) else [patient, *map(path_of, records)]


async def _renumbered_lists(
    entries: list[BundleEntry], merged: list[Resource], lookup: ResultLookup, server: ServerState
) -> list[tuple[Resource, str]]:
    """Return the members of the lists of a changed patient number, each with the key of its new list.

    If the new number has that list already, two records are merged, and their lists stay apart.
    """
    found: list[tuple[Resource, str]] = []
    for entry in entries:
        owner, *former = update_instructions(entry).get("renumbered", [""])
        if not former:
            continue
        records = await lookup.patient_records(str(entry.get("fullUrl")))
        types = (*CLINICAL_STATUSES, INSURANCE)
        own = [item for type_ in types for item in await chart_entries(type_, records, server)]
        keys = [
            (item, key)
            for item in [*merged, *own]
            for system, key in identifier_tokens(item)
            if system == LIST
        ]
        existing = {key for _, key in keys}
        for item, key in keys:
            name, _, old = key.partition(".")
            if old in former and f"{name}.{owner}" not in existing:
                found.append((item, f"{name}.{owner}"))
    return found


async def surviving_record(patient: str, lookup: ResultLookup, server: ServerState) -> list[str]:
    """Return the addresses of the record that has replaced a Patient entry, or else the entry's own.

    `patient` is the entry's fullUrl. The first address is the one for references.
    """
    condition = lookup.patient_condition(patient)
    records = await server.matching("Patient", condition) if condition else []
    own = [patient, *map(path_of, records)]
    chain, record = own[1:], next(iter(records), None)
    while record is not None and (following := successors(record)):
        if following[0] in chain:  # merged in both directions
            return own
        if (record := await lookup.read(following[0])) is not None:
            chain.append(following[0])
    return chain[-1:] if len(chain) > len(records) else own


def successors(patient: Resource) -> list[str]:
    """Return the references to the records that replace a patient."""
    links = [link for link in objects(patient.get("link")) if link.get("type") == "replaced-by"]
    return [target for link in links for target in targets(link, "other")]
