"""Finds the stored record of a patient who has several numbers, or whose number changes."""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource, objects_in
from drivers.fhir.rest.resources import value_query
from drivers.fhir.results.identity import UNIQUE, identifier_tokens, path_of
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import Number, has_authority
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.parts import assemble_resource, split_resource
from drivers.fhir.updates.patient_details import agrees, contradicts
from drivers.fhir.updates.patient_numbers import (
    find_number,
    identity_of,
    links_of,
    number_condition,
    typed_number,
    with_condition,
)
from drivers.fhir.updates.second_numbers import CheckedLookup, require_record_number, with_moved_number
from drivers.fhir.updates.server_state import ServerState
from gateway.core.documents.clinical_identity import (
    Demographics,
    DoubtfulMatchError,
    Match,
    select_match,
)

_NOT_INHERITED: Final = frozenset({"id", "active", "link", "text"})  # a new record does not inherit these
_CONTRADICTION: Final = (
    "found a patient number that the server has with another date of birth (PID-7, PatientBirthDate) and "
    "another family name (PID-5.1, PatientName): check who is meant, then send a copy with the right number "
    "or details, or correct the server and retry"
)
_TWO_PEOPLE: Final = (
    "found one patient number in two PID segments with different dates of birth (PID-7) and family names "
    "(PID-5.1): check who is meant, then send a copy with the right numbers or details"
)


async def identify_patients(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries, with each Patient entry addressed to the record that the server has for it.

    Raises `DoubtfulMatchError`.
    """
    entries = [await _with_stored_authority(entry, server) for entry in entries]
    entries = [await with_moved_number(entry, server) for entry in entries]
    _require_one_person_per_number(entries)
    patients = {entry.get("fullUrl"): entry for entry in entries if condition_of(entry, "Patient")}
    changed: dict[int, BundleEntry | None] = {}
    added: list[BundleEntry] = []
    for entry in patients.values():
        if links_of(entry["resource"], "replaced-by"):
            continue
        retired = [patients[url] for url in links_of(entry["resource"], "replaces") if url in patients]
        former = [other["resource"] for other in retired]
        lookup = CheckedLookup(entry, former, server)
        addressed = await lookup.address(
            await _readdress_entry(entry, [condition_of(other, "Patient") for other in retired], lookup)
        )
        stored = await server.matching("Patient", condition_of(addressed, "Patient"))
        _require_same_person(entry["resource"], former, stored)
        if entry["request"].get("method") == "POST" and "renames" not in update_instructions(entry):
            await _require_no_contradiction(entry["resource"], stored, server)
        others = [
            token
            for other in patients.values()
            if other is not entry
            for token in identifier_tokens(other["resource"])[:1]
        ]
        addressed = await lookup.mark_numbers(addressed, next(iter(stored), None), others)
        added += lookup.moved_numbers()
        for other in retired:
            prior = await server.matching("Patient", condition_of(other, "Patient"))
            await _require_certain_merge(other, entry, prior, server)
            if len(prior) == len(stored) == 1 and prior[0].get("id") == stored[0].get("id"):
                changed[id(other)] = None  # one record has both numbers, so there is nothing to merge
                addressed = _without(
                    addressed, "link", links_of(addressed["resource"], "replaces")[other["fullUrl"]]
                )
                continue
            await require_record_number(condition_of(other, "Patient"), entry["resource"], server)
            if len(prior) == 1 and not stored and "inherits" in update_instructions(entry):
                addressed = _inheriting(addressed, prior[0])
        changed[id(entry)] = addressed
    return [*(result for entry in entries if (result := changed.get(id(entry), entry)) is not None), *added]


def _require_one_person_per_number(entries: list[BundleEntry]) -> None:
    first: dict[str, Resource] = {}
    for entry in entries:
        if condition := condition_of(entry, "Patient"):
            other = first.setdefault(condition, entry["resource"])
            if contradicts(entry["resource"], other):
                raise DoubtfulMatchError(_TWO_PEOPLE)


async def _require_no_contradiction(patient: Resource, stored: list[Resource], server: ServerState) -> None:
    """Raise `DoubtfulMatchError` if a message that cannot change a patient describes somebody else."""
    for record in stored:
        if contradicts(patient, record):
            lookup = ResultLookup(server, [])
            merged = [await lookup.read(path) for path in await lookup.patient_records(path_of(record))]
            if not any(other and agrees(patient, other) for other in merged):
                raise DoubtfulMatchError(_CONTRADICTION)


async def condition_for_number(number: Number, server: ServerState, patient: Resource | None = None) -> str:
    """Return the condition for a patient number, whether or not it was stored with the authority's OID.

    A record whose details contradict `patient` is not considered. Raises `DoubtfulMatchError`.
    """
    ours, condition = typed_number(number), number_condition(number)
    if not ours.authority or await server.matching("Patient", condition):
        return condition
    candidates = []
    for record in await server.search("Patient", value_query("identifier", ours.value)):
        named = [
            (theirs, stored)
            for stored in objects_in(record, "identifier")
            if (theirs := typed_number(stored)).authority == ours.authority and theirs.value == ours.value
        ]
        is_same = bool(named) and all(ours.compare(theirs) is Match.SAME for theirs, _ in named)
        if is_same and not _details(patient or {}).contradicts(_details(record)):
            candidates.append((Match.SAME, number_condition(named[0][1])))
    return select_match(candidates, noun="record") or condition


def _require_same_person(patient: Resource, retired: list[Resource], stored: list[Resource]) -> None:
    """Raise `DoubtfulMatchError` if a placeholder or family number has led to another person's record."""
    # The identifier that a map derives from a message is no record number.
    numbers = [number for number in objects_in(patient, "identifier") if number.get("system") != UNIQUE]
    patient = {**patient, "identifier": numbers}
    for record in stored:
        # A merge explains why the same person is stored with another record number.
        merged = [] if _details(patient).contradicts(_details(record)) else retired
        if doubt := identity_of(patient, *merged).confirm(identity_of(record)).patient_doubt:
            raise DoubtfulMatchError(doubt)


async def _require_certain_merge(
    retired: BundleEntry, survivor: BundleEntry, prior: list[Resource], server: ServerState
) -> None:
    """Raise `DoubtfulMatchError` if a merge may mean another record than `prior`, which its number finds."""
    former, patient = identity_of(retired["resource"]), survivor["resource"]
    for record in prior:
        _require_same_person(retired["resource"], [], [record])
        if identity_of(record).is_doubtful_merge(former=former, survivor=identity_of(patient)):
            raise DoubtfulMatchError(Match.CONFLICT.patient_doubt)
    old, new = (
        find_number(entry["resource"], condition_of(entry, "Patient")) for entry in (retired, survivor)
    )
    if prior or old is None or new is None or has_authority(old) or old.get("value") == new.get("value"):
        return
    if await server.matching("Patient", number_condition({**new, "value": old.get("value")})):
        raise DoubtfulMatchError(
            "the server has the former patient number with the authority of PID-3, but not with that of "
            "MSH-4: state its authority in MRG-1.4"
        )


async def _with_stored_authority(entry: BundleEntry, server: ServerState) -> BundleEntry:
    primary = condition_of(entry, "Patient")
    number = find_number(entry["resource"], primary) if primary else None
    if number is None or "assigner" not in number or await server.matching("Patient", primary):
        return entry
    condition = await condition_for_number(number, server, entry["resource"])
    return entry if condition == number_condition(number) else with_condition(entry, condition)


async def _readdress_entry(entry: BundleEntry, retired: list[str], server: ServerState) -> BundleEntry:
    """Return the entry without retired numbers, addressed by another of its numbers if the server knows only
    that one.
    """
    primary = condition_of(entry, "Patient")
    stored = await server.matching("Patient", primary)
    candidates: dict[str, str] = {}  # a condition for each record that may be this patient
    for condition in update_instructions(entry).get("numbers", ()):
        number = find_number(entry["resource"], condition)
        if condition == primary or number is None or any(find_number(record, condition) for record in stored):
            continue
        owners = [] if condition in retired else await server.matching("Patient", condition)
        if condition in retired or any(links_of(owner, "replaced-by") for owner in owners):
            entry = _without(entry, "identifier", number)  # the number must keep identifying a single record
        elif (
            len(owners) == 1
            and not _details(entry["resource"]).contradicts(_details(owners[0]))
            and (retired or not _is_other_record(entry["resource"], owners[0]))
        ):
            candidates.setdefault(str(owners[0].get("id")), condition)
    if stored or len(candidates) != 1:
        return entry
    (condition,) = candidates.values()
    return with_condition(entry, condition)


def _is_other_record(incoming: Resource, stored: Resource) -> bool:
    ours, theirs = identity_of(incoming), identity_of(stored)
    return ours.compare(theirs) is Match.DIFFERENT and ours.contradicts(theirs)


def _details(patient: Resource) -> Demographics:
    names = (f"{name.get('family')} {name.get('given', [])[:1]}" for name in objects_in(patient, "name"))
    return Demographics(str(patient.get("birthDate") or ""), frozenset(map(str.casefold, names)))


def _inheriting(entry: BundleEntry, prior: Resource) -> BundleEntry:
    """Return the entry for a new record, plus the data from the retired record that the message lacks."""
    inherited = assemble_resource(
        element
        for element in split_resource(prior)
        if element.path[0] not in _NOT_INHERITED
        and not (element.path[0] == "identifier" and element.is_member)
    )
    inherited.get("meta", {}).pop("source", None)  # without event times, the current time does not matter
    resource = merge_resource(inherited, entry["resource"], update_instructions(entry), now_s=0)
    new_identifiers = objects_in(entry["resource"], "identifier")
    resource.get("identifier", []).sort(key=lambda identifier: identifier not in new_identifiers)
    return {**entry, "resource": resource}


def _without(entry: BundleEntry, key: str, item: Resource) -> BundleEntry:
    resource = {**entry["resource"], key: [element for element in entry["resource"][key] if element != item]}
    return {**entry, "resource": {name: value for name, value in resource.items() if value != []}}
