"""Keeps all beds of a stay in `Encounter.location`, in their order and with their periods.

A merge replaces only the current bed. The instruction `beds` names the kind of event, and `moved` its time.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import WITHDRAWN, objects
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.instructions import Instructions
from drivers.fhir.updates.parts import split_resource
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.sets import with_part_time
from drivers.fhir.updates.visit_lookup import part_time, period_bound

# Limit (FHIR): Earlier beds that an Encounter lists.
# Beyond: The oldest are left out.
BEDS_MAX: Final = 200
_CURRENT: Final = "location:active"
_EARLIER: Final = "location:stay"
_PRIOR: Final = "location:completed"  # PV1-6
_CANCELLED_MOVE: Final = "cancelled move"  # in `meta.source`: the time of the last such event
_CANCELLED: Final = frozenset({"cancelled", WITHDRAWN})
_BED_STATUSES: Final = {"planned": "planned", "finished": "completed", **dict.fromkeys(_CANCELLED, "")}

Bed: TypeAlias = dict[str, Any]
"""An item of `Encounter.location`."""


def with_beds(
    stored: Resource | None, sent: Resource, merged: Resource, instructions: Instructions
) -> Resource:
    """Return a merged visit with its earlier beds. `sent` is the resource that was merged into `stored`."""
    if "beds" not in instructions:
        return merged
    stored = stored or {}
    kind, moved = instructions["beds"][0], instructions.get("moved", [""])[0]
    time = parse_event_time(instructions.get("time", [""])[0])
    was, now, named = (next(iter(_items(visit, _CURRENT)), None) for visit in (stored, merged, sent))
    latest = part_time(stored, _CURRENT)
    is_late = bool(time and latest and time.is_before(latest))
    beds = _items(stored, _EARLIER, _PRIOR)
    if stored.get("status") in _CANCELLED:
        if merged.get("status") not in _CANCELLED:
            beds, was = [], None  # admitted again
    elif stored.get("status") == "planned" or (was or {}).get("status") not in {"active", "completed"}:
        was = None  # only planned, or named by an order
    if is_late:
        cancelled = part_time(stored, _CANCELLED_MOVE)
        if named and moved and kind != "cancel" and not (time and cancelled and time.is_before(cancelled)):
            beds, now = _with_late_move(beds, now, named, moved)
    elif kind == "cancel":
        if now and was and not _is_same(now, was):
            now = beds.pop() if beds and _is_same(beds[-1], now) else now
        elif now and was:
            now = was
        merged = with_part_time(merged, _CANCELLED_MOVE, time) if time else merged
    else:
        is_corrected = kind == "update" and stored.get("status") == "finished"
        if now and was and (_is_same(now, was) or is_corrected):
            now = _starting(now, moved if kind == "admit" and not beds else _start(was) or moved)
        else:
            beds += [was] if was else []
            now = now and _starting(now, moved)
        known = [*beds, *filter(None, [now])]
        beds += [prior for prior in _items(sent, _PRIOR) if not any(_is_same(prior, bed) for bed in known)]
    return with_list(merged, "location", _locations(merged, beds[-BEDS_MAX:], now))


def _with_late_move(beds: list[Bed], now: Bed | None, named: Bed, moved: str) -> tuple[list[Bed], Bed | None]:
    """Return the earlier beds and the current one, with a move that newer messages have overtaken."""
    timeline = [*beds, *filter(None, [now])]
    if any(_is_same(bed, named) and _start(bed) == moved for bed in timeline):
        return beds, now
    stop = next((at for at, bed in enumerate(timeline) if _is_before(moved, _start(bed))), len(timeline))
    start = max((at + 1 for at, bed in enumerate(timeline[:stop]) if _start(bed)), default=0)
    if (same := next((at for at in range(start, stop) if _is_same(timeline[at], named)), None)) is not None:
        timeline[same] = _starting(timeline[same], moved)
    elif start <= len(beds) and not (start and _is_same(timeline[start - 1], named)):
        timeline.insert(start, _starting(named, moved))
    return (timeline[:-1], timeline[-1]) if now else (timeline, None)


def _locations(visit: Resource, beds: list[Bed], now: Bed | None) -> list[Bed]:
    """Return the current bed, the earlier ones and the visit's other locations."""
    starts = [*map(_start, beds[1:]), _start(now or {})]
    items = [
        _ending({**bed, "id": f"group-stay.{number}", "status": "completed"}, end)
        for number, (bed, end) in enumerate(zip(beds, starts, strict=False), 1)
    ]
    if now:
        status = str(visit.get("status"))
        own = "planned" if now.get("status") == "planned" and status == "unknown" else "active"
        current = {name: value for name, value in now.items() if name not in {"id", "status"}}
        if bed_status := _BED_STATUSES.get(status, own):
            current["status"] = bed_status
        if status == "finished":  # the group makes it the bed that the next message replaces
            current["id"] = "group-active.1"
        items.insert(0, _ending(current, period_bound(visit, "end") if status == "finished" else ""))
    own_items = _items(visit, _EARLIER, _PRIOR) + _items(visit, _CURRENT)[:1]
    return items + [item for item in objects(visit.get("location")) if item not in own_items]


def _items(visit: Resource, *parts: str) -> list[Bed]:
    elements = split_resource({"location": objects(visit.get("location"))})
    return [element.value for element in elements if element.part in parts]


def _is_same(first: Bed, second: Bed) -> bool:
    return bool(first.get("location") == second.get("location"))


def _start(bed: Bed) -> str:
    return period_bound(bed, "start")


def _is_before(first: str, second: str) -> bool:
    earlier, later = parse_event_time(first), parse_event_time(second)
    return bool(earlier and later and earlier.is_before(later))


def _starting(bed: Bed, start: str) -> Bed:
    return {**bed, "period": {"start": start}} if start else bed


def _ending(bed: Bed, end: str) -> Bed:
    """Return a bed with this end, unless that would make its period invalid."""
    start = _start(bed)
    is_valid = end and not _is_before(end, start) and (not start or ("T" in start) == ("T" in end))
    period = {name: time for name, time in (("start", start), ("end", end if is_valid else "")) if time}
    return {**bed, "period": period} if period else with_list(bed, "period", [])
