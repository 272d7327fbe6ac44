"""Matches legacy resources, which have the older form of identifier. Many have a date but no time of day."""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.claims import Claims
from drivers.fhir.results.groups import OBSERVATION, REPORT, UNFINISHED, Group, Revision
from drivers.fhir.results.identity import (
    TEXT,
    WITHDRAWN,
    Token,
    first_coding,
    has_same_code,
    has_same_numbers,
    has_time_of_day,
    identifier_value,
    is_legacy,
    is_same_day,
    is_same_time,
    legacy_token,
    order_numbers,
    path_of,
    result_paths,
    time_of,
)
from drivers.fhir.results.lateness import written_at
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError

_TEXT: Final = "<text>"  # placeholder in the instruction `legacy-pattern`


def legacy_tokens(group: Group) -> list[Token]:
    """Return the identifiers that the first line of a group's legacy version would have."""
    return [legacy_token(text) for text in group.instruction("legacy")]


def is_of_report(group: Group, line: Resource, listed: Container[str]) -> bool:
    """Return whether a legacy line may be of the group's sample. Its report lists only the last message's."""
    if not group.revises and line.get("status") not in UNFINISHED:
        return False
    if group.revision is Revision.REPORT and _was_stored_before(group, line):
        return False
    times = [time_of(report) for report in group.earlier_reports] or [group.time]
    is_identified = group.report is None or bool(order_numbers(group.resource, "FILL"))
    is_dated = bool(time_of(line)) and all(times)
    return path_of(line) in listed or is_identified or not is_dated or is_same_day(time_of(line), times[0])


class LegacyMatcher:
    """Finds legacy resources. The first search must have included `legacy_tokens`."""

    def __init__(self, lookup: ResultLookup, claims: Claims) -> None:
        self._lookup: Final = lookup
        self._claims: Final = claims

    async def match_same_time(self, groups: Sequence[Group]) -> None:
        """Claim the resources that certainly have a group's time."""
        paired = await self._match_series([group for group in groups if group.type_ == OBSERVATION])
        shared: list[tuple[Group, list[Resource]]] = []
        for group in groups:
            if group not in paired and (texts := self._found_texts(group)):
                lines = _at_same_time(group, await self._lines(group, texts))
                # Groups can share a legacy text. Each gets its own lines before any gets the surplus.
                self._claims.add(group, lines[: len(group.entries)])
                shared.append((group, lines))
        for group, lines in shared:
            self._claims.add(group, lines)

    async def match_original(self, group: Group) -> bool:
        """Claim the lines that an observation repeats with another text or number, and return whether any.

        Raises `UpdateRejectedError` if only the missing time of day could decide.
        """
        if group.revises:
            return False
        lines = await self._lines(group, self._found_texts(group)) or await self._renamed_lines(group)
        self._claims.add(group, _at_same_time(group, lines))
        if not group.stored:
            require_certainty(group, lines)
        return bool(group.stored)

    async def at_any_time(self, group: Group) -> list[Resource]:
        """Return the patient's unclaimed legacy resources with the group's order number and code."""
        lookup, type_ = self._lookup, group.type_
        if type_ == OBSERVATION:
            texts = group.instruction("legacy") if group.revises else self._found_texts(group)
            return await self._lines(group, texts) or await self._renamed_lines(group)
        numbers = sorted(order_numbers(group.resource, "PLAC", "FILL"))
        if not (type_ == REPORT and group.subject):  # otherwise they have been loaded by their values
            await lookup.load(type_, numbers, subject=group.subject)
        numbered = [
            resource
            for resource in lookup.with_identifiers(type_, *numbers)
            if is_legacy(resource) and has_same_numbers(resource, group.resource)
            if "code" not in group.resource or has_same_code(resource, group.resource)
        ]
        return [*numbered, *await self._lines(group, self._found_texts(group))]

    async def _match_series(self, groups: Sequence[Group]) -> set[Group]:
        """Pair the points of a series with its lines by position, and return those points."""
        series: dict[tuple[str, str], list[Group]] = {}
        for group in groups:
            for text in () if group.stored else self._found_texts(group):
                series.setdefault((group.subject, text), []).append(group)
        paired = set()
        for (_, text), points in series.items():
            if len(points) > 1:
                for group, line in _by_position(points, await self._lines(points[0], [text])):
                    self._claims.add(group, [line])
                    paired.add(group)
        return paired

    def _found_texts(self, group: Group) -> list[str]:
        """Return the group's legacy texts for which the first search found a resource."""
        texts = group.instruction("legacy")
        return [text for text in texts if self._lookup.with_identifiers(group.type_, legacy_token(text))]

    async def _lines(self, group: Group, texts: Iterable[str]) -> list[Resource]:
        lines = [line for text in texts for line in await self._lookup.legacy_lines(group.type_, text)]
        lines = await self._claims.available(group, filter(is_legacy, lines))
        if len(lines) > 1 and "code" in group.resource:  # some senders repeat one OBX-21 for several codes
            return [line for line in lines if has_same_code(line, group.resource)]
        return lines

    async def _renamed_lines(self, group: Group) -> list[Resource]:
        """Return the lines that were sent with another text for the code, sub-ID 1 or order number."""
        reports = group.earlier_reports
        if not group.revises and not any(map(is_legacy, reports)):
            return []
        patterns = group.instruction("legacy-pattern")
        texts = group.instruction("legacy-alias") if any(map(is_legacy, reports)) else []
        for path in result_paths(reports) if patterns else ():
            line = await self._lookup.read(path)
            if line is not None and is_legacy(line) and has_same_code(line, group.resource):
                display = str(first_coding(line).get("display", ""))
                texts += [pattern.replace(_TEXT, display) for pattern in patterns]
        return await self._lines(group, dict.fromkeys(texts))


def _at_same_time(group: Group, legacy: Sequence[Resource]) -> list[Resource]:
    """Return the legacy resources that certainly have the group's time.

    A final result from the same day with a different value may belong to a second sample.
    """
    same = [
        resource
        for resource in legacy
        if time_of(resource) == group.time or is_same_time(group.time, time_of(resource))
    ]
    if group.type_ == OBSERVATION and group.instruction("parent"):  # the lines may belong to several isolates
        if group.revision is Revision.CORRECTION:
            return []
        if len(same) > len(group.entries) or group.revision is Revision.NONE:
            equal = [line for line in same if group.has_value(line)]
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
        return [line for line in same if group.has_value(line)][: len(group.entries)]
    is_certain = any(line.get("status") in UNFINISHED or group.has_value(line) for line in same)
    return same if is_certain else []


def _by_position(groups: Sequence[Group], lines: Sequence[Resource]) -> list[tuple[Group, Resource]]:
    """Pair the points of a series with its lines if the message repeats as many as the server has."""
    if len(groups) != len(lines) or any(len(group.entries) > 1 for group in groups):
        return []
    pairs = list(zip(groups, lines, strict=True))
    is_repeated = all(
        _has_only_date(group, line)
        and (
            group.has_value(line)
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
    if group.revision is Revision.NONE and group.is_reading:
        return
    if group.revision is Revision.NONE or (group.revision is Revision.REPORT and has_own_time):
        is_in_doubt = any(not _was_stored_before(group, line) for line in lines)
    else:
        is_in_doubt = _may_be_series(group, lines)
    if is_in_doubt:
        raise UpdateRejectedError(
            "the server has results of this patient, order number, code and day without a time of day, "
            "so it is unknown which one this replaces, if any: add their times on the server, then retry"
        )


def _was_stored_before(group: Group, line: Resource) -> bool:
    """Return whether the server had a line with only a date before the group's sample was taken."""
    written, observed = written_at(line), parse_event_time(group.time)
    return _has_only_date(group, line) and bool(written and observed and written.is_before(observed))


def _is_earlier_reading(group: Group, line: Resource) -> bool:
    """Return whether a line with only a date is another reading of the group's day."""
    if not _has_only_date(group, line):
        return False
    if any(not is_legacy(stored) for stored in group.stored) and group.is_reading:
        return True
    if group.revision is not Revision.NONE:
        return False
    if line.get("status") in UNFINISHED and group.resource.get("status") not in UNFINISHED:
        return False
    return _was_stored_before(group, line) or (group.is_reading and not group.has_value(line))


def _has_only_date(group: Group, line: Resource) -> bool:
    """Return whether a legacy line has the group's date but lacks the time of day that the group has."""
    return (
        is_legacy(line)
        and has_time_of_day(group.time)
        and not has_time_of_day(time_of(line))
        and is_same_time(group.time, time_of(line))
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
