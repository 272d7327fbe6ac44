"""Recognises an older version that is sent again with a new MSH-7, by its OBR-22 (`issued`) or its values."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import REPORT, VOID, Effect, Group
from drivers.fhir.results.identity import (
    WITHDRAWN,
    comparable_value,
    identifier_tokens,
    objects,
    observed_value,
)
from drivers.fhir.results.lateness import is_at_same_stage, message_time, reported_at, was_corrected
from drivers.fhir.results.numbers import derived_urn
from drivers.fhir.updates.event_times import EventTime, parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError

_REPLACED: Final = "urn:edge-gateway:replaced-version"  # a digest of what a correction has replaced
_LOCAL: Final = len("2026-01-31T08:00:00")
_PADDING: Final = (("T00:00:00", 24 * 3600), (":00", 60))  # senders fill in zeros for what they do not know


def backdate(report: Group, versions: Sequence[Resource]) -> None:
    """Make a report count as sent at its OBR-22, if that is certainly before that of a stored version."""
    issued, sent = str(report.resource.get("issued", "")), message_time(report)
    stated = next(map(parse_event_time, report.instruction("issued")), None)
    zoned, local = parse_event_time(issued), parse_event_time(issued[:_LOCAL])
    if not (sent and stated and zoned and local):
        return
    padding_s = next((length_s for zeros, length_s in _PADDING if issued[:_LOCAL].endswith(zeros)), 1)
    zoned, local = (time._replace(length_s=max(stated.length_s, padding_s)) for time in (zoned, local))
    assumed = None if stated.has_zone else local
    if not any(_is_issued_before(stored, zoned, assumed, sent=sent) for stored in versions):
        return
    time = zoned if sent.has_zone else local  # comparable with the times of the sender's other messages
    for group in (report, *report.observations) if time.is_before(sent) else ():
        group.backdated = time


def _is_issued_before(stored: Resource, time: EventTime, local: EventTime | None, *, sent: EventTime) -> bool:
    """`local` is the time as it was sent, if its zone is assumed. That is a guess in a repeated hour."""
    issued = str(stored.get("issued", ""))
    later, later_local = parse_event_time(issued), parse_event_time(issued[:_LOCAL])
    if later is None or later_local is None or later.is_in_future(sent.start_s):
        return False
    if local and later.start_s - later_local.start_s == time.start_s - local.start_s:  # the same offset
        return local.is_before(later_local)
    return time.is_before(later)


def require_certain_order(group: Group) -> None:
    """Reject a change that only OBR-22 shows to be outdated. Some senders keep the original's OBR-22."""
    sent = message_time(group)
    if not (group.backdated and group.is_late and sent):
        return
    lines = [stored for stored in group.stored if stored.get("status") != WITHDRAWN] or group.stored
    rivals = [
        stored
        for stored in lines
        if is_at_same_stage(group, stored) and not ((last := reported_at(stored)) and sent.is_before(last))
    ]
    if rivals and not all(_is_stored(group, entry["resource"], lines) for entry in group.entries):
        raise UpdateRejectedError(
            "found another version of a stored result with a newer MSH-7 but an older OBR-22: skip this "
            "message if it is an earlier version, otherwise send a copy without OBR-22"
        )


def with_replaced_version(resource: Resource, group: Group) -> Resource:
    """Return a corrected result with the digest of the correction or whole report that it replaces."""
    lines = _valid_lines(group)
    if not (group.revises and group.effect is Effect.REPLACES and lines) or _has_stored_values(group):
        return resource
    if not any(map(was_corrected, lines)) and not (group.report and group.report.is_whole):
        return resource  # `require_no_undoing` recognises such an original
    digest = {"system": _REPLACED, "value": _digest(lines)}
    others = [identifier for identifier in objects(resource.get("identifier")) if identifier != digest]
    return {**resource, "identifier": [*others, digest]}


def require_new_correction(group: Group) -> None:
    """Reject a version that a correction has replaced, unless its OBR-22 shows that it is meant again."""
    lines = _valid_lines(group)
    digests = {value for line in lines for system, value in identifier_tokens(line) if system == _REPLACED}
    if group.is_late or not digests or group.report is None or _has_stored_values(group):
        return
    issued, *earlier = (
        parse_event_time(str(report.get("issued")))
        for report in (group.report.resource, *group.report.stored)
    )
    is_newer = issued is not None and all(time is None or time.is_before(issued) for time in earlier)
    if not is_newer and _digest(entry["resource"] for entry in group.entries) in digests:
        raise UpdateRejectedError(
            "found a version of a result that a correction has replaced: skip this message if it was only "
            "sent again, otherwise send it with an OBR-22 after that of the stored report"
        )


def _valid_lines(group: Group) -> list[Resource]:
    return [line for line in group.stored if line.get("status") not in VOID]


def _has_stored_values(group: Group) -> bool:
    lines = _valid_lines(group)
    return len(lines) == len(group.entries) and all(map(group.has_value, lines))


def _digest(lines: Iterable[Resource]) -> str:
    return derived_urn(ascii(sorted(f"{line.get('status')} {comparable_value(line)}" for line in lines)))


def _is_stored(group: Group, stated: Resource, lines: Sequence[Resource]) -> bool:
    """Return whether a stored line already says all that an entry says."""
    lines = [line for line in lines if (line.get("status") in VOID) == (stated.get("status") in VOID)]
    if group.type_ == REPORT:
        return any(str(stated.get("conclusion", "")) in str(line.get("conclusion", "")) for line in lines)
    return any(
        (not observed_value(stated) or group.has_value(line))
        and all(
            item in objects(line.get(name))
            for name in ("interpretation", "note")
            for item in objects(stated.get(name))
        )
        for line in lines
    )
