"""Derives the status, period and beds of a visit from its events. See docs/hospitals/fhir-queries.md.

The events are replayed in the sender's order, so the order of arrival does not matter. Each one is inserted
at the time at which it occurred, or corrects or removes an earlier one.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from itertools import takewhile
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from drivers.fhir.results.identity import WITHDRAWN
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.server_state import UpdateRejectedError

CANCELLED: Final = frozenset({"cancelled", WITHDRAWN})
_NOT_STARTED: Final = frozenset({"unknown", "planned"})
_ADMISSIONS: Final = ("admit", "register")
_UPDATES: Final = ("update", "note", "correct", "person")
_OTHER_STAY: Final = ("plan", "cancel-plan", "cancel-admission")
_CANCELS: Final = {"cancel": ("move",), "cancel-discharge": ("discharge",), "cancel-admission": _ADMISSIONS}


class VisitEvent(Struct, frozen=True, omit_defaults=True):
    """One message's event of a visit. None leaves a field unchanged, and an empty value deletes it."""

    kind: str
    occurred: str = ""
    recorded: str = ""
    sent: str = ""
    message: str = ""  # its control ID
    status: str = "unknown"
    start: str | None = None
    end: str | None = None
    bed: dict[str, Any] | None = None  # an item of `Encounter.location`
    prior: dict[str, Any] | None = None
    ward: tuple[str, ...] = ()  # its authority and name, then the name and type of the place within it
    movement: str = ""  # the sender's number for a transfer

    @property
    def is_update(self) -> bool:
        """Whether the message only repeats or corrects the state of the visit."""
        return self.kind in _UPDATES


@lru_cache(maxsize=4096)  # each message replays the whole list
def is_before(first: str | None, second: str | None) -> bool:
    """Return whether both times are known, and the first is certainly earlier."""
    earlier, later = parse_event_time(first or ""), parse_event_time(second or "")
    return bool(earlier and later and earlier.is_before(later))


def date_time(time: str) -> str:
    """Return an event time as a FHIR dateTime, which has a time of day only with a zone."""
    if not time[:8].isdecimal():
        return time if parse_event_time(time) else ""
    return f"{time[:4]}-{time[4:6]}-{time[6:8]}" if parse_event_time(time) else ""


def bed_name(bed: dict[str, Any] | None) -> object:
    """Return what tells a bed from others."""
    location = (bed or {}).get("location")
    return location.get("display", location) if isinstance(location, dict) else None


class Timeline:
    """The valid events of a visit, in the order in which they occurred."""

    def __init__(self, events: Sequence[VisitEvent]) -> None:
        """Replay events that are in the sender's order. Raises `UpdateRejectedError`."""
        self.events: list[VisitEvent] = []
        self.planned_bed: dict[str, Any] | None = None
        self._status = "unknown"  # without the events in `events`
        self._start = ""  # without an admission
        self._latest = ""  # when the newest event other than an update was recorded
        self._cancelled: Final[list[tuple[VisitEvent | None, VisitEvent]]] = []  # and the cancellation
        self._stored = ""  # when the status was recorded from which the list starts
        self._update_times: Final = {event.occurred for event in events if event.kind in {"update", "note"}}
        for number, event in enumerate(events):
            if event.kind == "stored" or (event.kind == "note" and not number and event.status != "finished"):
                self._status = event.status
            self._apply(_as_history(event) if _is_older(event, self._stored) else event)
            self._stored = event.occurred if event.kind == "stored" else self._stored

    @property
    def status(self) -> str:
        """The status of the Encounter."""
        status = self._status
        for event in () if status in CANCELLED else self.events:
            if event.kind in _ADMISSIONS or (event.kind == "return" and status != "finished"):
                status = "in-progress"
            elif event.kind == "leave" and status != "finished":
                status = "onleave"
            elif event.kind == "discharge":
                status = "finished"
        return status

    @property
    def start(self) -> str:
        """The earliest time of a registration or admission before the first discharge."""
        start = ""
        for event in takewhile(lambda event: event.kind != "discharge", self.events):
            if event.start and (not start or is_before(event.start, start)):
                start = event.start
        return start or self._start

    @property
    def end(self) -> str:
        """The discharge time of a visit that is not open."""
        last = max(self._indexes(*_ADMISSIONS), default=0)
        return next((event.end for event in reversed(self.events[last:]) if event.end), "")

    @property
    def is_admitted(self) -> bool:
        """Whether the visit has an admission or registration."""
        return bool(self._indexes(*_ADMISSIONS))

    def _apply(self, event: VisitEvent) -> None:
        is_stale = is_before(event.recorded, self._latest)
        if not (event.is_update or is_stale):
            self._latest = event.recorded or self._latest
        if any(_is_cancelled_by(event, *pair) for pair in self._cancelled):
            return
        if event.kind in _CANCELS:
            if self._repeats_cancellation(event):
                return
            self._cancel(event, is_stale=is_stale)
        if not is_stale:
            self._change_status(event)
        if event.kind in _OTHER_STAY and self.status not in _NOT_STARTED | CANCELLED:
            return  # it describes another stay than the one that continues
        if event.kind in _ADMISSIONS:
            self._admit(event)
        elif event.kind in {"leave", "return"}:
            self._insert(VisitEvent(event.kind, event.occurred, event.recorded))
        elif event.kind == "move" and event.bed is not None:
            self._move(replace(event, start=None, end=None))
        only_fills = is_stale or (event.kind == "person" and self._indexes("move", *_ADMISSIONS))
        if event.start is not None and not (only_fills and self.start):
            self._correct_start(event.start)
        is_placed = event.kind in {"move", *_ADMISSIONS} or (only_fills and self._beds())
        if event.kind == "correct" and (transfer := self._corrected_transfer(event)):
            self.events.remove(transfer)
            time = event.occurred if event.occurred != event.recorded else transfer.occurred
            self._move(replace(transfer, occurred=time, bed=event.bed or transfer.bed))
        elif event.bed is not None and not is_placed:
            self._correct_bed(event)
        if event.kind == "discharge" or (not is_stale and (event.status == "finished" or event.end == "")):
            self._discharge(event)

    def _change_status(self, event: VisitEvent) -> None:
        status = self.status
        if event.kind == "delete" or (event.kind == "cancel-plan" and status in _NOT_STARTED):
            self._status = event.status
        elif status in CANCELLED:
            if event.kind in {*_ADMISSIONS, "plan"}:
                self.events, self.planned_bed = [], None
            if event.kind in {*_ADMISSIONS, "plan", "discharge", "cancel-discharge"}:
                self._status = "planned" if event.kind == "plan" else "in-progress"
        elif event.status in {"planned", "in-progress"} and event.kind != "note":
            is_present = event.kind in {"move", "track", "cancel-discharge"}
            if self._status == "unknown" or (self._status == "planned" and is_present):
                self._status = event.status

    def _repeats_cancellation(self, event: VisitEvent) -> bool:
        """Return whether a cancellation has removed its event, and nothing has been recorded since."""
        return any(
            target
            and target not in self.events
            and _is_same(event, known)
            and event.recorded == known.recorded
            for target, known in self._cancelled
        ) and all(is_before(known.recorded, event.recorded) for known in self.events if known.recorded)

    def _cancel(self, cancellation: VisitEvent, *, is_stale: bool) -> None:
        """Remove the last event of a kind, among those that were recorded before the cancellation."""
        kinds = _CANCELS[cancellation.kind]
        known = [event for event in self.events if not is_before(cancellation.recorded, event.recorded)]
        fitting = [event for event in known if event.kind in kinds]
        named = [
            event for event in fitting if event.kind == "move" and event.occurred == cancellation.occurred
        ]
        target = next(reversed(named or fitting), None)
        if target and target.kind == "move" and bed_name(target.bed) == bed_name(cancellation.bed):
            target = None  # A12 names the bed to which the patient returns, so its transfer is missing
        self._cancelled.append((target, cancellation))
        removed = [target] if target else []
        if kinds == _ADMISSIONS:
            if target and self._indexes(*_ADMISSIONS)[0] < self.events.index(target):
                removed = [event for event in known[known.index(target) :] if event.kind != "discharge"]
            elif not is_stale:  # the visit keeps its period and beds
                self._status, removed = "cancelled", []
        self.events = [event for event in self.events if event not in removed]

    def _admit(self, event: VisitEvent) -> None:
        """Insert an admission, unless it repeats a known one."""
        admissions = [self.events[at] for at in self._indexes(*_ADMISSIONS)]
        has_own_start = event.start not in [None, *(known.start for known in admissions)]
        if admissions and event.end and self.status == "finished" and is_before(event.start, self.end):
            return  # it restates the stay that has ended, as an update would
        times = [event.occurred, event.recorded]
        if is_before(event.start, event.occurred) and (has_own_start or self.status == "finished"):
            times.insert(0, event.start or "")
        if (event.kind, self.status) == ("admit", "in-progress") and not self._indexes("admit"):
            # PV1-44 may be the time of the order, which the registered patient's transfers have followed.
            times.sort(
                key=lambda time: not admissions or any(is_before(time, e.occurred) for e in self.events)
            )
        event = replace(event, occurred=times[0])
        if self.status != "finished" or is_before(event.occurred, self._last_discharge().occurred):
            if admissions and self.status == "finished":
                _require_recorded_before(event, self._last_discharge())
            for known in [at for at in self._indexes(*_ADMISSIONS) if self._repeats(event, at)][-1:]:
                if self.events[known].bed is None and not self._beds():
                    self.events[known] = replace(self.events[known], bed=event.bed)
                return
        self._insert(replace(event, end=None, start=event.start if has_own_start else None))

    def _repeats(self, event: VisitEvent, at: int) -> bool:
        """Return whether an admission is the one at an index, perhaps with a corrected time."""
        known = self.events[at]
        is_same_time = not (event.start and known.start) or event.start == known.start
        is_same_bed = None in (event.bed, known.bed) or bed_name(event.bed) == bed_name(known.bed)
        has_ended = any(other.kind == "discharge" for other in self.events[at:])
        return is_same_bed and (
            (is_same_time and event.start is not None)
            or (not has_ended and event.kind == known.kind and event.bed == known.bed)
        )

    def _move(self, event: VisitEvent) -> None:
        """Insert a transfer. A wrong time does not put it before the bed of the first admission."""
        if event.movement and (event.movement, event.recorded) in [
            (e.movement, e.recorded) for e in self.events
        ]:
            return  # it is sent again, and may have been corrected since
        first = next(iter(self._indexes(*_ADMISSIONS)), -1)
        is_known = any(_is_same(event, known) for known in self.events)
        follows = first >= 0 and self.events[first].bed and not (is_known or _is_older(event, self._stored))
        self._insert(event, after=first if follows else -1)

    def _corrected_transfer(self, correction: VisitEvent) -> VisitEvent | None:
        """Return the transfer with a correction's number, or else the one to its bed next to its time."""
        transfers = [self.events[at] for at in self._indexes("move")]
        if correction.movement and any(known.movement for known in transfers):
            return next((known for known in transfers[::-1] if known.movement == correction.movement), None)
        if correction.end or any(known.occurred == correction.occurred for known in self.events):
            return None  # it is about the event with that time
        count = sum(not is_before(correction.occurred, known.occurred) for known in transfers)
        first = count if correction.occurred in self._update_times else max(count - 1, 0)
        neighbours = transfers[first : count + 1]
        return next((known for known in neighbours if bed_name(known.bed) == bed_name(correction.bed)), None)

    def _discharge(self, event: VisitEvent) -> None:
        """Insert a discharge, or correct the time of the last one. An update with PV1-45 implies one."""
        is_finished, end = self.status == "finished", event.end
        occurred = end if end and "T" in end else event.occurred
        if end and end in [known.end for known in self.events] and (event.kind != "discharge" or "T" in end):
            return
        if is_finished and not is_before(event.recorded, (last := self._last_discharge()).recorded):
            if end is not None:
                self.events[self.events.index(last)] = replace(last, occurred=occurred, end=end)
        elif event.status == "finished":
            recorded = event.recorded if event.kind == "discharge" else ""
            end = date_time(occurred) if end is None else end
            first = self._indexes(*_ADMISSIONS)[:1]  # a wrong time must not put it before the only admission
            self._insert(VisitEvent("discharge", occurred, recorded, end=end), after=max(first, default=-1))

    def _correct_start(self, start: str) -> None:
        admissions = self._indexes(*_ADMISSIONS)
        if not admissions or not start:
            self._start = start
        if admissions and start not in [event.start for event in self.events]:
            at = max((at for at in admissions if self.events[at].start), default=admissions[0])
            self.events[at] = replace(self.events[at], start=start)

    def _correct_bed(self, event: VisitEvent) -> None:
        """Apply the bed of a message that is no transfer. Another bed than the last has no known start."""
        beds, status = self._beds(), self.status
        if not beds and (status == "planned" or (event.bed or {}).get("status") != "active"):
            self.planned_bed = event.bed
            return
        if event.kind == "correct":
            beds = [at for at in beds if not is_before(event.occurred, self.events[at].occurred)] or beds[:1]
        last = self.events[beds[-1]] if beds else None
        if last and (event.kind == "correct" or status == "finished" or last.bed == event.bed):
            self.events[beds[-1]] = replace(last, bed=event.bed, prior=last.prior or event.prior)
        else:
            self.events.append(VisitEvent("update", bed=event.bed, prior=event.prior))

    def _insert(self, event: VisitEvent, *, after: int = -1) -> None:
        """Insert an event at its time, unless it is a repetition. It replaces its bed without a time."""
        later = (at for at, known in enumerate(self.events) if at > after and _precedes(event, known))
        at = next(later, len(self.events))
        previous = [other for other in self._beds() if other < at][-1:]
        untimed = [other for other in previous if self.events[other].kind == "update" and event.occurred]
        untimed += takewhile(lambda other: not self.events[other].occurred, range(at, len(self.events)))
        same = next((other for other in untimed if event.bed and self.events[other].bed == event.bed), None)
        if same is not None:
            del self.events[same]
            self.events.insert(max(same, at - 1), event)
        elif not (at and _is_same(event, self.events[at - 1])):
            self.events.insert(at, event)

    def _indexes(self, *kinds: str) -> list[int]:
        return [at for at, event in enumerate(self.events) if event.kind in kinds]

    def _beds(self) -> list[int]:
        return [at for at, event in enumerate(self.events) if event.bed is not None]

    def _last_discharge(self) -> VisitEvent:
        return self.events[self._indexes("discharge")[-1]]


def _is_older(event: VisitEvent, stored: str) -> bool:
    """Return whether an event precedes a state of which only the time of its recording is known.

    EVN-2 of a transfer or discharge is often the time at which it occurred, so only MSH-7 shows its order.
    """
    is_sent_later = event.kind in {"move", "discharge"} and is_before(stored, event.sent)
    return is_before(event.recorded, stored) and not is_sent_later


def _as_history(event: VisitEvent) -> VisitEvent:
    """Return what an event can still add to a visit whose status was stored after it: earlier beds."""
    if event.kind in _ADMISSIONS:
        return replace(event, kind="move", occurred=event.start or event.occurred, sent="")
    return event if event.kind in {"move", "cancel"} else replace(event, kind="update")


def _precedes(event: VisitEvent, other: VisitEvent) -> bool:
    if other.occurred:
        return is_before(event.occurred, other.occurred)
    return is_before(event.recorded, other.recorded)


def _is_same(first: VisitEvent, second: VisitEvent) -> bool:
    return (first.kind, first.occurred, first.bed) == (second.kind, second.occurred, second.bed)


def _is_cancelled_by(event: VisitEvent, target: VisitEvent | None, cancellation: VisitEvent) -> bool:
    """Return whether a cancellation means an event that is sent after it, again or for the first time."""
    if not (target or cancellation.sent):  # the list starts from it
        return event.kind in _CANCELS[cancellation.kind] and _is_older(event, cancellation.recorded)
    return (
        event.kind in _CANCELS[cancellation.kind]
        and is_before(event.recorded, cancellation.recorded)
        and (target is None or target.recorded == event.recorded)
    )


def _require_recorded_before(admission: VisitEvent, discharge: VisitEvent) -> None:
    if is_before(discharge.recorded, admission.recorded):
        raise UpdateRejectedError(
            "found an admission that was recorded after the visit's discharge but is dated before it, "
            "expected a new visit number, a later admission time (PV1-44), or a cancelled discharge (A13)"
        )
