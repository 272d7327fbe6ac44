"""Prepares a merge: it yields to a newer one in the other direction, and lists follow a changed number."""

from __future__ import annotations

from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import identifier_tokens, objects, path_of, targets
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.patient_numbers import links_of
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.server_state import RequestDeniedError, ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import CLINICAL_STATUSES, INSURANCE, LIST, update_entry
from drivers.fhir.updates.visit_lookup import event_time, part_time


async def merge_charts(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries without reversed merges, and with the list members of a changed number."""
    lookup, entries = ResultLookup(server, entries), list(entries)
    patients = {
        entry.get("fullUrl"): at for at, entry in enumerate(entries) if condition_of(entry, "Patient")
    }
    for at in patients.values():
        for other in [patients[url] for url in successors(entries[at]["resource"]) if url in patients]:
            if await _is_reversed(entries[at], entries[other], server):
                entries[at] = _without_link(entries[at], entries[other])
                entries[other] = _without_link(entries[other], entries[at])
    try:
        members = [
            item for at in patients.values() for item in await _renumbered(entries[at], lookup, server)
        ]
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the chart entries of the merged patient: {error}") from None
    for member, key in members:
        urls = [entry.get("request", {}).get("url") for entry in entries]
        if path_of(member) not in urls:  # otherwise it also follows a renumbered visit
            entries.append(update_entry(member, member))
        at = [*urls, path_of(member)].index(path_of(member))
        change = {"identifier": [{"system": LIST, "value": key}]}
        entries[at] = {
            **entries[at],
            "resource": merge_resource(entries[at]["resource"], change, {}, now_s=0),
        }
    return entries


async def _is_reversed(retired: BundleEntry, survivor: BundleEntry, server: ServerState) -> bool:
    """Return whether a newer merge has retired `survivor` in favour of `retired`."""
    time, paths = event_time(retired), await server.matching("Patient", condition_of(retired, "Patient"))
    for record in await server.matching("Patient", condition_of(survivor, "Patient")):
        if not set(successors(record)).isdisjoint(map(path_of, paths)):
            return bool(time and (merged := part_time(record, "active")) and time.is_before(merged))
    return False


def _without_link(entry: BundleEntry, other: BundleEntry) -> BundleEntry:
    links = [
        link for link in entry["resource"].get("link", ()) if other["fullUrl"] not in targets(link, "other")
    ]
    return {**entry, "resource": with_list(entry["resource"], "link", links)}


async def _renumbered(
    patient: BundleEntry, lookup: ResultLookup, server: ServerState
) -> list[tuple[Resource, str]]:
    """Return the members of the lists of a changed patient number, each with the key of its new list.

    If the new number has that list already, two records are merged, and their lists stay apart.
    """
    owner, *former = update_instructions(patient).get("renumbered", [""])
    records = await merged_records(str(patient.get("fullUrl")), [patient], lookup) if former else ()
    keys = [
        (member, key)
        for type_ in (*CLINICAL_STATUSES, INSURANCE)
        for member in await chart_entries(type_, records, server)
        for system, key in identifier_tokens(member)
        if system == LIST
    ]
    new = [
        (member, f"{key.partition('.')[0]}.{owner}")
        for member, key in keys
        if key.partition(".")[2] in former
    ]
    existing = {key for _, key in keys}
    return [(member, key) for member, key in new if key not in existing]


async def merged_records(
    patient: str, entries: Sequence[BundleEntry], lookup: ResultLookup
) -> frozenset[str]:
    """Return the stored records of the Patient entry with this fullUrl, and of those that it replaces."""
    own = [entry["resource"] for entry in entries if entry.get("fullUrl") == patient]
    urls = [patient, *(url for resource in own for url in links_of(resource, "replaces"))]
    return frozenset[str]().union(*[await lookup.patient_records(url) for url in urls])


def successors(patient: Resource) -> list[str]:
    """Return the references to the records that replace a patient."""
    links = [link for link in objects(patient.get("link")) if link.get("type") == "replaced-by"]
    return [target for link in links for target in targets(link, "other")]
