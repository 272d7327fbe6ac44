"""Decides which stored versions of a result or report a message replaces. It does no I/O.

The caller passes the versions that have the message's identity, which contains no time. Times are only
compared for equality or order, never by their distance.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, TypeAlias

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import REPORT, UNFINISHED, VOID, Effect, Group, Revision
from drivers.fhir.results.identity import (
    KEY_AND_TIME,
    READING,
    TEXT,
    has_same_code,
    has_time_of_day,
    identifier_value,
    is_same_time,
    observed_value,
    time_of,
)
from drivers.fhir.results.lateness import (
    has_known_stage,
    has_release_time,
    is_final,
    is_older,
    is_provisional,
    lacks_original,
    may_be_repeated,
    reported_at,
    sent_at,
    was_corrected,
)
from drivers.fhir.updates.event_times import EventTime, parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError

_REMEDY: Final = "give it the time of the one that it means, or send its own original first"

Version: TypeAlias = list[Resource]
"""The stored lines of one observation at one time, or the stored copies of one report."""


def group_versions(resources: Iterable[Resource]) -> list[Version]:
    """Group stored resources by key and time."""
    versions: dict[str, Version] = {}
    for resource in resources:
        key = identifier_value(resource, KEY_AND_TIME) or time_of(resource)
        versions.setdefault(key, []).append(resource)
    return list(versions.values())


def earlier_version(group: Group, versions: Sequence[Version]) -> list[Resource]:
    """Return the resources that the group replaces, or that have replaced it. None means a further result.

    Raises `UpdateRejectedError` if that cannot be decided.
    """
    for version in versions:
        if _has_time(group, version[0]):
            return version
    if group.time:  # each time of a device is a result of its own
        versions = [item for item in versions if not (group.is_reading or identifier_value(item[0], READING))]
    if group.revises:
        return _revised_version(group, versions)
    if group.instruction("provisional") == ["until-final"]:
        versions = [version for version in versions if not is_provisional(version[0])]
    if unfinished := _unfinished_versions(group, versions):
        return unfinished
    if group.is_provisional:
        return next((version for version in versions if _precedes(group, version)), [])
    version = _repeated_version(group, versions) or _correction_of(group, versions)
    if not version:
        _require_marked_correction(group, versions)
    return version


def identical_version(group: Group, versions: Iterable[Version]) -> Version:
    """Return the version that has exactly the group's values, or an empty list."""
    values = [observed_value(entry["resource"]) for entry in group.entries]
    for version in versions:
        stored = [observed_value(line) for line in version]
        if all(value in stored for value in values) and all(value in values for value in stored):
            return version
    return []


def are_copies(versions: Sequence[Version]) -> bool:
    """Return whether versions are equal final values whose times only say when each was released."""
    values = [list(map(observed_value, version)) for version in versions]
    is_released = all(has_release_time(line) and is_final(line) for version in versions for line in version)
    return is_released and all(value == values[0] for value in values)


def possible_copies(group: Group, lines: Iterable[Resource]) -> list[Resource]:
    """Return the final values that equal one which the group changes. They may also be points of a series."""
    is_ended = group.resource.get("status") in VOID
    changed = [
        observed_value(line)
        for line in group.stored
        if is_final(line) and (is_ended or (group.effect is Effect.REPLACES and not group.has_value(line)))
    ]
    originals = [line for line in lines if line.get("status") == "final" and not was_corrected(line)]
    return [line for line in originals if observed_value(line) in filter(None, changed)]


def is_of_later_sample(group: Group, stored: Resource) -> bool:
    """Return whether a report's sample was taken after a finished report with its number was sent."""
    is_finished = group.type_ == REPORT and stored.get("status") not in UNFINISHED
    return is_finished and not _has_time(group, stored) and is_before(reported_at(stored), group.time)


def require_same_sample(report: Group, results: Sequence[Resource]) -> None:
    """Reject a revision of a later sample, unless it only gives the stored `results` another time."""
    repeated = [
        any(group.has_value(line) and has_same_code(line, group.resource) for line in results)
        for group in report.observations
    ]
    if not (repeated and all(repeated)):
        raise UpdateRejectedError(
            "found a correction or cancellation whose sample (OBR-7) was taken after the stored report with "
            f"its number was sent: {_REMEDY}"
        )


def _has_time(group: Group, stored: Resource) -> bool:
    """Return whether both have the same time. Two originals of one day can be of different samples."""
    is_precise = has_time_of_day(group.time) == has_time_of_day(time_of(stored))
    return is_same_time(group.time, time_of(stored)) and (is_precise or group.revises)


def _revised_version(group: Group, versions: Sequence[Version]) -> Version:
    """Return the only version that a correction, cancellation or status with another time can mean."""
    if group.resource.get("status") in VOID or group.effect is not Effect.STATUS:
        versions = [item for item in versions if lacks_original(item[0]) or not is_older(group, item[0])]
    valid = [version for version in versions if any(line.get("status") not in VOID for line in version)]
    if identifier_value(group.resource, TEXT) and len({reported_at(version[0]) for version in valid}) == 1:
        return [line for version in valid for line in version]  # one text whose lines differ in OBX-14
    if group.cancels_own_time and valid:
        return _cancelled_draft(valid)
    if len(valid) > 1 and not are_copies(valid):
        raise UpdateRejectedError(
            f"found a correction or cancellation that fits {len(valid)} stored resources of type "
            f"{group.type_} with this patient, order number and code, and has the time of none: {_REMEDY}"
        )
    ended = [version for version in versions if not is_of_later_sample(group, version[0])]
    return (valid or ended or [[]])[-1]


def _cancelled_draft(valid: Sequence[Version]) -> Version:
    if drafts := [line for version in valid if all(map(is_provisional, version)) for line in version]:
        return drafts
    raise UpdateRejectedError(
        "found OBX-11 X with another OBX-14 than the stored value, so it may cancel that value or be the "
        "next point of a series: give it the time of the value, or repeat the value if it stays"
    )


def _unfinished_versions(group: Group, versions: Sequence[Version]) -> list[Resource]:
    """Return the unfinished resources that the group replaces, whatever their time is."""
    versions = [
        version
        for version in versions
        if any(map(is_provisional, version)) and not any(map(is_final, version))
        # A newer preliminary value cannot be a draft of an older final one.
        if group.is_provisional or not (is_older(group, version[0]) and _has_content(version))
    ]
    # Without the stage, a preliminary number can also be an unverified value (OBX-11 R) of a series.
    unknown = [version for version in versions if not has_known_stage(version[0]) and _has_content(version)]
    doubtful = [version for version in unknown if "valueQuantity" in version[0] or "result" in version[0]]
    if len(doubtful) > 1 and is_final(group.resource):
        raise UpdateRejectedError(
            "found a final result with preliminary ones at other times, which may be its earlier versions or "
            "a series: make each of them final or entered-in-error on the server, then retry"
        )
    kept = unknown if group.is_unverified else doubtful if len(doubtful) > 1 else []
    return [line for version in versions if version not in kept for line in version]


def _has_content(version: Version) -> bool:
    return any(
        line.get("status") != "registered" and (observed_value(line) or "result" in line) for line in version
    )


def _precedes(group: Group, version: Version) -> bool:
    """Return whether an unfinished group is a draft of a finished version, or only announces its result."""
    is_announcement = group.type_ != REPORT and not _has_content([group.resource])
    return is_older(group, version[0]) or (is_announcement and is_final(version[0]))


def _repeated_version(group: Group, versions: Sequence[Version]) -> Version:
    """Return the result that is only released again with a new time. Equal values of a series are not."""
    report = group.report
    if report is None or group.type_ == REPORT:
        return []
    if not group.time:  # only the time of the message separates such values
        latest = sorted(versions, key=lambda version: reported_at(version[0]) or EventTime(0, has_zone=False))
        return identical_version(group, latest[-1:])
    is_moved = group.time == report.time and not any(_has_time(report, stored) for stored in report.stored)
    is_series = any(other.key == group.key and other is not group for other in report.observations)
    if is_series and not is_moved:
        return []
    if len(versions) == 1 and is_final(versions[0][0]) == group.is_unverified == is_older(
        group, versions[0][0]
    ):
        return identical_version(group, versions)  # the final value is the later one, and verifies the other
    if group.is_unverified:
        return []
    if not _is_prose(group, report):
        is_corrected = any(
            other.revision is Revision.CORRECTION and other.time == group.time
            for other in report.observations
        )
        if not (is_moved or is_corrected or group.instruction("released")):  # its time may be a sample's
            versions = [version for version in versions if has_release_time(version[0])]
        if not (report.repeats_results or identifier_value(group.resource, TEXT)):
            versions = [version for version in versions if may_be_repeated(version[0])]
    return identical_version(group, versions)


def _is_prose(group: Group, report: Group) -> bool:
    """Return whether a result is part of a text with several lines, which is no point of a series."""
    texts = [other for other in report.observations if identifier_value(other.resource, TEXT)]
    lines = [entry["resource"].get("valueString", "") for other in texts for entry in other.entries]
    return group in texts and "\n" in "\n".join(filter(None, lines))


def _require_marked_correction(group: Group, versions: Sequence[Version]) -> None:
    """Reject a value that may correct a final one or add to it, because only its report is marked."""
    is_unmarked = group.report and all(item.revision is Revision.REPORT for item in group.report.observations)
    if is_unmarked and any(is_final(version[0]) for version in versions):
        raise UpdateRejectedError(
            "found a corrected report (OBR-25 C) whose result is not marked as corrected, and has another "
            "value and time than the stored one: set OBX-11 to C, or repeat the stored result if it stays"
        )


def _correction_of(group: Group, versions: Sequence[Version]) -> Version:
    """Return the correction or cancellation that has overtaken an original."""
    for version in versions:
        is_other_sample = group.type_ == REPORT and is_before(sent_at(group), time_of(version[0]))
        if lacks_original(version[0]) and is_older(group, version[0]) and not is_other_sample:
            return version
    return []


def is_before(sent: EventTime | None, time: str) -> bool:
    """Return whether a message was certainly sent before the time of a sample."""
    observed = parse_event_time(time)
    return bool(sent and observed and sent.is_before(observed))
