"""Finds the earlier version of a result that is not marked as a correction and has a different identifier."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.evidence import NEAR_S, UNFINISHED, Version, time_distance
from drivers.fhir.results.groups import Group, Revision
from drivers.fhir.results.identity import (
    KEY_AND_TIME,
    UNIQUE,
    has_time_of_day,
    identifier_token,
    identifier_value,
    is_legacy,
    objects,
    observed_value,
    order_numbers,
    time_of,
)
from drivers.fhir.results.lateness import reported_at
from drivers.fhir.results.numbers import numbers_of
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from drivers.fhir.updates.server_state import UpdateRejectedError

ADJUSTED_S: Final = 30 * 60  # samples of a series are usually at least this far apart
PANEL_RESULTS_MAX: Final = 200  # a longer report is a monitor's series, too large to read for each message


def as_separate_reading(entry: BundleEntry) -> BundleEntry:
    """Add the message's time to the identity of a reading that has no time of its own.

    The map does not do this, because without lookups a correction could not find the reading again.
    """
    sent = update_instructions(entry).get("reading")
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


def find_identical_version(group: Group, versions: Sequence[Version]) -> Version:
    """Return the version that has exactly the group's values, or an empty list."""
    values = [observed_value(entry["resource"]) for entry in group.entries]
    for version in versions:
        stored = [observed_value(line) for line in version]
        if all(value in stored for value in values) and all(value in values for value in stored):
            return version
    return []


def finished_report(
    report: Group, versions: Sequence[Version], has_equal_value: Callable[[Version], bool]
) -> Version:
    """Return the only stored report if this final report completes it with an adjusted time, otherwise an
    empty list.
    """
    if len(versions) != 1 or not may_finish(report, versions[0]):
        return []
    (version,) = versions
    reported, observed = reported_at(version[0]), parse_event_time(report.time)
    if not reported or not observed or reported.start_s < observed.start_s:  # a later sample
        return []
    return version if (time_distance(report, version) or 0) < ADJUSTED_S or has_equal_value(version) else []


def require_same_final_values(version: Version, changed: Sequence[Resource | None]) -> None:
    """Reject a report that would finish `version` although it changes one of its final results.

    Only a correction does that, so the report is probably of another sample with the same number. A result
    with its own time does not count, because it may be a point of a series.
    """
    for line in filter(None, changed):
        if line.get("status") == "final" and time_of(line) == time_of(version[0]):
            raise UpdateRejectedError(
                "found a final report with the number of a preliminary one at another time, but another "
                "value for one of its final results: give it that OBR-7 if it is the same sample, or else "
                "its own number in OBR-3 and ORC-3"
            )


def may_finish(report: Group, version: Version) -> bool:
    """Return whether a report is final and the stored version is unfinished and close in time."""
    distance = time_distance(report, version)
    is_near = distance is not None and distance < NEAR_S
    return is_near and report.resource.get("status") == "final" and version[0].get("status") in UNFINISHED


def shares_both_numbers(report: Group, version: Version) -> bool:
    """Return whether a stored report has the same placer number and the same filler number."""
    return all(
        order_numbers(report.resource, kind) & order_numbers(version[0], kind) for kind in ("PLAC", "FILL")
    )


def require_same_specimen(specimen: Resource, stored: Resource) -> None:
    """Reject a specimen whose number differs from the stored one after the `&`, which its key omits."""
    for kind in ("PLAC", "FILL"):
        ours, theirs = (
            [number["assigner"] for number in numbers_of(resource, kind) if "assigner" in number]
            for resource in (specimen, stored)
        )
        if ours and theirs and ours[0] not in theirs:
            raise UpdateRejectedError(
                "found a specimen number (SPM-2) that differs from a stored one only after the &: escape "
                "the & as \\T\\ if it is part of the number, otherwise give both the same authority"
            )


def require_same_sample(report: Group, version: Version) -> None:
    """Reject a correction that changes both the time and a value, unless both order numbers agree."""
    has_both_numbers = shares_both_numbers(report, version)
    has_values = any(observed_value(group.resource) for group in report.observations)
    if has_values and not has_both_numbers and (time_distance(report, version) or 0) >= ADJUSTED_S:
        raise UpdateRejectedError(
            "found a correction with another time (OBR-7) and other values than the stored report with its "
            "number: send its own original first, or give that report the corrected time on the server, then "
            "retry"
        )


def is_same_instant(group: Group, version: Version) -> bool:
    """Return whether a version has the group's time of day, possibly written with another offset."""
    times = group.time, time_of(version[0])
    return (
        not is_legacy(version[0]) and all(map(has_time_of_day, times)) and time_distance(group, version) == 0
    )


def earlier_in_report(group: Group, versions: Sequence[Version], *, is_series: bool) -> Version:
    """Return the version that an observation replaces among those of its report, or an empty list.

    `is_series` says that the message has matched another version of this observation.
    """
    if same := [version for version in versions if is_same_instant(group, version)]:
        return same[0]
    if (
        not group.time
        and versions
        and (duplicate := find_identical_version(group, [max(versions, key=_reported_s)]))
    ):
        return duplicate
    if not is_series and (moved := find_identical_version(group, _at_corrected_time(group, versions))):
        return moved
    if len(versions) != 1 or any(line.get("status") not in UNFINISHED for line in versions[0]):
        return []
    if not any(map(observed_value, versions[0])):  # announced, but without a value so far
        return versions[0]
    is_complete = group.report is not None and group.report.resource.get("status") not in UNFINISHED
    return versions[0] if is_complete and not is_series and group.resource.get("status") == "final" else []


def _at_corrected_time(group: Group, versions: Sequence[Version]) -> list[Version]:
    """Return the versions at the report's former time, if it has moved to the group's time.

    A correction or the final version of a preliminary report can move it.
    """
    report = group.report
    if report is None or not report.stored or group.time != report.time:
        return []
    is_moved = any(other.revision is Revision.CORRECTION and other.stored for other in report.observations)
    if not is_moved and not may_finish(report, report.stored):
        return []
    return [version for version in versions if time_of(version[0]) in map(time_of, report.stored)]


def _reported_s(version: Version) -> int:
    reported = reported_at(version[0])
    return reported.start_s if reported else 0
