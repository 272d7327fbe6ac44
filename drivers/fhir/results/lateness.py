"""Prevents a late or resent message, for example after `retry`, from overwriting a newer one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import (
    CANCELLED,
    CORRECTIONS,
    ENDED,
    OBSERVATION,
    ORDER,
    REPORT,
    UNFINISHED,
    Effect,
    Group,
    Revision,
)
from drivers.fhir.results.identity import WITHDRAWN, is_legacy, objects, observed_value
from drivers.fhir.updates.event_times import EventTime, PartTimes, parse_event_time

# Keys of the timestamps stored in `meta.source`
_LAST: Final = "status"  # the message that last wrote the resource
_CORRECTED: Final = "corrected"  # the last correction, which may have left the status `final`
_NO_ORIGINAL: Final = "no original"  # a correction that has found no finished version with its time
_PROVISIONAL: Final = "provisional"  # the last message, if a later one is expected to replace it
_UNVERIFIED: Final = "unverified"  # the last message, if its values stay although they are not final
_REPEATABLE: Final = "repeatable"  # the last message, if it also had unfinished or corrected results
_COMPLETE: Final = "complete"  # the last final version of a report, which ended its unfinished results
_OMITTED: Final = "omitted"  # that version, if it is what has withdrawn a result
_FINALISED: Final = "finalised"  # the message that made it final without a value
_WHOLE: Final = "whole"  # the last version of a report that replaced all its results or texts
_CONCLUDED: Final = "concluded"  # the last version of a report that replaced its conclusion
_ENDED: Final = "ended"  # the result that gave an order its final status
_ADDED: Final = "added"  # the last message, if it had only an addendum or statuses
_STATED: Final = "stated"  # with `_ADDED`: the last other message, if there was one
# with `_ADDED`: the addendum that starts at each line of the conclusion. No two of these keys share a hash.
_LINES: Final = tuple(f"line {number}" for number in range(64))
_ADDENDA_MAX: Final = 4  # the times of more would not fit into `meta.source`

_REVISED: Final = 2
_CORRECTED_STATUSES: Final = frozenset({"amended", "corrected"})
_RANKS: Final = {
    "final": 1,
    **dict.fromkeys((*_CORRECTED_STATUSES, CANCELLED, WITHDRAWN, "revoked", "completed"), _REVISED),
}


def sent_at(group: Group) -> EventTime | None:
    """Return the time of the group's message, or of the earlier one that it repeats."""
    return group.backdated or message_time(group)


def message_time(group: Group) -> EventTime | None:
    """Return the time that the group's message states for itself."""
    return next(map(parse_event_time, group.instruction("sent")), None)


def reported_at(stored: Resource) -> EventTime | None:
    """Return the time of the message that last wrote `stored`, unless the sender's clock was far ahead."""
    time, written = _times(stored).get(_LAST), written_at(stored)
    return None if time and written and time.is_in_future(written.start_s) else time


def written_at(stored: Resource) -> EventTime | None:
    """Return when the server last wrote `stored`."""
    return parse_event_time(str(_meta(stored, "lastUpdated")))


def is_older(group: Group, stored: Resource) -> bool:
    """Return whether the group's message is certainly older than the one that last wrote `stored`."""
    sent, reported = sent_at(group), reported_at(stored)
    return sent is not None and reported is not None and sent.is_before(reported)


def was_sent_before(first: Resource, second: Resource) -> bool:
    """Return whether the last message about one resource is certainly older than that about another."""
    earlier, later = reported_at(first), reported_at(second)
    return bool(earlier and later and earlier.is_before(later))


def ended_by(resource: Resource, cause: Resource, status: str) -> Resource:
    """Return a resource with a status and the time of its cause, so that no older message undoes it."""
    times = _times(resource)
    if time := reported_at(cause):
        times.record(_LAST, time)
    return {**_with_times(resource, times), "status": status} if time else {**resource, "status": status}


def is_overtaken(group: Group) -> bool:
    """Return whether a newer message has already advanced the stored status at least as far as the group
    would.

    An older message that advances the status still applies, because a sender's clock can be set back.
    """
    valid = [stored for stored in group.stored if stored.get("status") != WITHDRAWN]
    return any(is_overtaken_by(group, stored) for stored in valid or group.stored)


def is_overtaken_by(group: Group, stored: Resource) -> bool:
    """Return whether one stored resource is a later version than the group."""
    rank = _stated_rank(group)
    if is_legacy(stored) and is_corrected(stored) and rank < _REVISED:  # it has no message time
        sent, written = sent_at(group), written_at(stored)
        return not (sent and written and written.is_before(sent))
    was_corrected = _times(stored).get(_CORRECTED) is not None
    is_empty = group.type_ == OBSERVATION and stored.get("status") == "final" and not observed_value(stored)
    if is_empty and not was_corrected:
        return False  # only the status has arrived so far
    is_withdrawal = group.resource.get("status") == WITHDRAWN and bool(observed_value(group.resource))
    names_other_value = is_withdrawal and not group.has_value(stored)
    return (names_other_value or _stored_rank(stored) >= rank) and is_older(group, stored)


def is_at_same_stage(group: Group, stored: Resource) -> bool:
    """Return whether the statuses leave open which of two versions is the later one."""
    return _stated_rank(group) == _stored_rank(stored)


def is_before_whole_version(report: Group) -> bool:
    """Return whether a newer message has replaced all results or texts of the stored report."""
    return any(_is_before(report, stored, _WHOLE) for stored in report.stored)


def is_before_completion(report: Group) -> bool:
    """Return whether a newer final version has ended the unfinished results of the stored report."""
    return any(_is_before(report, stored, _COMPLETE) for stored in report.stored)


def is_before_conclusion(report: Group) -> bool:
    """Return whether a newer message has replaced the conclusion of the stored report."""
    return any(_is_before(report, stored, _CONCLUDED) for stored in report.stored)


def status_from_result(order: Group, stored: Resource) -> str:
    """Return the final status that a result gave an order after the group was sent, or an empty string."""
    status = str(stored.get("status"))
    return status if status in ENDED and _is_before(order, stored, _ENDED) else ""


def ended_by_result(order: Group, resource: Resource, stored: Resource | None) -> Resource | None:
    """Return the order with the final status that a result states, or None if that changes nothing.

    The order keeps the time of its own last message, so that a late one still supplies its details.
    """
    report, status = order.report, resource.get("status")
    if report is None or status not in ENDED:
        return None
    if stored is not None:
        is_late = report.is_late or is_older(report, stored) or _is_before(report, stored, _ENDED)
        if stored.get("status") == status or (is_late and stored.get("status") in ENDED):
            return None
        if _times(stored).get(_ENDED) and is_late:  # it has been placed again
            return None
        resource = {**stored, "status": status}
    if (time := sent_at(report)) is None:
        return resource
    times = _times(resource)
    times.record(_ENDED, time)
    return _with_times(resource, times)


def later_status(group: Group) -> str:
    """Return the status that a newer message has already given to an observation, or an empty string."""
    if group.resource.get("status") == WITHDRAWN:
        return ""
    if group.report and group.report.is_late:
        for report in group.earlier_reports:
            if report.get("status") == CANCELLED and is_older(group, report):
                return CANCELLED
    sent = sent_at(group)
    for stored in group.stored if _rank(group.resource) == 0 else ():
        finalised = _times(stored).get(_FINALISED)
        if stored.get("status") == "final" and sent and finalised and sent.is_before(finalised):
            return "final"
    return ""


def is_final(stored: Resource) -> bool:
    """Return whether a result or report is final, with or without a correction."""
    return stored.get("status") == "final" or is_corrected(stored)


def is_corrected(stored: Resource) -> bool:
    """Return whether the status marks a resource as corrected."""
    return stored.get("status") in _CORRECTED_STATUSES


def is_provisional(stored: Resource) -> bool:
    """Return whether a later version is expected to replace a result or report."""
    times, status = _times(stored), stored.get("status")
    if status == "unknown":
        return times.get(_PROVISIONAL) is not None
    return status in UNFINISHED and times.get(_UNVERIFIED) is None


def has_known_stage(stored: Resource) -> bool:
    """Return False if `is_provisional` has only the status, as for what 0.6.0 and earlier have written."""
    return stored.get("status") == "registered" or _times(stored).get(_PROVISIONAL) is not None


def may_be_repeated(stored: Resource) -> bool:
    """Return whether a result came in a report with unfinished or corrected ones."""
    return _times(stored).get(_REPEATABLE) is not None


def completes(report: Group) -> bool:
    """Return whether a group is a final version of a report with content."""
    return report.effect is Effect.REPLACES and is_final(report.resource)


def may_list_unfinished(stored: Resource) -> bool:
    """Return whether no final version has ended the unfinished results of a report."""
    return is_provisional(stored) or _times(stored).get(_COMPLETE) is None


def was_only_omitted(stored: Resource) -> bool:
    """Return whether a withdrawn result was unfinished and omitted, so that it can still be finalised."""
    times = _times(stored)
    return times.get(_OMITTED) is not None and times.get(_OMITTED) == times.get(_LAST)


def stamp_completion(resource: Resource, report: Group) -> Resource:
    """Return a report with the time of its last final version, which may have arrived late."""
    time = sent_at(report)
    if time is None or not completes(report) or is_before_completion(report):
        return resource
    times = _times(resource)
    times.record(_COMPLETE, time)
    return _with_times(resource, times)


def lacks_original(stored: Resource) -> bool:
    """Return whether an older message with another time can be what a correction or change refers to."""
    return _times(stored).get(_NO_ORIGINAL) is not None


def stamp_message_time(resource: Resource, group: Group, stored: Resource | None) -> Resource:
    """Return the new version of `stored` with the time of the group's message in `meta.source`."""
    time = sent_at(group)
    if time is None:
        return resource
    times = _times(stored or {})
    times.record(_LAST, time)
    if group.revision is Revision.STATUS and resource.get("status") == "final":
        times.record(_FINALISED, time)
    if _is_correction(group):
        times.record(_CORRECTED, time)
    if resource.get("resourceType") == REPORT:
        if group.is_whole:
            times.record(_WHOLE, time)
        if group.replaces_conclusion:
            times.record(_CONCLUDED, time)
    elif group.type_ == REPORT and resource.get("status") == WITHDRAWN and is_provisional(stored or {}):
        times.record(_OMITTED, time)
    if group.type_ in {OBSERVATION, REPORT}:
        times.forget(_PROVISIONAL, _UNVERIFIED, _REPEATABLE)
        if group.report and group.report.repeats_results:
            times.record(_REPEATABLE, time)
        if group.is_provisional or group.is_unverified:
            times.record(_PROVISIONAL if group.is_provisional else _UNVERIFIED, time)
        if group.revises and (stored is None or is_provisional(stored) or not group.is_at_time_of(stored)):
            times.record(_NO_ORIGINAL, time)
    elif stored is None and "change" in group.instruction("action"):
        times.record(_NO_ORIGINAL, time)
    return _with_times(resource, times)


class ConclusionTimes:
    """Which lines of a stored report's conclusion were added, and when.

    With this, a version that arrives after its addenda or statuses still supplies its conclusion. Without it,
    as after a write by an earlier release, the whole conclusion counts as that of the last message.
    """

    def __init__(self, stored: Resource) -> None:
        """`stored` is empty for a new report."""
        times = _times(stored)
        self._last: Final = times.get(_LAST)
        self._is_marked: Final = times.get(_ADDED) is not None
        self._is_known: Final = self._is_marked and times.get(_ADDED) == self._last
        self._stated: Final = times.get(_STATED) if self._is_known else self._last
        self._has_times: Final = self._last is not None or not stored
        self._addenda: Final = {
            line: time
            for line, key in enumerate(_LINES if self._is_known else ())
            if (time := times.get(key))
        }

    def has_only_additions_after(self, time: EventTime) -> bool:
        """Return whether the last message had an addendum or statuses, and so had all others since `time`."""
        return self._is_known and (self._stated is None or self._stated.is_before(time))

    def first_line_after(self, time: EventTime) -> int | None:
        """Return the index of the first line that was added after `time`."""
        return min((line for line, added in self._addenda.items() if time.is_before(added)), default=None)

    def after_addition(self, resource: Resource, sent: EventTime | None, *, line: int | None) -> Resource:
        """Return a report with its times after statuses, or after an addendum that starts at `line`."""
        if sent is None or not self._has_times:
            return self.cleared(resource)
        return self._stamped(resource, self._stated, self._addenda | ({} if line is None else {line: sent}))

    def after_version(
        self, resource: Resource, report: Group, *, old_start: int | None, new_start: int
    ) -> Resource:
        """Return a report with its times after a version has replaced the lines before `old_start`."""
        sent = sent_at(report)
        if sent is None or (old_start is None and not report.is_late):
            return self.cleared(resource)
        if report.replaces_conclusion:
            times = _times(resource)
            times.record(_CONCLUDED, sent)
            resource = _with_times(resource, times)
        addenda = {
            line - old_start + new_start: time
            for line, time in self._addenda.items()
            if old_start is not None and line >= old_start
        }
        return self._stamped(resource, sent, addenda)

    def cleared(self, resource: Resource) -> Resource:
        """Return a report without these times."""
        if not self._is_marked:
            return resource
        times = _times(resource)
        times.forget(_ADDED, _STATED, *_LINES)
        return _with_times(resource, times)

    def _stamped(
        self, resource: Resource, stated: EventTime | None, addenda: Mapping[int, EventTime]
    ) -> Resource:
        resource = self.cleared(resource)
        times = _times(resource)
        last = times.get(_LAST)
        if last is None or len(addenda) > _ADDENDA_MAX or max(addenda, default=0) >= len(_LINES):
            return resource
        times.record(_ADDED, last)
        if stated is not None:
            times.record(_STATED, stated)
        for line, time in addenda.items():
            times.record(_LINES[line], time)
        return _with_times(resource, times)


def _with_times(resource: Resource, times: PartTimes) -> Resource:
    return {**resource, "meta": {**resource.get("meta", {}), "source": times.source()}}


def _is_before(group: Group, stored: Resource, key: str) -> bool:
    sent, time, written = sent_at(group), _times(stored).get(key), written_at(stored)
    return bool(
        sent and time and sent.is_before(time) and not (written and time.is_in_future(written.start_s))
    )


def _is_correction(group: Group) -> bool:
    return group.type_ != ORDER and group.revision in CORRECTIONS


def _meta(stored: Resource, name: str) -> object:
    return next((meta.get(name) for meta in objects(stored.get("meta"))), None)


def _times(stored: Resource) -> PartTimes:
    return PartTimes(_meta(stored, "source"))


def _stated_rank(group: Group) -> int:
    return _REVISED if _is_correction(group) else max(_rank(entry["resource"]) for entry in group.entries)


def _stored_rank(stored: Resource) -> int:
    if was_only_omitted(stored):
        return 0
    return _REVISED if _times(stored).get(_CORRECTED) is not None else _rank(stored)


def _rank(resource: Resource) -> int:
    return _RANKS.get(str(resource.get("status")), 0)
