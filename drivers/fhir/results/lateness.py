"""Prevents a late or resent message, for example after `retry`, from overwriting a newer one."""

from __future__ import annotations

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
_CANCELLED: Final = "cancelled"  # the laboratory's cancellation of an order, which had no report
_RELEASED: Final = "released"  # the last message, if the result's OBX-14 was the time of its release
_ADDED: Final = "added"  # the addendum that brought a line. 0.6.0 also marks its report
_STATED: Final = "stated"  # for such a report: the last message that was no addendum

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


def ended_at(resource: Resource, time: EventTime | None, status: str) -> Resource:
    """Return a resource with a status and the time of its cause, so that no older message undoes it."""
    return {**_with_time(resource, time, _LAST), "status": status}


def omitted_at(resource: Resource, time: EventTime | None) -> Resource:
    """Return an unfinished result as withdrawn by a later report. Any finished version still replaces it."""
    return {**_with_time(resource, time, _LAST, _OMITTED), "status": WITHDRAWN}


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
    is_empty = group.type_ == OBSERVATION and stored.get("status") == "final" and not observed_value(stored)
    if is_empty and not was_corrected(stored):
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


def concluded_at(stored: Resource) -> EventTime | None:
    """Return the time of the last version that replaced a report's conclusion, if `conclusions` has none."""
    if added_at(stored) is not None and added_at(stored) == reported_at(stored):
        return _times(stored).get(_STATED)
    return reported_at(stored) if "conclusion" in stored else _times(stored).get(_CONCLUDED)


def completed_at(stored: Resource) -> EventTime | None:
    """Return the time of a report's last final version."""
    return _times(stored).get(_COMPLETE)


def with_completion_of(report: Resource, earlier: Resource) -> Resource:
    """Return a report that has the time of an earlier one's final version, unless it has its own."""
    return _with_time(report, completed_at(report) or completed_at(earlier), _COMPLETE)


def added_at(stored: Resource) -> EventTime | None:
    """Return the time of the addendum that brought a line."""
    return _times(stored).get(_ADDED)


def as_addendum(stored: Resource) -> Resource:
    """Return a line that has turned out to be an addendum, because an older text has arrived."""
    return _with_time(stored, reported_at(stored), _ADDED)


def cancelled_at(order: Resource) -> EventTime | None:
    """Return when the laboratory cancelled an order without sending a report."""
    return _times(order).get(_CANCELLED) if order.get("status") == "revoked" else None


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
    return _with_time(resource, sent_at(report), _ENDED, *[_CANCELLED] * bool(order.instruction("cancels")))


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


def was_corrected(stored: Resource) -> bool:
    """Return whether a correction has written a resource, even if it has left the status `final`."""
    return _times(stored).get(_CORRECTED) is not None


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


def has_release_time(stored: Resource) -> bool:
    """Return whether a result's time is that of its release (OBR-22), which shows no new sample."""
    return _times(stored).get(_RELEASED) is not None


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
    is_last = completes(report) and not is_before_completion(report)
    return _with_time(resource, sent_at(report), _COMPLETE) if is_last else resource


def lacks_original(stored: Resource) -> bool:
    """Return whether an older message with another time can be what a correction or change refers to."""
    return _times(stored).get(_NO_ORIGINAL) is not None


def may_be_original(group: Group, stored: Resource) -> bool:
    """Return whether a group is finished, and older than a stored revision that has found no original."""
    return not (group.revises or group.is_provisional) and _is_before(group, stored, _NO_ORIGINAL)


def with_found_original(stored: Resource) -> Resource:
    """Return a revision for which `lacks_original` is false."""
    times = _times(stored)
    times.forget(_NO_ORIGINAL)
    return _with_times(stored, times) if lacks_original(stored) else stored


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
        _record_stage(times, time, group, stored)
    else:
        times.forget(_CANCELLED)
        if group.instruction("cancels"):
            times.record(_CANCELLED, time)
        if stored is None and "change" in group.instruction("action"):
            times.record(_NO_ORIGINAL, time)
    return _with_times(resource, times)


def _record_stage(times: PartTimes, time: EventTime, group: Group, stored: Resource | None) -> None:
    """Record what decides whether a message with another time is a version of this result or report."""
    times.forget(_PROVISIONAL, _UNVERIFIED, _REPEATABLE, _RELEASED)
    if group.report and group.report.repeats_results:
        times.record(_REPEATABLE, time)
    if group.instruction("released"):
        times.record(_RELEASED, time)
    if group.is_provisional or group.is_unverified:
        times.record(_PROVISIONAL if group.is_provisional else _UNVERIFIED, time)
    has_no_original = stored is None or is_provisional(stored) or not group.is_at_time_of(stored)
    if group.revises and has_no_original and not group.cancels_own_time:
        times.record(_NO_ORIGINAL, time)
    if group.effect is Effect.REPLACES:
        times.forget(_ADDED)
    elif group.effect is Effect.ADDS and group.type_ == OBSERVATION and not is_final(stored or {}):
        times.record(_ADDED, time)


def _with_time(resource: Resource, time: EventTime | None, *keys: str) -> Resource:
    if time is None:
        return resource
    times = _times(resource)
    for key in keys:
        times.record(key, time)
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
    return _REVISED if was_corrected(stored) else _rank(stored)


def _rank(resource: Resource) -> int:
    return _RANKS.get(str(resource.get("status")), 0)
