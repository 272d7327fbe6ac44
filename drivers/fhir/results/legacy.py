"""Matches legacy resources, which have the older form of identifier. Many have a date but no time of day."""

from __future__ import annotations

from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.evidence import UNFINISHED, has_value, is_live, time_distance
from drivers.fhir.results.groups import OBSERVATION, Group, Revision
from drivers.fhir.results.identity import (
    TEXT,
    WITHDRAWN,
    has_time_of_day,
    identifier_value,
    is_legacy,
    time_of,
)
from drivers.fhir.results.lateness import written_at
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError


def at_same_time(group: Group, legacy: Sequence[Resource]) -> list[Resource]:
    """Return the legacy resources that certainly have the group's time.

    A final result from the same day with a different value may belong to a second sample.
    """
    same = [
        resource
        for resource in legacy
        if time_of(resource) == group.time or time_distance(group, [resource]) == 0
    ]
    if group.type_ == OBSERVATION and group.instruction("parent"):  # the lines may belong to several isolates
        if group.revision is Revision.CORRECTION:
            return []
        if len(same) > len(group.entries) or group.revision is Revision.NONE:
            equal = [line for line in same if has_value(group, line)]
            return (equal or [line for line in same if line.get("status") in UNFINISHED])[
                : len(group.entries)
            ]
    if group.type_ != OBSERVATION or not group.time:
        return same
    if exact := [line for line in same if has_time_of_day(time_of(line))]:
        return exact
    same = [line for line in same if not _is_earlier_reading(group, line)]
    if _may_be_series(group, same):
        if group.revision is Revision.CORRECTION:  # the new value may match another point by chance
            return []
        return [line for line in same if has_value(group, line)][: len(group.entries)]
    is_certain = any(line.get("status") in UNFINISHED or has_value(group, line) for line in same)
    return same if is_certain else []


def by_position(groups: Sequence[Group], lines: Sequence[Resource]) -> list[tuple[Group, Resource]]:
    """Pair the points of a series with its lines if the message repeats as many as the server has."""
    if len(groups) != len(lines) or any(len(group.entries) > 1 for group in groups):
        return []
    pairs = list(zip(groups, lines, strict=True))
    is_repeated = all(
        _has_only_date(group, line)
        and (
            has_value(group, line)
            or line.get("status") in UNFINISHED
            or group.revision in {Revision.CORRECTION, Revision.STATUS}
        )
        for group, line in pairs
    )
    return pairs if is_repeated else []


def require_certainty(group: Group, candidates: Sequence[Resource]) -> None:
    """Raise `UpdateRejectedError` if only the missing time of day could show whether the group replaces a
    line.
    """
    if group.instruction("parent"):
        if group.revision is Revision.NONE:
            return
        if sum(map(is_legacy, candidates)) > len(group.entries):
            raise UpdateRejectedError(
                "the server has several results of this patient, order number and code without their parent "
                "result (OBR-26), so it is unknown which one this replaces: correct it on the server"
            )
    lines = [line for line in candidates if _has_only_date(group, line) and line.get("status") != WITHDRAWN]
    has_own_time = group.report is None or group.report.time != group.time
    if group.revision is Revision.NONE and is_live(group):
        return
    if group.revision is Revision.NONE or (group.revision is Revision.REPORT and has_own_time):
        is_in_doubt = any(not was_stored_before(group, line) for line in lines)
    else:
        is_in_doubt = _may_be_series(group, lines)
    if is_in_doubt:
        raise UpdateRejectedError(
            "the server has results of this patient, order number, code and day without a time of day, "
            "so it is unknown which one this replaces, if any: add their times on the server, then retry"
        )


def was_stored_before(group: Group, line: Resource) -> bool:
    """Return whether the server had a line with only a date before the group's sample was taken."""
    written, observed = written_at(line), parse_event_time(group.time)
    return _has_only_date(group, line) and bool(written and observed and written.is_before(observed))


def _is_earlier_reading(group: Group, line: Resource) -> bool:
    """Return whether a line with only a date is another reading of the group's day."""
    if not _has_only_date(group, line):
        return False
    if any(not is_legacy(stored) for stored in group.stored) and is_live(group):
        return True
    if group.revision is not Revision.NONE:
        return False
    if line.get("status") in UNFINISHED and group.resource.get("status") not in UNFINISHED:
        return False
    return was_stored_before(group, line) or (is_live(group) and not has_value(group, line))


def _has_only_date(group: Group, line: Resource) -> bool:
    """Return whether a legacy line has the group's date but lacks the time of day that the group has."""
    return (
        is_legacy(line)
        and has_time_of_day(group.time)
        and not has_time_of_day(time_of(line))
        and time_distance(group, [line]) == 0
    )


def _may_be_series(group: Group, lines: Sequence[Resource]) -> bool:
    """Return whether lines of one day may be measurements at different times, and not one text."""
    if (
        len(lines) <= len(group.entries)
        or identifier_value(group.resource, TEXT)
        or not has_time_of_day(group.time)
    ):
        return False
    return not group.instruction("inherits-time") or all("valueQuantity" in line for line in lines)
