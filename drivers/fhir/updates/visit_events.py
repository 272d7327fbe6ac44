"""Stores the events of a visit with its Encounter, and writes the status, period and beds that they give.

The list is JSON in the standard extension `originalText` of `status`, so a validating server needs no further
definition. If it is missing, or if another system has changed what follows from it, it starts again from the
Encounter.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product, zip_longest
from typing import Any, Final, TypeAlias

import msgspec
from msgspec.structs import replace

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import objects
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.parts import ORIGINAL_TEXT, split_resource
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.sets import format_time
from drivers.fhir.updates.visit_lookup import part_time, period_bound
from drivers.fhir.updates.visit_timeline import (
    CANCELLED,
    Timeline,
    VisitEvent,
    bed_name,
    date_time,
    is_before,
)

# Limit (FHIR): Events that an Encounter keeps.
# Beyond: The list starts again from its status, its period and its last 100 beds.
EVENTS_MAX: Final = 400
OCCUPIED: Final = "occupied"
"""The element id of a reference to a Location that lasts only while the patient is in that bed."""
_CURRENT: Final = "location:active"
_EARLIER: Final = "location:stay"
_PRIOR: Final = "location:completed"  # PV1-6
_BED_STATUSES: Final = {"planned": "planned", "finished": "completed", **dict.fromkeys(CANCELLED, "")}
_OF_DISCHARGE: Final = ("dischargeDisposition", "destination")

Bed: TypeAlias = dict[str, Any]
"""An item of `Encounter.location`."""


def with_event(
    stored: Resource | None, sent: Resource, merged: Resource, instructions: Instructions, *, now_s: float
) -> Resource:
    """Return a merged visit with the message's event applied. Raises `UpdateRejectedError`.

    `sent` is the resource that was merged into `stored`.
    """
    if "event" not in instructions and "beds" not in instructions:
        return merged
    events, event = events_of(stored) if stored else [], _event(sent, instructions)
    if "event" not in instructions:  # such a map has its own rules for the status and the period
        events = _initial_events({**merged, "location": (stored or {}).get("location", [])}, stored or {})
        timeline = Timeline([*events, replace(event, start=None, end=None, status="unknown")])
        return with_list(merged, "location", _locations(merged, timeline))
    if _without_future(event, now_s) == event:  # a sender's wrong clock must not outweigh all later events
        events = [_without_future(known, now_s) for known in events]
    return with_events(merged, with_added(events, event), [stored] if stored else [])


def with_events(merged: Resource, events: list[VisitEvent], stored: Sequence[Resource]) -> Resource:
    """Return a visit that replaces `stored`, with a list and its course. Raises `UpdateRejectedError`."""
    timeline = Timeline(events)
    visit = _derived(merged, timeline)
    beds = [bed for version in stored for bed in _items(version, _CURRENT)[:1]]
    for was, now in product(beds, _items(visit, _CURRENT)[:1]):
        if now.get("status") == "active" and bed_name(was) == bed_name(now):
            visit["location"][0] = {**now, "location": was.get("location")}  # with its reference
    was_finished = any(version.get("status") == "finished" for version in stored)
    if (was_finished or any(event.end for event in timeline.events)) and visit["status"] != "finished":
        visit = _with_children(visit, "hospitalization", dict.fromkeys(_OF_DISCHARGE))
    text = msgspec.json.encode(events).decode()
    return {**visit, "_status": {"extension": [{"url": ORIGINAL_TEXT, "valueString": text}]}}


def _event(sent: Resource, instructions: Instructions) -> VisitEvent:
    kind, beds, occurred, recorded, time, message = (
        instructions.get(name, [""])[0] for name in ("event", "beds", "moved", "time", "sent", "message")
    )
    deleted = instructions.get("delete", ())
    start, end = (
        period_bound(sent, name) or ("" if f"period.{name}" in deleted else None) for name in ("start", "end")
    )
    return VisitEvent(
        kind or beds,
        occurred or (recorded if kind else ""),
        recorded,
        time or recorded,
        message,
        str(sent.get("status", "unknown")),
        start,
        end,
        bed=next(iter(_items(sent, _CURRENT)), {} if _CURRENT in deleted else None),
        prior=None if (kind or beds) == "cancel" else next(iter(_items(sent, _PRIOR)), None),
        ward=tuple(instructions.get("ward", ())),
        movement=instructions.get("movement", [""])[0] if kind in {"move", "correct"} else "",
    )


def _without_future(event: VisitEvent, now_s: float) -> VisitEvent:
    times = {name: parse_event_time(getattr(event, name)) for name in ("occurred", "recorded", "sent")}
    return replace(event, **{name: "" for name, time in times.items() if time and time.is_in_future(now_s)})


def with_added(events: list[VisitEvent], event: VisitEvent) -> list[VisitEvent]:
    """Return the list in the sender's order. Of a run of equal updates, only the first and last stay."""
    if event in events:
        return events
    at = next((at for at, known in enumerate(events) if is_before(event.sent, known.sent)), len(events))
    events = [*events[:at], event, *events[at:]]
    states = [replace(known, occurred="", recorded="", sent="", message="") for known in events]
    return [
        known
        for at, known in enumerate(events)
        if not (
            known.kind in {"update", "note", "person"} and at and states[at - 1 : at + 2] == [states[at]] * 3
        )
    ]


def has_event(visit: Resource, sent: Resource, instructions: Instructions) -> bool:
    """Return whether a visit has had a message before, perhaps with another MSH-7 and control ID."""
    events, event = stored_events(visit), _event(sent, instructions)
    return with_added(events, event) == events or any(
        known.recorded and replace(known, sent=event.sent, message=event.message) == event for known in events
    )


def stored_events(visit: Resource) -> list[VisitEvent]:
    """Return the list that is stored with a visit. It is empty if the text is missing or another system's."""
    extensions = [
        item for status in objects(visit.get("_status")) for item in objects(status.get("extension"))
    ]
    text = next((str(item.get("valueString")) for item in extensions if item.get("url") == ORIGINAL_TEXT), "")
    try:
        return msgspec.json.decode(text, type=list[VisitEvent])
    except msgspec.DecodeError:
        return []


def events_of(visit: Resource) -> list[VisitEvent]:
    """Return the events that give the state of a stored visit."""
    events = stored_events(visit)
    if 0 < len(events) < EVENTS_MAX and _course(_derived(visit, Timeline(events))) == _course(visit):
        return events
    return _initial_events(visit, visit)


def _course(visit: Resource) -> list[object]:
    """Return what follows from the events, in a form that does not depend on how a server writes times."""
    return [
        (
            item.get("status"),
            bed_name(item),
            *(parse_event_time(period_bound(item, b)) for b in ("start", "end")),
        )
        for item in ({**visit, "location": None}, *_items(visit, _CURRENT, _EARLIER, _PRIOR))
    ]


def _initial_events(visit: Resource, timed: Resource) -> list[VisitEvent]:
    """Return events that give a visit's state. `timed` has the times at which that was recorded."""
    changed, moved, cancelled = (
        format_time(time) if (time := part_time(timed, part)) else ""
        for part in ("status", _CURRENT, "cancelled move")
    )
    status, start = str(visit.get("status", "unknown")), period_bound(visit, "start") or None
    has_started = status in {"in-progress", "onleave", "finished"}
    current = next(iter(_items(visit, _CURRENT)), None)
    beds = [*_items(visit, _EARLIER, _PRIOR), *filter(None, [current])][-(EVENTS_MAX // 4) :]
    events = [VisitEvent("cancel", recorded=cancelled)] if cancelled else []  # it may be sent again
    moves = []
    if current and beds == [current] and (status == "planned" or current.get("status") in {None, "planned"}):
        events.append(VisitEvent("update", bed=_bare(current)))
        beds = []
    for bed, following in zip_longest(beds, beds[1:]):
        moves.append(VisitEvent("move", period_bound(bed, "start"), moved, bed=_bare(bed, status="active")))
        end = period_bound(bed, "end")
        if bed is not current and (following is None or end not in {"", period_bound(following, "start")}):
            moves.append(VisitEvent("move", end, moved, bed={}))
    if has_started:
        first = moves.pop(0).bed if moves and moves[0].occurred == start else None
        events.append(VisitEvent("admit", start or "", start=start, bed=first))
    events += moves
    if status == "onleave":
        events.append(VisitEvent("leave"))
    elif status == "finished":
        end = period_bound(visit, "end")
        events.append(VisitEvent("discharge", changed, changed, status=status, end=end))
    latest = moved if is_before(changed, moved) or not changed else changed
    status = "in-progress" if has_started else status
    return [*events, VisitEvent("stored", changed, latest, status=status, start=start)]


def _bare(bed: Bed, **changes: str) -> Bed:
    if any(location.get("id") == OCCUPIED for location in objects(bed.get("location"))):
        bed = _with_children(bed, "location", {"id": None, "reference": None})
    return {name: value for name, value in bed.items() if name not in {"id", "period"}} | changes


def _derived(visit: Resource, timeline: Timeline) -> Resource:
    start, end = timeline.start, timeline.end
    period = {"start": start, "end": "" if is_before(end, start) else end}
    visit = _with_children({**visit, "status": timeline.status}, "period", period)
    return with_list(visit, "location", _locations(visit, timeline))


def _with_children(visit: Resource, name: str, children: dict[str, Any]) -> Resource:
    """Return a visit with these children of an element. An empty one is removed."""
    element = {**next(iter(objects(visit.get(name))), {}), **children}
    element = {key: value for key, value in element.items() if value}
    return {**visit, name: element} if element else with_list(visit, name, [])


def _locations(visit: Resource, timeline: Timeline) -> list[Bed]:
    """Return the current bed, the earlier ones and the visit's other locations."""
    status = str(visit.get("status"))
    *earlier, (bed, start, _) = list(_stays(timeline.events)) or [(timeline.planned_bed or {}, "", "")]
    items = [
        _with_period({**stay[0], "id": f"group-stay.{number}", "status": "completed"}, *stay[1:])
        for number, stay in enumerate((stay for stay in earlier if stay[0]), 1)
    ]
    if bed:
        own = bed.get("status") if status == "unknown" else "active"
        current = {**bed, "status": _BED_STATUSES.get(status, own)}
        current = {name: value for name, value in current.items() if value}
        if status == "finished":  # the group makes it the bed that the next message replaces
            current["id"] = "group-active.1"
        items.insert(0, _with_period(current, start, period_bound(visit, "end")))
    own_items = _items(visit, _EARLIER, _PRIOR) + _items(visit, _CURRENT)[:1]
    return items + [item for item in objects(visit.get("location")) if item not in own_items]


def _stays(events: Sequence[VisitEvent]) -> Iterator[tuple[Bed, str, str]]:
    """Yield each bed with its start and end. A time without a bed has an empty one."""
    names = [bed_name(event.bed) for event in events]
    bed: Bed | None = None
    start, discharged = "", None
    for event in events:
        is_admission = event.kind in {"admit", "register"}
        has_returned = is_admission and discharged is not None
        if event.kind == "discharge":
            discharged = event.end or ""
        if event.bed is None and not has_returned:
            continue
        time = event.start or (date_time(event.occurred) if bed is not None or not is_admission else "")
        if is_admission and is_before(time, start):
            time = date_time(event.occurred)
        priors = [event.prior] if event.prior and bed_name(event.prior) not in names else []
        names += map(bed_name, priors)
        if bed is not None and bed_name(bed) == bed_name(event.bed) and not (has_returned or priors):
            start = start or time
            continue
        if bed is not None:
            yield bed, start, (discharged or "") if has_returned else "" if priors else time
        yield from ((prior, "", time) for prior in priors)
        bed, start, discharged = event.bed or {}, time, None if has_returned else discharged
    if bed is not None:
        yield bed, start, ""


def _items(visit: Resource, *parts: str) -> list[Bed]:
    elements = split_resource({"location": objects(visit.get("location"))})
    return [element.value for element in elements if element.part in parts]


def _with_period(bed: Bed, start: str, end: str) -> Bed:
    """Return a bed with its period. An end that would make it invalid is left out."""
    is_valid = not is_before(end, start) and (not start or ("T" in start) == ("T" in end))
    return _with_children(bed, "period", {"start": start, "end": end if is_valid else ""})
