"""Composes a report's conclusion from the comments of its versions and addenda, in any order of arrival.

A version that restates all results replaces the comments of earlier versions. Any other message adds its own,
because the stored ones may be about the results that it omits.
"""

from __future__ import annotations

import re
import zlib
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import VOID, Effect, Group
from drivers.fhir.results.identity import identifier_value, with_identifier
from drivers.fhir.results.lateness import added_at, concluded_at, is_older, reported_at, sent_at
from drivers.fhir.updates.event_times import EventTime

# Only a conclusion that is not simply that of the last message has this identifier. Its value is the checksum
# of the text, `_Conclusion.replaced`, and for each comment its number of lines, its kind and its time.
_SYSTEM: Final = "urn:edge-gateway:conclusion"
_COMMENT: Final = re.compile(r" (\d{1,9})([av])(\S*)")
_TIME: Final = re.compile(r"(\d{1,12})([ZL])")


class _Comment(NamedTuple):
    time: EventTime | None
    text: str
    is_addendum: bool


class _Conclusion(NamedTuple):
    replaced: EventTime | None  # the time of the last version that replaced the comments before it
    comments: list[_Comment]

    @property
    def text(self) -> str:
        return "\n".join(comment.text for comment in self.comments)


def with_conclusion(report: Group, stated: Resource, stored: Resource, resource: Resource) -> Resource:
    """Return the next version of a report with its conclusion.

    `stated` is the report in the message, and `stored` is empty for a new one. `resource` is merged and has
    the message's time, unless that is late.
    """
    old, sent = _read(stored), sent_at(report)
    new = _Comment(sent, str(stated.get("conclusion", "")), report.effect is Effect.ADDS)
    is_deleted = "conclusion" in report.instruction("delete")
    if report.is_late and stored.get("status") in VOID:
        return resource
    if report.is_late and (new.is_addendum or not is_older(report, stored) or _is_before(sent, old.replaced)):
        brings_results = any(not (group.is_late or group.stored) for group in report.observations)
        return _written(resource, _added(old, new)) if brings_results else resource
    if report.is_whole or is_deleted:  # it also ends the addenda before it
        kept = [item for item in old.comments if not item.is_addendum or _is_before(sent, item.time)]
        old = old._replace(comments=kept)
    is_repeated = report.is_late and _contains(old.text, new.text)
    adds = new.is_addendum or report.is_partial or is_repeated
    replaces = is_deleted or report.replaces_conclusion or bool(new.text)
    return _written(
        resource, _replaced(old, new) if replaces and (is_deleted or not adds) else _added(old, new)
    )


def with_comments_of(report: Resource, earlier: Resource) -> Resource:
    """Return a report that also has the comments of an earlier one."""
    conclusion = _read(report)
    for comment in _read(earlier).comments:
        conclusion = _added(conclusion, comment)
    return _written(report, conclusion)


def _added(old: _Conclusion, new: _Comment) -> _Conclusion:
    if not new.text or _contains(old.text, new.text):
        return old
    new = new._replace(text=new.text.removeprefix(f"{old.text}\n") if old.text else new.text)
    at = next((at for at, item in enumerate(old.comments) if _is_before(new.time, item.time)), None)
    return old._replace(comments=[*old.comments[:at], new, *(() if at is None else old.comments[at:])])


def _replaced(old: _Conclusion, new: _Comment) -> _Conclusion:
    kept = [
        item
        for item in old.comments
        if item.is_addendum or (_is_before(new.time, item.time) and item.time != old.replaced)
        if not _contains(new.text, item.text)
    ]
    return _Conclusion(new.time, [new, *kept] if new.text else kept)


def _contains(text: str, lines: str) -> bool:
    return bool(lines) and f"\n{lines}\n" in f"\n{text}\n"


def _is_before(first: EventTime | None, second: EventTime | None) -> bool:
    return bool(first and second and first.is_before(second))


def _implied(report: Resource) -> _Conclusion:
    text, time = str(report.get("conclusion", "")), reported_at(report)
    is_addendum = time is not None and added_at(report) == time
    return _Conclusion(concluded_at(report), [_Comment(time, text, is_addendum)] if text else [])


def _read(report: Resource) -> _Conclusion:
    text, value = str(report.get("conclusion", "")), identifier_value(report, _SYSTEM)
    checksum, _, replaced = value.partition(" ")[0].partition(":")
    if checksum != _checksum(text):  # another system or an earlier release has changed the text
        return _implied(report)
    lines, comments = text.split("\n"), []
    for count, kind, time in _COMMENT.findall(value):
        comments.append(_Comment(_parse_time(time), "\n".join(lines[: int(count)]), kind == "a"))
        del lines[: int(count)]
    return _Conclusion(_parse_time(replaced), comments)


def _written(report: Resource, conclusion: _Conclusion) -> Resource:
    report = {**report, "conclusion": conclusion.text}
    if not conclusion.text:
        del report["conclusion"]
    value = _format(conclusion)
    return with_identifier(report, _SYSTEM, "" if value == _format(_implied(report)) else value)


def _format(conclusion: _Conclusion) -> str:
    words = [f"{_checksum(conclusion.text)}:{_format_time(conclusion.replaced)}"]
    for time, text, is_addendum in conclusion.comments:
        count = text.count("\n") + 1
        words.append(f"{count}{'a' if is_addendum else 'v'}{_format_time(time)}")
    return " ".join(words)


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')):x}"


def _format_time(time: EventTime | None) -> str:
    return f"{time.start_s}{'Z' if time.has_zone else 'L'}" if time else ""


def _parse_time(text: str) -> EventTime | None:
    return EventTime(int(match[1]), match[2] == "Z") if (match := _TIME.fullmatch(text)) else None
