"""Joins two Encounters that a merge, a move or a new number shows to be one visit."""

from __future__ import annotations

from collections.abc import Sequence
from functools import reduce

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import WITHDRAWN, is_same_day, is_same_time, objects
from drivers.fhir.updates.event_times import EventTime, parse_event_time
from drivers.fhir.updates.instructions import with_instructions
from drivers.fhir.updates.merging import with_newer_parts
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.visit_events import events_of, with_added, with_events
from drivers.fhir.updates.visit_lookup import fitting_visits, is_retired, period_bound, visit_numbers
from drivers.fhir.updates.visit_timeline import CANCELLED, Timeline, VisitEvent
from gateway.core.documents.clinical_identity import DoubtfulMatchError


def original_visit(copy: Resource, visits: Sequence[Resource], merged: EventTime | None) -> Resource | None:
    """Return the visit of a merged record that the messages of `copy` would have found after the merge."""
    events = events_of(copy)
    if not (visit_numbers(copy) or period_bound(copy, "start")) and _before(events, merged):
        return None
    action = "start" if Timeline(events).is_admitted else "continue"
    entry = with_instructions({"resource": copy}, {"action": [action]})
    try:
        fitting = fitting_visits(entry, [visit for visit in visits if not is_retired(visit)])
    except DoubtfulMatchError:  # both stay, and a later message with that number is dead-lettered
        return None
    return fitting[0] if len(fitting) == 1 else None


def joined_visit(visit: Resource, other: Resource, changed: EventTime | None) -> Resource | None:
    """Return a visit with the events and newer details of another, or None if they may be two stays.

    `changed` is the time from which the sender has treated them as one.
    """
    # A list that starts from a stored state has no MSH-7 by which it could be sorted into the other.
    first, second = sorted(
        (events_of(visit), events_of(other)),
        key=lambda events: (bool(events[0].sent), events[-1].status != "unknown"),
    )
    joined = with_newer_parts(visit, other)
    diagnoses = [*objects(visit.get("diagnosis")), *objects(other.get("diagnosis"))]
    try:
        if _are_two_stays(Timeline(_before(first, changed)), Timeline(_before(second, changed))):
            return None
        events = reduce(with_added, second, first)
        return with_events(with_list(joined, "diagnosis", diagnoses), events, [visit, other])
    except UpdateRejectedError:  # their events contradict each other
        return None


def retired_visit(visit: Resource, successor: str) -> Resource:
    """Return a visit that the one with this address has replaced."""
    return {**with_list(visit, "location", []), "status": WITHDRAWN, "partOf": {"reference": successor}}


def _before(events: Sequence[VisitEvent], time: EventTime | None) -> list[VisitEvent]:
    """Return the events that may have been sent before a time."""
    return [
        event
        for event in events
        if time is None or (sent := parse_event_time(event.sent)) is None or sent.is_before(time)
    ]


def _are_two_stays(first: Timeline, second: Timeline) -> bool:
    """A sender may count the visits of each patient, or end the one of two that is a duplicate."""
    stays, statuses = (first, second), {first.status, second.status}
    is_same_start, has_starts = is_same_time(first.start, second.start), bool(first.start and second.start)
    if statuses == {"planned", "in-progress"}:
        return has_starts and not is_same_day(first.start, second.start)
    if all(stay.is_admitted or stay.status in {"planned", *CANCELLED} for stay in stays):
        return len(statuses) > 1 or not is_same_start
    if "unknown" not in statuses and not statuses.isdisjoint(CANCELLED):
        return True
    is_over = "unknown" not in statuses and any(
        stay.is_admitted and stay.status == "finished" for stay in stays
    )
    return (has_starts or is_over) and not is_same_start
