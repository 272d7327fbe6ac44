"""Holds a correction or cancellation with a time of its own to one original.

Such a revision replaces the only older value of its result. If a second one arrives late, one of the two was
a point of a series, and dropping it as outdated would lose that point.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import CANCELLED, VOID, Group
from drivers.fhir.results.identity import (
    KEY_AND_TIME,
    identifier_value,
    is_same_time,
    objects,
    time_of,
    with_identifier,
)
from drivers.fhir.results.lateness import is_provisional, lacks_original, may_be_original, with_found_original
from drivers.fhir.updates.server_state import UpdateRejectedError

_ORIGINAL: Final = "urn:edge-gateway:original-time"  # the time of the value that a revision has replaced


def with_original(revision: Resource, time: str) -> Resource:
    """Return a stored revision that has met its original, which has this time."""
    if not time or not lacks_original(revision) or identifier_value(revision, _ORIGINAL):
        return revision
    if is_same_time(time, time_of(revision)):
        return with_found_original(revision)
    return with_identifier(revision, _ORIGINAL, time)


def with_replaced_time(resource: Resource, group: Group, stored: Resource) -> Resource:
    """Return the next version of a result or report, with the time of an original that it displaces."""
    is_original = not (is_provisional(stored) or stored.get("status") in VOID or lacks_original(stored))
    is_moved = group.time and time_of(stored) and not is_same_time(group.time, time_of(stored))
    if not (group.revises and is_original and is_moved):
        return resource
    return with_identifier(resource, _ORIGINAL, time_of(stored))


def with_late_original(stored: Resource, group: Group) -> Resource:
    """Return a stored result or report after a late group, which may be its original."""
    is_original = may_be_original(group, stored) and not _had_time(stored, group)
    return with_original(stored, group.time) if is_original else stored


def require_one_original(group: Group) -> None:
    """Reject a late result or report whose revision has already replaced one with another time."""
    if not (group.is_late and group.time) or group.later_status == CANCELLED:  # then its report decides
        return
    lines = [line for line in group.stored if may_be_original(group, line)]
    times = [time for line in lines if (time := identifier_value(line, _ORIGINAL))]
    if any(_had_time(line, group) for line in lines) or any(is_same_time(group.time, time) for time in times):
        return
    if times:
        raise UpdateRejectedError(
            "found a late result whose correction or cancellation has already replaced the value of "
            f"{times[0]}: if one of the two is still valid, have the sender repeat it with a new MSH-7"
        )


def _had_time(stored: Resource, group: Group) -> bool:
    """Return whether a stored resource had the group's time before a later version changed it."""
    value = identifier_value(group.resource, KEY_AND_TIME)
    return {"system": KEY_AND_TIME, "value": value, "use": "old"} in [
        {name: identifier.get(name) for name in ("system", "value", "use")}
        for identifier in objects(stored.get("identifier"))
    ]
