"""Finds the stored reading that a monitor repeats under a new order number, or that ADT repeats.

The map decides what a reading is, and derives an identifier from its patient, device, time and value.
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.results.groups import CANCELLED, REPORT, UNFINISHED, Group, Revision
from drivers.fhir.results.identity import (
    KEY_AND_TIME,
    READING,
    UNIQUE,
    WITHDRAWN,
    Token,
    has_same_code,
    identifier_token,
    identifier_value,
    is_same_time,
    objects,
    observed_value,
    path_of,
    result_paths,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import is_older
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry, shared_instructions
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError

PANEL_RESULTS_MAX: Final = 200  # a longer report is a monitor's series, too large to read for each message


def as_separate_reading(entry: BundleEntry) -> BundleEntry:
    """Add the message's time to the identity of a reading that has no time of its own.

    The map does not do this, because without lookups a correction could not find the reading again.
    """
    sent = shared_instructions(entry).get("reading")
    if not sent or not identifier_value(entry.get("resource", {}), UNIQUE):
        return entry
    resource, request = entry["resource"], entry["request"]
    unique, shared = identifier_value(resource, UNIQUE), identifier_value(resource, KEY_AND_TIME)
    new_unique, new_shared = (
        uuid.uuid5(uuid.NAMESPACE_OID, f"{value} {sent[0]}").urn for value in (unique, shared)
    )
    changes = {(UNIQUE, unique): new_unique, (KEY_AND_TIME, shared): new_shared}
    identifiers = [
        {**identifier, "value": changes[token]}
        if (token := identifier_token(identifier)) in changes
        else identifier
        for identifier in objects(resource.get("identifier"))
    ]
    return {
        **entry,
        "resource": {**resource, "identifier": identifiers},
        "request": {**request, "url": request["url"].replace(unique, new_unique)},
    }


def reading_tokens(group: Group) -> list[Token]:
    """Return the identifier that the repetitions of a reading share, if the group is one reading."""
    value = identifier_value(group.resource, READING) if len(group.entries) == 1 else ""
    return [(READING, value)] if value else []


def is_same_reading(first: Resource, second: Resource) -> bool:
    """Return whether two readings with a time would share their identifier under one patient number."""
    return (
        all(identifier_value(reading, READING) for reading in (first, second))
        and has_same_code(first, second)
        and is_same_time(time_of(first), time_of(second))
        and observed_value(first) == observed_value(second)
        and all(first.get(name) == second.get(name) for name in ("device", "bodySite"))
    )


async def readings_under_other_numbers(groups: Sequence[Group], lookup: ResultLookup) -> list[Resource]:
    """Return the readings at the times of these groups that came with another number of a merged patient."""
    timed = [group for group in groups if group.subject and group.time and reading_tokens(group)]
    found = []
    for subject in dict.fromkeys(group.subject for group in timed):
        if len(records := await lookup.patient_records(subject)) > 1:
            own = set(await lookup.own_records(subject))
            for stored in await lookup.readings_at((group.time for group in timed), records):
                former = filed_under(stored).difference(targets(stored, "subject"))
                found += [stored] if own.isdisjoint(former or filed_under(stored)) else []
    return found


def repeated_reading(group: Group, candidates: Sequence[Resource]) -> Resource | None:
    """Return the reading that a group repeats. It keeps its identifier if it is corrected afterwards."""
    fitting = (stored for stored in candidates if group.has_value(stored) or is_older(group, stored))
    return min(fitting, key=lambda stored: stored.get("status") == WITHDRAWN, default=None)


def changes_reading(group: Group, stored: Resource) -> bool:
    """Return whether a repetition also finalises, corrects or withdraws the reading."""
    is_finalised = stored.get("status") in UNFINISHED and group.resource.get("status") == "final"
    is_revised = group.revision in {Revision.CORRECTION, Revision.STATUS}
    return (is_finalised or is_revised) and not is_older(group, stored)


async def readings_of_report(group: Group, lookup: ResultLookup) -> list[Resource]:
    """Return the readings that a correction can mean, which its report may share with earlier reports."""
    paths = result_paths(group.earlier_reports)
    is_reading = bool(reading_tokens(group)) or group.revision is Revision.STATUS  # which may have no value
    listed = [await lookup.read(path) for path in paths[:PANEL_RESULTS_MAX]] if is_reading else []
    return [
        stored
        for stored in filter(None, listed)
        if identifier_value(stored, READING) and has_same_code(stored, group.resource)
        if time_of(stored) == group.time
        if all(stored.get(name) == group.resource.get(name) for name in ("device", "bodySite"))
    ]


async def is_in_other_report(result: Resource, report: Group, lookup: ResultLookup) -> bool:
    """Return whether a valid report other than this one lists a reading. Raises `UpdateRejectedError`."""
    if not identifier_value(result, READING):
        return False
    try:
        reports = await lookup.all_of_patient(REPORT, report.subject, result=path_of(result))
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the other reports of a reading: {error}") from None
    own = set(map(path_of, report.stored))
    return any(
        path_of(other) not in own and other.get("status") not in {CANCELLED, WITHDRAWN} for other in reports
    )
