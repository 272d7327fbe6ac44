"""Decides whether a stored result is an earlier version of an incoming one, or a different result with the
same number.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, TypeAlias

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import SPECIMEN, Group, Revision
from drivers.fhir.results.identity import (
    KEY_AND_TIME,
    comparable_value,
    has_time_of_day,
    identifier_value,
    is_legacy,
    order_numbers,
    path_of,
    seconds_between,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import reported_at, sent_at
from drivers.fhir.updates.event_times import EventTime, parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError

NEAR_S: Final = 12 * 3600  # times this close may belong to the same sample
FAR_DAYS: Final = 7  # beyond this, a reused number is more likely than a corrected time
FAR_S: Final = FAR_DAYS * 24 * 3600
LIVE_S: Final = 5 * 60  # a device sends a reading within this time
CLEARLY_NEARER: Final = 4  # factor by which the nearest version must beat the second nearest
UNFINISHED: Final = frozenset({"registered", "partial", "preliminary"})
_SET_TIME: Final = "give the right one the corrected time on the server, then retry"

Version: TypeAlias = list[Resource]
"""The stored lines of one observation, or the stored copies of one report."""


def group_versions(resources: Iterable[Resource]) -> list[Version]:
    """Group stored resources by key and time."""
    versions: dict[str, Version] = {}
    for resource in resources:
        versions.setdefault(identifier_value(resource, KEY_AND_TIME) or time_of(resource), []).append(
            resource
        )
    return list(versions.values())


def awaits_time(stored: Resource) -> bool:
    """Return whether a resource was announced before its time was known."""
    is_unfinished = stored.get("resourceType") == SPECIMEN or stored.get("status") in UNFINISHED
    return is_unfinished and not time_of(stored)


def result_paths(reports: Iterable[Resource]) -> list[str]:
    """Return the paths of the results that reports list."""
    return [path for report in reports for path in targets(report, "result")]


def time_distance(group: Group, version: Version) -> float | None:
    """Return the seconds between the group and a version, or None if one has no time."""
    return seconds_between(group.time, time_of(version[0]))


def has_value(group: Group, stored: Resource) -> bool:
    """Return whether a stored line has one of the group's values, however a map formatted it."""
    value = comparable_value(stored)
    return any(value == comparable_value(entry["resource"], like=value) for entry in group.entries)


def has_same_numbers(stored: Resource, resource: Resource) -> bool:
    """Return False if both have a placer number, or both a filler number, and the numbers differ."""
    pairs = [(order_numbers(stored, kind), order_numbers(resource, kind)) for kind in ("PLAC", "FILL")]
    return not any(first and second and first.isdisjoint(second) for first, second in pairs)


def belongs_to(version: Version, reports: Sequence[Resource]) -> bool:
    """Return whether a stored observation belongs to these reports, rather than to another use of their
    number.
    """
    if not set(result_paths(reports)).isdisjoint(map(path_of, version)):
        return True
    # A legacy report lists only the results of its last message.
    distance = seconds_between(time_of(version[0]), time_of(reports[0]))
    return is_legacy(version[0]) and (distance is None or distance < NEAR_S)


def is_of_unknown_sample(group: Group) -> bool:
    """Return whether an observation may be of a different specimen than a stored one with another timestamp.

    It is used when no stored report identifies the specimen; the stored observation is then not replaced.
    """
    if order_numbers(group.resource, "FILL") or not group.time:  # OBX-21 identifies it, or no time is given
        return False
    return group.revision is Revision.STATUS or bool(group.report and group.report.time)


def is_orphan(group: Group, version: Version) -> bool:
    """Return whether this is a legacy observation near in time. Its report may have been overwritten."""
    distance = time_distance(group, version)
    return is_legacy(version[0]) and distance is not None and distance < NEAR_S


def choose(group: Group, versions: Sequence[Version], has_equal_value: Callable[[Version], bool]) -> Version:
    """Return the version that a correction refers to, or raise `UpdateRejectedError` if the evidence
    is ambiguous.
    """
    if len(versions) <= 1:
        return versions[0] if versions else []
    equal = [version for version in versions if has_equal_value(version)]
    ranked = sorted(
        (distance, index)
        for index, version in enumerate(versions)
        if (distance := time_distance(group, version)) is not None
    )
    if len(ranked) == len(versions) and ranked[0][0] * CLEARLY_NEARER < ranked[1][0]:
        distance, index = ranked[0]
        if distance < NEAR_S or not equal or versions[index] in equal:
            return versions[index]
    elif len(equal) == 1:
        return equal[0]
    raise UpdateRejectedError(
        f"found {len(versions)} earlier versions of a corrected {group.type_} with this patient, "
        f"order number and code at other times, expected one: {_SET_TIME}"
    )


def plausible(
    group: Group, versions: Sequence[Version], has_equal_value: Callable[[Version], bool]
) -> list[Version]:
    """Return the versions whose time the group may be correcting, excluding other uses of its number.

    Raises `UpdateRejectedError` if the only remaining version with the same value is distant in time.
    """
    near = [
        version
        for version in versions
        if (distance := time_distance(group, version) or 0) <= FAR_S
        if distance < NEAR_S or has_equal_value(version) or not _was_reported_before(group, version)
        if has_equal_value(version) or not _is_next_reading(group, version)
    ]
    if not near and any(map(has_equal_value, versions)):
        raise UpdateRejectedError(
            f"found a {group.type_} with this patient, order number, code and value more than {FAR_DAYS} "
            f"days from a corrected one, which may be another use of the number: if it is not, {_SET_TIME}"
        )
    return near


def is_live(group: Group) -> bool:
    """Return whether the group was sent as soon as it was observed, as a monitor's reading is."""
    return _is_prompt(group.time, sent_at(group))


def _is_prompt(time: str, sent: EventTime | None) -> bool:
    observed = parse_event_time(time) if has_time_of_day(time) else None
    if observed and sent and not sent.has_zone:  # both are the sender's local time
        observed = parse_event_time(time[: len("2026-01-31T08:00:00")])
    return bool(observed and sent and abs(sent.start_s - observed.start_s) <= LIVE_S)


def _is_next_reading(group: Group, version: Version) -> bool:
    """Return whether both are live readings and the group was observed after the version was sent."""
    reported, observed = reported_at(version[0]), parse_event_time(group.time)
    is_later = bool(reported and observed and reported.is_before(observed))
    return is_later and is_live(group) and _is_prompt(time_of(version[0]), reported)


def _was_reported_before(group: Group, version: Version) -> bool:
    """Return whether the version was sent long before the group's sample was taken."""
    reported, observed = reported_at(version[0]), parse_event_time(group.time)
    return bool(reported and observed and reported.start_s + NEAR_S < observed.start_s)


def is_recent(group: Group, version: Version) -> bool:
    """Return whether a version is recent enough to be the target of a cancellation without a time."""
    sent, last = sent_at(group), reported_at(version[0]) or parse_event_time(time_of(version[0]))
    return sent is None or last is None or sent.start_s - last.start_s <= FAR_S


def _is_restamped(group: Group) -> bool:
    """Return whether a marked correction in the same report has changed its time too."""
    return any(
        other.revision is Revision.CORRECTION and other.stored and time_distance(other, other.stored)
        for other in (group.report.observations if group.report else ())
        if other.key != group.key
    )


def moved_with_report(group: Group, versions: Sequence[Version]) -> list[Version]:
    """Return the versions of another time that an unmarked result of a corrected report replaces.

    It may be an additional point of a series, so it moves only together with its report or, with an
    unchanged value, with a marked correction. Raises `UpdateRejectedError` if only the value suggests it.
    """
    if not group.time or group.instruction("inherits-time"):
        return list(versions)
    report_time = group.report.time if group.report else ""
    former = [
        time
        for earlier_report in group.earlier_reports
        if seconds_between(time := time_of(earlier_report), report_time)
    ]
    equal = [version for version in versions if any(has_value(group, line) for line in version)]
    moved = [
        version
        for version in versions
        if not time_of(version[0])
        or ((former or _is_restamped(group)) and version in equal)
        or (group.time == report_time and time_of(version[0]) in former)
    ]
    if equal and not moved:
        raise UpdateRejectedError(
            "a corrected report has a result that is not marked as corrected, with the code and value of "
            f"a stored one at another time: unless it is an additional result, {_SET_TIME}"
        )
    return moved
