"""Addresses each entry of a chart, such as an allergy or an appointment, to the version that the server has.

The identifier in an entry's condition depends on the patient's number, which merges and moves change. So the
maps add identifiers that do not: the sender's numbers for the entry, and a digest of what it is about.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import CHART_TYPES, patient_references, visit_references
from drivers.fhir.results.identity import (
    UNIQUE,
    WITHDRAWN,
    identifier_tokens,
    identifier_value,
    objects,
    path_of,
    with_identifier_values,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.orders import MOVED
from drivers.fhir.updates.appointments import with_other_resources
from drivers.fhir.updates.chart_lookup import chart_entries, visit_addresses
from drivers.fhir.updates.chart_merges import merged_records, successors
from drivers.fhir.updates.doubts import CHECK, with_note
from drivers.fhir.updates.event_times import EventTime
from drivers.fhir.updates.former_lists import former_list_keys
from drivers.fhir.updates.instructions import (
    BundleEntry,
    condition_of,
    has_instructions,
    update_instructions,
    with_instructions,
)
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import with_stored_times
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import (
    ALLERGY,
    CLINICAL_STATUSES,
    INACTIVE,
    LIST,
    LISTED,
    MENTION,
    MERGED,
    status_codes,
    update_entry,
)
from drivers.fhir.updates.visit_lookup import event_time, part_time
from gateway.core.documents.clinical_identity import DoubtfulMatchError

_PREFIX: Final = "urn:edge-gateway:entry:"
CONTENT: Final = f"{_PREFIX}content"
_NUMBER: Final = f"{_PREFIX}number"
ADDENDUM: Final = "urn:edge-gateway:addendum"
_CLINICAL, _VERIFICATION = "clinicalStatus", "verificationStatus"
_NO_DETAILS: Final = frozenset({"id", "meta", "text", "identifier", "patient", "code", _CLINICAL})
_OF_ONE_VISIT: Final = frozenset({"Condition", "Procedure"})  # senders number these within a visit


class _Incoming(NamedTuple):
    """An entry of the transaction, with the stored resources that it may be a version of."""

    entry: BundleEntry
    candidates: list[Resource]
    records: frozenset[str]  # of its patient
    is_retired: bool  # it came with a retired patient number
    has_taken_number: bool = False  # see `ResultLookup.has_taken_number`


async def identify_chart_entries(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries with those of a chart addressed. Raises `DoubtfulMatchError`."""
    numbers = [number for number, entry in enumerate(entries) if _is_chart_entry(entry)]
    if not numbers:
        return entries
    lookup = ResultLookup(server, entries)
    # the entries that an earlier step has added for a merge or a move
    followers = {
        path_of(resource): number
        for number, entry in enumerate(entries)
        for resource in objects(entry.get("resource"))
        if resource.get("resourceType") in CHART_TYPES and "id" in resource and not has_instructions(entry)
    }
    moving = {path: entries[number]["resource"] for path, number in followers.items()}
    incoming = {
        number: await _incoming(entries[number], moving, entries, lookup, server) for number in numbers
    }
    matches = _match(incoming)
    used = {identifier_value(stored, UNIQUE) for stored in matches.values()}
    result = dict(enumerate(entries))
    for number, item in incoming.items():
        if (stored := matches.get(number)) is None:
            result[number] = await _as_new(
                item._replace(entry=with_other_resources(_as_late_draft(item), {})), used, server
            )
            continue
        values = {identifier_value(item.entry["resource"], UNIQUE): identifier_value(stored, UNIQUE)}
        entry = with_other_resources(with_identifier_values(item.entry, values), stored)
        result[number] = entry = _with_one_status(entry, stored)
        if (at := followers.get(path_of(stored))) is not None:  # a transaction changes a resource only once
            merged = merge_resource(stored, entry["resource"], update_instructions(entry), now_s=0)
            result[at] = {**result[at], "resource": merged}
            del result[number]
    taken = {*followers, *map(path_of, matches.values())}
    others = {
        path_of(stored): _changed(stored, change, item.entry)
        for item in incoming.values()
        for stored, change in (*_merged_duplicates(item), *_repeated_diagnoses(item), *_drafts(item))
        if path_of(stored) not in taken
    }
    return [*result.values(), *filter(None, others.values())]


def _merged_duplicates(item: _Incoming) -> Iterator[tuple[Resource, Resource]]:
    """Yield the allergies of merged records that an allergy also stands for, each with its change."""
    resource = item.entry["resource"]
    is_stated = has_ended(resource) or "action" not in update_instructions(item.entry)
    for stored in item.candidates if is_stated and not item.is_retired else ():
        if change := end_of_duplicate(resource, event_time(item.entry), stored):
            yield stored, change


def end_of_duplicate(resource: Resource, time: EventTime | None, stored: Resource) -> Resource:
    """Return the status that a survivor's allergy gives to one of a merged record, or else nothing.

    The sender must be unable to tell them apart: one with another number may be the one it keeps. An active
    allergy replaces the other only if it comes with ADT and has all its details.
    """
    if resource["resourceType"] != ALLERGY or time is None or _is_in_same_list(resource, stored):
        return {}
    is_same = entry_keys(resource) == entry_keys(stored) and _is_about_same(resource, stored)
    times = filter(None, (part_time(stored, part) for part in (MERGED, _CLINICAL, _VERIFICATION, LISTED)))
    if not is_same or _is_erroneous(stored) or not all(other.is_before(time) for other in times):
        return {}
    if has_ended(resource):
        name = _VERIFICATION if _is_erroneous(resource) else _CLINICAL
        return {name: resource[name]}
    stored = with_note(stored, CHECK, "")
    is_whole = all(resource.get(name) == stored[name] for name in stored.keys() - _NO_DETAILS)
    is_active = status_codes(resource, _CLINICAL) == {"active"} and not identifier_value(resource, MENTION)
    is_merged = part_time(stored, MERGED) is not None
    if is_whole and is_active and is_merged and status_codes(stored, _CLINICAL) <= {"active", INACTIVE}:
        return {_CLINICAL: {"coding": [{"system": CLINICAL_STATUSES[ALLERGY], "code": INACTIVE}]}}
    return {}


def _repeated_diagnoses(item: _Incoming) -> Iterator[tuple[Resource, Resource]]:
    """Yield the equal lines that a deleted diagnosis also stands for, each with its change."""
    resource = item.entry["resource"]
    for stored in (
        item.candidates if resource["resourceType"] == "Condition" and _is_erroneous(resource) else ()
    ):
        is_equal = all(
            resource.get(name) == stored.get(name) for name in ("code", "category", "onsetDateTime")
        )
        if (
            is_equal
            and entry_keys(resource) == entry_keys(stored)
            and not _has_newer_status(stored, event_time(item.entry))
        ):
            yield stored, {_VERIFICATION: resource[_VERIFICATION]}


def _drafts(item: _Incoming) -> Iterator[tuple[Resource, Resource]]:
    """Yield the drafts that a signed addendum without a number of its own supersedes, each with its change.

    They keep their text. Several drafts without a date may be different addenda, and only get a note.
    """
    resource, time = item.entry["resource"], event_time(item.entry)
    drafts = [
        stored
        for stored in _versions(item)
        if is_draft(stored) and time and not time.is_before(part_time(stored, "docStatus") or time)
    ]
    if is_signed(resource) and (len(drafts) == 1 or "date" in resource):
        yield from ((stored, {"status": "superseded"}) for stored in drafts)


def _as_late_draft(item: _Incoming) -> BundleEntry:
    """Return a new entry as superseded if it is a draft that its signed addendum has overtaken."""
    resource, time, versions = item.entry["resource"], event_time(item.entry), _versions(item)
    signed = filter(None, (part_time(stored, "docStatus") for stored in versions if is_signed(stored)))
    is_only = "date" in resource or not any(stored.get("docStatus") == "preliminary" for stored in versions)
    if is_draft(resource) and is_only and time and any(map(time.is_before, signed)):
        return {**item.entry, "resource": {**resource, "status": "superseded"}}
    return item.entry


def _versions(item: _Incoming) -> list[Resource]:
    """Return the stored drafts and signed versions of an addendum without a number of its own."""
    key = identifier_value(item.entry["resource"], ADDENDUM)
    return [stored for stored in item.candidates if key and identifier_value(stored, ADDENDUM) == key]


def is_draft(document: Resource) -> bool:
    """Return whether a document is current and preliminary."""
    return (document.get("status"), document.get("docStatus")) == ("current", "preliminary")


def is_signed(document: Resource) -> bool:
    """Return whether a document is current and final, and has content."""
    has_content = any("data" in content.get("attachment", ()) for content in objects(document.get("content")))
    return has_content and (document.get("status"), document.get("docStatus")) == ("current", "final")


def with_status(stored: Resource, change: Resource, time: str) -> Resource:
    """Return a stored resource with the status that an event at this time gives it."""
    instructions = {"time": [time], "delete": [_CLINICAL] * _is_erroneous(change)}
    changed = merge_resource(with_note(stored, CHECK, ""), change, instructions, now_s=0)
    return with_stored_times(stored, changed)


def _changed(stored: Resource, change: Resource, cause: BundleEntry) -> BundleEntry | None:
    """Return the entry that gives a stored resource another status, or None if that changes nothing."""
    resource = with_status(stored, change, update_instructions(cause)["time"][0])
    return None if resource == stored else update_entry(stored, resource)


def _is_chart_entry(entry: BundleEntry) -> bool:
    resource = entry.get("resource")
    return (
        isinstance(resource, dict)
        and resource.get("resourceType") in CHART_TYPES
        and bool(entry_keys(resource))
        and "merge" in update_instructions(entry)
        and condition_of(entry, resource["resourceType"])
        == f"identifier={UNIQUE}|{identifier_value(resource, UNIQUE)}"
    )


async def _incoming(
    entry: BundleEntry,
    moving: dict[str, Resource],
    entries: Sequence[BundleEntry],
    lookup: ResultLookup,
    server: ServerState,
) -> _Incoming:
    resource, type_ = entry["resource"], entry["resource"]["resourceType"]
    patients = [url for url in patient_references(resource) if lookup.patient_condition(url)]
    records = frozenset[str]().union(*[await merged_records(url, entries, lookup) for url in patients])
    stored = {path_of(item): item for item in await chart_entries(type_, records, server)}
    stored |= {
        path: item
        for path, item in moving.items()
        if item["resourceType"] == type_ and not records.union(patients).isdisjoint(patient_references(item))
    }
    if not patients and "resources" in update_instructions(entry):  # such an event need not name the patient
        stored |= {path_of(item): item for item in await server.matching(type_, condition_of(entry, type_))}
    candidates = [item for item in stored.values() if identifier_value(item, UNIQUE)]
    for url in patients if (key := identifier_value(resource, LIST)) else ():
        former = await former_list_keys(key, url, lookup, server)
        candidates = [
            _in_list(item, key) if identifier_value(item, LIST) in former else item for item in candidates
        ]
    if type_ in _OF_ONE_VISIT:
        visit = await visit_addresses(resource, entries, server) or {""}
        candidates = [item for item in candidates if not visit.isdisjoint(visit_references(item) or [""])]
    own = [await server.matching("Patient", lookup.patient_condition(url)) for url in patients]
    is_retired = any(successors(record) for matches in own for record in matches)
    return _Incoming(entry, candidates, records, is_retired, any(map(lookup.has_taken_number, patients)))


def _in_list(stored: Resource, key: str) -> Resource:
    return {**stored, "identifier": [*stored["identifier"], {"system": LIST, "value": key}]}


def _match(incoming: dict[int, _Incoming]) -> dict[int, Resource]:
    """Return the stored version of each entry that has one. The most certain pairs are formed first."""
    matches: dict[int, Resource] = {}
    taken: set[str] = set()
    for number, item in incoming.items():
        former = {(_NUMBER, value) for value in update_instructions(item.entry).get("formerly", ())}
        for stored in [
            stored for stored in item.candidates if former.intersection(identifier_tokens(stored))
        ][:1]:
            matches[number] = stored
            taken.add(path_of(stored))
    for is_version in _RULES:
        for number, item in incoming.items():
            resource = item.entry["resource"]
            fitting = [
                stored
                for stored in (() if number in matches else item.candidates)
                if path_of(stored) not in taken and is_version(resource, stored)
            ]
            if fitting:
                unique = identifier_value(resource, UNIQUE)
                matches[number] = min(
                    fitting,
                    key=lambda stored: (
                        has_ended(stored),
                        identifier_value(stored, UNIQUE) != unique,
                        stored.get("status") == "superseded",
                    ),
                )
                taken.add(path_of(matches[number]))
    return matches


def is_same_entry(resource: Resource, stored: Resource) -> bool:
    """Return whether two entries of one patient have the same numbers, or else are about the same."""
    return _has_same_number(resource, stored) or _has_same_content(resource, stored)


def _has_same_number(resource: Resource, stored: Resource) -> bool:
    return _is_in_same_list(resource, stored) and set(number_agreement(resource, stored)) == {True}


def _has_same_content(resource: Resource, stored: Resource) -> bool:
    return _is_in_same_list(resource, stored) and _is_about_same(resource, stored)


def _has_same_details(resource: Resource, stored: Resource) -> bool:
    """Return whether also the details agree, which tell two lines with the same code apart."""
    return _has_same_content(resource, stored) and all(
        resource.get(name) == stored.get(name) for name in ("reaction", "category")
    )


def _is_of_merged_record(resource: Resource, stored: Resource) -> bool:
    """Return whether a change names an allergy that was sent under the patient's other number.

    Both records may have had an allergy 1, so its number alone is no evidence against another allergen.
    """
    numbers = set(number_agreement(resource, stored))
    if CONTENT not in entry_keys(resource):
        return numbers == {True}
    return _is_about_same(resource, stored) and (numbers == {True} or has_ended(resource))


_RULES: Final[Sequence[Callable[[Resource, Resource], bool]]] = (
    _has_same_number,
    _has_same_details,
    _has_same_content,
    _is_of_merged_record,
)


def _is_about_same(resource: Resource, stored: Resource) -> bool:
    content = entry_keys(resource).get(CONTENT)
    is_same = content is not None and content == entry_keys(stored).get(CONTENT)
    numbers = number_agreement(resource, stored)
    return is_same and all(numbers) and (bool(numbers) or not is_code_reused(resource, stored))


def is_code_reused(resource: Resource, stored: Resource) -> bool:
    """Return whether one code stands for two things: in two systems, or as a placeholder such as `OTHER`."""
    concepts = [
        next(iter(objects(item.get("code") or item.get("vaccineCode"))), {}) for item in (resource, stored)
    ]
    codings = [next(iter(objects(concept.get("coding"))), {}) for concept in concepts]
    systems = [coding["system"] for coding in codings if "system" in coding]
    if len(systems) == 2:
        return bool(systems[0] != systems[1])
    ours, theirs = (
        {_singular(text) for text in (coding.get("display"), concept.get("text")) if text}
        for concept, coding in zip(concepts, codings, strict=True)
    )
    return not (ours <= theirs or theirs <= ours)


def _singular(text: str) -> str:
    return " ".join(word.removesuffix("s") if len(word) > 3 else word for word in text.casefold().split())


def _is_in_same_list(resource: Resource, stored: Resource) -> bool:
    if resource["resourceType"] != "AllergyIntolerance":
        return True
    return (LIST, identifier_value(resource, LIST)) in identifier_tokens(stored)


def number_agreement(resource: Resource, stored: Resource) -> list[bool]:
    """Return whether the numbers are equal, for each kind of number that both have."""
    ours, theirs = entry_keys(resource), entry_keys(stored)
    return [ours[system] == theirs[system] for system in (ours.keys() & theirs.keys()) - {CONTENT}]


def entry_keys(resource: Resource) -> dict[str, str]:
    """Return the digests of an entry's numbers and content, by system."""
    return {system: value for system, value in identifier_tokens(resource) if system.startswith(_PREFIX)}


def has_ended(resource: Resource) -> bool:
    """Return whether an allergy or diagnosis is inactive, or was entered in error."""
    return INACTIVE in status_codes(resource, _CLINICAL) or _is_erroneous(resource)


def _is_erroneous(resource: Resource) -> bool:
    return WITHDRAWN in status_codes(resource, _VERIFICATION)


async def _as_new(item: _Incoming, used: set[str], server: ServerState) -> BundleEntry:
    """Return the entry with an identifier that no other resource has, and add that to `used`."""
    resource, type_ = item.entry["resource"], item.entry["resource"]["resourceType"]
    original = unique = identifier_value(resource, UNIQUE)
    await _require_no_foreign_document(item, server)
    while True:
        holders = await server.matching(type_, f"identifier={UNIQUE}|{unique}")
        if holders and item.has_taken_number:
            used.add(unique)
        elif any(item.records and item.records.isdisjoint(patient_references(holder)) for holder in holders):
            raise DoubtfulMatchError(MOVED.format(type_))
        # An appointment without a patient has no candidates, and is found by this identifier alone.
        if unique not in used and not (holders and item.records):
            used.add(unique)
            return with_identifier_values(item.entry, {original: unique})
        unique = uuid.uuid5(uuid.NAMESPACE_URL, unique).urn


async def _require_no_foreign_document(item: _Incoming, server: ServerState) -> None:
    """Only a number with an authority is known to be unique among all patients."""
    resource = item.entry["resource"]
    if "assigner" in resource.get("masterIdentifier", ()) and _NUMBER in entry_keys(resource):
        for holder in await server.matching(
            "DocumentReference", f"identifier={_NUMBER}|{entry_keys(resource)[_NUMBER]}"
        ):
            if holder.get("status") == "current" and item.records.isdisjoint(patient_references(holder)):
                raise DoubtfulMatchError(
                    "the server has a current document with this number under another patient: correct "
                    "PID-3, merge the patients, or cancel that document (T11), then retry"
                )


def _with_one_status(entry: BundleEntry, stored: Resource) -> BundleEntry:
    """Return the entry so that it changes both statuses of an allergy or diagnosis together, or neither.

    R4 requires a clinical status unless the resource was entered in error, and then forbids it.
    """
    resource, instructions = entry["resource"], update_instructions(entry)
    if resource["resourceType"] not in CLINICAL_STATUSES:
        return entry
    action, deleted = instructions.get("action"), instructions.get("delete", [])
    is_unchanged = action == ["unchanged"] or (action == ["update"] and _is_erroneous(stored))
    if is_unchanged or _has_newer_status(stored, event_time(entry)):
        resource = {name: value for name, value in resource.items() if name not in {_CLINICAL, _VERIFICATION}}
        deleted = [name for name in deleted if name not in {_CLINICAL, _VERIFICATION}]
    elif _is_erroneous(resource):
        deleted = [*deleted, _CLINICAL]
    elif _is_erroneous(stored):
        deleted = [*deleted, _VERIFICATION]
    return with_instructions({**entry, "resource": resource}, {**instructions, "delete": deleted})


def _has_newer_status(stored: Resource, time: EventTime | None) -> bool:
    times = filter(None, (part_time(stored, part) for part in (_CLINICAL, _VERIFICATION, LISTED)))
    return time is not None and any(map(time.is_before, times))
