"""The instruction `set`, with which a transaction replaces a set: the members that it omits are ended.

`set` names the members on the server. It is either a search, `Type?identifier=system|value`, or `result` for
the results of a report, which `results/versions.py` finds. The members that the transaction addresses stay,
and `omitted` is the status of the others. Nothing is deleted. A set that a Condition names covers only the
visit of that Condition. With `categories`, only the members of those categories end.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple
from urllib.parse import unquote

from drivers.fhir.definitions.resource import ID, Resource
from drivers.fhir.patient_types import patient_references, visit_references
from drivers.fhir.rest.resources import version_of
from drivers.fhir.results.identity import (
    WITHDRAWN,
    Token,
    identifier_tokens,
    identifier_value,
    objects,
    path_of,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.chart_lookup import chart_entries, visit_addresses
from drivers.fhir.updates.doubts import with_doubt
from drivers.fhir.updates.event_times import EventTime, parse_event_time, times_of
from drivers.fhir.updates.former_lists import former_list_keys
from drivers.fhir.updates.instructions import BundleEntry, Instructions, update_instructions
from drivers.fhir.updates.insured_stays import (
    has_open_stay,
    has_open_visit,
    is_listed_by,
    other_visits,
    own_visit,
    stay_of,
    with_stay,
)
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import with_stored_times
from drivers.fhir.updates.patient_numbers import links_of
from drivers.fhir.updates.server_state import ServerState, UpdateRejectedError
from drivers.fhir.updates.visit_lookup import event_time

RESULTS: Final = "result"
INACTIVE: Final = "inactive"
INSURANCE: Final = "Coverage"
ALLERGY: Final = "AllergyIntolerance"
CANCELLED: Final = "cancelled"
_SEARCH: Final = re.compile(r"([A-Za-z]+)\?(identifier=([^&,|]+)\|([^&,|]+))")
CLINICAL_STATUSES: Final = {
    ALLERGY: "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical",
    "Condition": "http://terminology.hl7.org/CodeSystem/condition-clinical",
}
LIST: Final = "urn:edge-gateway:list"  # its values are `NAME.OWNER`, where OWNER stands for a patient number
MENTION: Final = "urn:edge-gateway:mention"  # its value stands for the patient's number, as in `LIST`
MERGED: Final = "merged"  # in `meta.source`: the time of the merge that gave an entry to its patient
LISTED: Final = "set"  # in `meta.source`: the time of the last transaction that replaced the member's set
_STILL_LISTED: Final = "a later list omits it, but an outpatient visit that was still open has it."


class StoredSet(NamedTuple):
    """A set that a transaction replaces, with its members on the server."""

    type_: str
    token: Token
    omitted: str
    time: str  # of the latest event that has replaced it
    members: list[Resource]
    is_late: bool  # a later event has replaced the set already
    categories: frozenset[str] = frozenset()  # if any, the transaction says nothing about the others
    stay: str = ""  # the visit whose insurers the transaction lists
    kept: frozenset[str] = frozenset()  # the paths of the insurances that another open stay lists
    disputed: frozenset[str] = frozenset()  # those that any other open visit lists
    is_disputing: bool = False  # it is late, but the latest list of an open visit
    inherited: Sequence[Resource] = ()  # the members of the same list of records that were merged before it
    own_time: str = ""  # if it is late, but the latest list of an open stay: its event time

    def has(self, resource: Resource) -> bool:
        """Return whether a resource has the type and identifier of the set."""
        return resource.get("resourceType") == self.type_ and self.token in identifier_tokens(resource)

    def covers(self, member: Resource) -> bool:
        """Return whether the transaction can end a member."""
        own = member.get("category")
        return not self.categories or (isinstance(own, list) and self.categories.issuperset(map(str, own)))


async def find_sets(entries: Sequence[BundleEntry], server: ServerState, *, now_s: float) -> list[StoredSet]:
    """Return the sets that the entries name by a search. One without a valid `time` is not replaced."""
    sets: dict[str, StoredSet] = {}
    for entry in entries:
        instructions = update_instructions(entry)
        for search in instructions.get("set", ()):
            if search == RESULTS or search in sets:
                continue
            if (match := _SEARCH.fullmatch(search)) is None:
                raise UpdateRejectedError(
                    "found an invalid `set` in an update, expected Type?identifier=system|value"
                )
            text = instructions.get("time", [""])[0]
            if (time := parse_event_time(text)) is None:
                continue
            token = unquote(match[3]), unquote(match[4])
            empty = StoredSet(
                match[1], token, omitted_status(match[1], instructions), text, [], is_late=False
            )
            members = list(filter(empty.has, await server.search(match[1], match[2])))
            lookup = ResultLookup(server, entries)
            members = await _without_strangers(members, entry, lookup)
            members += [
                member
                for member in await _former_members(empty, entry, lookup, server)
                if path_of(member) not in set(map(path_of, members))
            ]
            stay = stay_of(entries) if match[1] == INSURANCE else ""
            listing = {path_of(item): await other_visits(item, stay, lookup) for item in members if stay}
            if match[1] == "Condition" and _type_of(entry) == "Condition":
                if not (visit := await visit_addresses(entry["resource"], entries, server)):
                    continue
                members = [member for member in members if not visit.isdisjoint(visit_references(member))]
            later = _later_list(members, time, now_s)
            is_latest_of_stay = stay and later and not _later_list(members, time, now_s, stay)
            own = await own_visit(entries, lookup) if is_latest_of_stay else []
            sets[search] = empty._replace(
                members=members,
                time=later or text,
                is_late=bool(later),
                categories=frozenset(instructions.get("categories", ())),
                stay=stay,
                kept=frozenset(path for path, visits in listing.items() if has_open_stay(visits)),
                disputed=frozenset(path for path, visits in listing.items() if has_open_visit(visits)),
                is_disputing=has_open_visit(own),
                inherited=[] if later else await _inherited(empty, entry, time, lookup, server),
                own_time=text if has_open_stay(own) else "",
            )
    return [*sets.values(), *await _overtaking_lists(entries, sets.values(), server, now_s)]


def _later_list(members: Sequence[Resource], time: EventTime, now_s: float, stay: str = "") -> str:
    """Return the time of the latest list, or of that of a stay, if it is after `time`."""
    parts = [(times_of(member), not stay or is_listed_by(member, stay)) for member in members]
    times = [(stay and own.get(f"{LISTED}:{stay}")) or (is_own and own.get(LISTED)) for own, is_own in parts]
    later = [other for other in times if other and time.is_before(other) and not other.is_in_future(now_s)]
    return format_time(max(later)) if later else ""


async def _overtaking_lists(
    entries: Sequence[BundleEntry], named: Collection[StoredSet], server: ServerState, now_s: float
) -> list[StoredSet]:
    """Return the later lists of the allergies that come on their own, as in an order or in `IAM`."""
    sets, lookup = dict[Token, StoredSet](), ResultLookup(server, entries)
    for entry in [entry for entry in entries if _type_of(entry) == ALLERGY]:
        token, time = (LIST, identifier_value(entry["resource"], LIST)), event_time(entry)
        if time is None or not token[1] or any(stored_set.token == token for stored_set in named):
            continue
        empty = StoredSet(ALLERGY, token, INACTIVE, "", [], is_late=True)
        for url in patient_references(entry["resource"]):
            own = await chart_entries(ALLERGY, await lookup.patient_records(url), server)
            if later := _later_list(list(filter(empty.has, own)), time, now_s):
                sets[token] = empty._replace(time=later)
    return list(sets.values())


async def _inherited(
    stored_set: StoredSet, entry: BundleEntry, time: EventTime, lookup: ResultLookup, server: ServerState
) -> list[Resource]:
    """Return the allergies that the sender has listed under the numbers that were retired before `time`.

    A list under a retired number has none: its sender has missed the merge.
    """
    url, name = str(entry.get("fullUrl")), stored_set.token[1].partition(".")[0]
    if stored_set.type_ != ALLERGY or len(records := await lookup.patient_records(url)) < 2:
        return []
    own = await server.matching("Patient", lookup.patient_condition(url))
    if any(links_of(record, "replaced-by") for record in own):
        return []
    return [
        allergy
        for allergy in await chart_entries(ALLERGY, records, server)
        if identifier_value(allergy, LIST).startswith(f"{name}.") and not stored_set.has(allergy)
        if (merged := times_of(allergy).get(MERGED)) is None or merged.is_before(time)
    ]


async def _former_members(
    stored_set: StoredSet, entry: BundleEntry, lookup: ResultLookup, server: ServerState
) -> list[Resource]:
    """Return the members that are stored under a former key of the set."""
    system, key = stored_set.token
    for url in (str(entry.get("fullUrl")), *patient_references(entry.get("resource") or {})):
        if tokens := {(system, former) for former in await former_list_keys(key, url, lookup, server)}:
            own = await chart_entries(stored_set.type_, await lookup.patient_records(url), server)
            return [member for member in own if not tokens.isdisjoint(identifier_tokens(member))]
    return []


async def _without_strangers(
    members: list[Resource], entry: BundleEntry, lookup: ResultLookup
) -> list[Resource]:
    """Return the members without those of a patient whose second number the entry's patient has taken."""
    for url in (str(entry.get("fullUrl")), *patient_references(entry.get("resource") or {})):
        if lookup.has_taken_number(url):
            records = await lookup.patient_records(url)
            return [member for member in members if not records.isdisjoint(patient_references(member))]
    return members


def omitted_status(type_: str, instructions: Instructions) -> str:
    """Return the status for the omitted members of a set. Raises `UpdateRejectedError` if it is invalid."""
    expected = INACTIVE if type_ in CLINICAL_STATUSES else WITHDRAWN
    if type_ == INSURANCE and instructions.get("omitted") == [CANCELLED]:
        return CANCELLED
    if instructions.get("omitted") != [expected]:
        raise UpdateRejectedError(f"found a `set` of {type_} in an update, expected `omitted: {expected}`")
    return expected


def as_member(resource: Resource, sets: Sequence[StoredSet], *, is_new: bool, now_s: float) -> Resource:
    """Return a resource of the transaction with the time of its set.

    A member that only a late transaction has was omitted by the later one, and is stored as ended. But an
    open stay keeps its insurers, whatever later lists of other visits have.
    """
    for stored_set in (stored_set for stored_set in sets if stored_set.has(resource)):
        if stored_set.own_time and resource.get("status") == CANCELLED:
            resource = {**resource, "status": "active"}
        if not stored_set.is_late or stored_set.own_time:
            resource = _stamped(with_stay(resource, stored_set.stay, is_listed=True), stored_set)
        elif is_new and stored_set.covers(resource):
            resource = _stamped(_ended(resource, stored_set, now_s, is_new=True), stored_set)
        if stored_set.is_disputing:
            resource = _disputed(resource, stored_set)
    return resource


def end_omitted(sets: Sequence[StoredSet], addressed: Collection[str], *, now_s: float) -> list[BundleEntry]:
    """Return the entries that end the members whose `Type/id` the transaction does not address."""
    entries: dict[str, BundleEntry] = {}
    for stored_set in sets:
        for member in stored_set.inherited:  # they stay members of their own list
            if path_of(member) not in addressed and stored_set.covers(member):
                ended = _ended(member, stored_set, now_s)
                entries[path_of(member)] = update_entry(member, with_stored_times(member, ended))
        for member in () if stored_set.is_late else stored_set.members:
            if path_of(member) not in addressed and stored_set.covers(member):
                ended = member if path_of(member) in stored_set.kept else _ended(member, stored_set, now_s)
                ended = _disputed(ended, stored_set) if path_of(member) in stored_set.disputed else ended
                ended = _stamped(with_stay(ended, stored_set.stay, is_listed=False), stored_set)
                entries[path_of(member)] = update_entry(member, with_stored_times(member, ended))
    return list(entries.values())


def _disputed(insurance: Resource, stored_set: StoredSet) -> Resource:
    if insurance.get("status") != CANCELLED:
        return insurance
    return with_doubt(insurance, _STILL_LISTED, parse_event_time(stored_set.time))


def update_entry(stored: Resource, resource: Resource) -> BundleEntry:
    """Return the entry that replaces the version of a resource that was read."""
    if not ID.fullmatch(str(stored.get("id", ""))):
        raise UpdateRejectedError(f"the server returned a {stored.get('resourceType')} without a valid id")
    request = {"method": "PUT", "url": path_of(stored)}
    if version := version_of(stored):
        request["ifMatch"] = f'W/"{version}"'
    return {"resource": resource, "request": request}


def _ended(member: Resource, stored_set: StoredSet, now_s: float, *, is_new: bool = False) -> Resource:
    """Return a member with the status for omitted ones, unless a later event has set its status."""
    change: Resource = {"status": stored_set.omitted}
    if stored_set.omitted == CANCELLED:
        if member.get("status") == WITHDRAWN or not (
            is_new or _is_older(member, stored_set, now_s, "status")
        ):
            change = {}
    elif stored_set.omitted == INACTIVE:
        has_ended = not status_codes(member, "clinicalStatus").isdisjoint({"resolved", "remission"})
        # R4 forbids a clinical status beside `entered-in-error`.
        is_erroneous = WITHDRAWN in status_codes(member, "verificationStatus")
        if (
            has_ended
            or is_erroneous
            or not (is_new or _is_older(member, stored_set, now_s, "clinicalStatus"))
        ):
            change = {}
        else:
            coding = {"system": CLINICAL_STATUSES[stored_set.type_], "code": INACTIVE}
            change = {"clinicalStatus": {"coding": [coding]}}
    return merge_resource(member, change, {"time": [stored_set.time]}, now_s=now_s)


def _is_older(member: Resource, stored_set: StoredSet, now_s: float, part: str) -> bool:
    """Return whether the set is later than a member's status. Equal or incomparable times end nothing."""
    stated, time = times_of(member).get(part), parse_event_time(stored_set.time)
    return stated is None or stated.is_in_future(now_s) or (time is not None and stated.is_before(time))


def _stamped(member: Resource, stored_set: StoredSet) -> Resource:
    if stored_set.categories:  # an earlier list is still the latest for the other categories
        return member
    time = parse_event_time(stored_set.time)
    assert time is not None  # see `find_sets`
    if stored_set.stay and (stored_set.own_time or not stored_set.is_late):
        own_time = parse_event_time(stored_set.own_time) or time
        member = with_part_time(member, f"{LISTED}:{stored_set.stay}", own_time)
    return with_part_time(member, LISTED, time)


def with_part_time(member: Resource, part: str, time: EventTime) -> Resource:
    """Return a resource with an event time in its `meta.source`."""
    times = times_of(member)
    times.record(part, time)
    return {**member, "meta": {**member.get("meta", {}), "source": times.source()}}


def _type_of(entry: BundleEntry) -> object:
    return next((resource.get("resourceType") for resource in objects(entry.get("resource"))), None)


def format_time(time: EventTime) -> str:
    """Return an event time as the instruction `time`."""
    return datetime.fromtimestamp(time.start_s, UTC).strftime("%Y%m%d%H%M%S") + ("Z" if time.has_zone else "")


def status_codes(member: Resource, element: str) -> set[str]:
    """Return the codes of a CodeableConcept, such as `clinicalStatus`."""
    concepts = objects(member.get(element))
    return {str(coding.get("code")) for concept in concepts for coding in objects(concept.get("coding"))}
