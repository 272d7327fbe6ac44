"""A reference model of a visit, and a generator of stays. Nothing here is imported from the gateway."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from itertools import pairwise
from random import Random
from typing import Final, NamedTuple

from tests.system.hospital.events import segment, timestamp
from tests.system.hospital.server import Resource

CANCELS: Final = {"A11": "A01", "A12": "A02", "A13": "A03"}
STATUSES: Final = {**dict.fromkeys(("A01", "A04", "A22"), "in-progress"), "A03": "finished", "A21": "onleave"}


class Event(NamedTuple):
    """An ADT message. Times are minutes. For A08, `occurred` is the corrected admission time, if any.

    For Z99, `corrects` is the time at which the transfer was sent. `stated` has PV1-44 and PV1-45 of a
    message that only repeats them, or whose PV1-44 is the time of the admission order.
    """

    sent: int
    trigger: str
    occurred: int | None = None
    bed: str = ""
    corrects: int | None = None
    patient: str = "A"
    stated: tuple[int, ...] = ()


class Sender(NamedTuple):
    """The optional fields that a sender fills. Without EVN-6, EVN-2 has the time of the event."""

    has_evn_6: bool = True
    has_pv1_45: bool = True
    has_zbe: bool = False


class Visit(NamedTuple):
    status: str
    start: int | None
    end: int | None
    beds: list[tuple[str, int | None, int | None]]  # name, start and end


def valid_events(messages: Sequence[Event]) -> list[Event]:
    """Return the events that are not cancelled, with their corrections, in the order of their occurrence."""
    events: list[Event] = []
    for message in sorted(messages):
        if message.trigger in CANCELS:
            events.remove([event for event in events if event.trigger == CANCELS[message.trigger]][-1])
        elif message.trigger == "Z99":
            change = {"occurred": message.occurred, "bed": message.bed}
            events = [e._replace(**change) if e.sent == message.corrects else e for e in events]
        elif message.trigger not in {"A08", "A31", "A40"} and message.occurred is not None:
            events.append(message)
        elif message.occurred is not None:
            events[0] = events[0]._replace(occurred=message.occurred)
        events[1:] = sorted(events[1:], key=lambda event: event.occurred)  # nothing precedes the admission
    return events


def expected_visit(messages: Sequence[Event]) -> Visit:
    events = valid_events(messages)
    status = [STATUSES[event.trigger] for event in events if event.trigger in STATUSES][-1]
    moves = [event for event in events if event.trigger in {"A01", "A02", "A03", "A04"}]
    ends = [*(b.occurred if a.occurred < b.occurred else None for a, b in pairwise(moves)), None]
    beds = [(e.bed, e.occurred, end) for e, end in zip(moves, ends, strict=True) if e.trigger != "A03"]
    return Visit(status, events[0].occurred, moves[-1].occurred if status == "finished" else None, beds)


def stay(seed: int, steps: int) -> list[Event]:
    """Return the messages about one visit, in the sender's order. Most are sent well after their event."""
    choose, messages = Random(seed), [Event(720, "A01", 700, "W0")]
    if seed % 3 == 1:  # the admission is ordered before a transfer within the emergency department
        messages = [Event(660, "A04", 650, "E0"), Event(680, "A02", 675, "E1")]
        messages += [Event(720, "A01", 700, "W0", stated=(670,))]
    for step in range(1, steps):
        sent, bed, events = 720 + 20 * step, f"W{step}", valid_events(messages)
        visit, last = expected_visit(messages), events[-1]
        now, current = sent - choose.choice([0, 30, 35]), visit.beds[-1][0]
        now = max(now, last.occurred + 4, 704)
        options = [Event(sent, "A08", None, current, stated=events[-1].stated)]
        options += [Event(sent, "A31", None, visit.beds[0][0])]  # its PV1 is outdated
        if visit.status == "finished":
            options += [Event(sent, "A01", None, current, stated=(visit.start, visit.end))]
            options += [Event(sent, "A13", None, current), Event(sent, "A01", now, bed)] * 2
        elif visit.status == "onleave":
            options += [Event(sent, "A22", now, current)] * 2
        else:
            options += [Event(sent, "A02", now, bed)] * 2
            options += [Event(sent, trigger, now, current) for trigger in ("A03", "A03", "A21")]
        if len(events) == 1:  # a wrong time
            options += [Event(sent, "A02", 600 + 3 * step, bed)]
        if last.trigger == "A02":
            options += [Event(sent, "A12", None, visit.beds[-2][0])] * 2
        if last.trigger == "A01" and len(events) > 1 and last.sent > 720:
            options += [Event(sent, "A11", None, current)]
        if [event.trigger for event in events if event.trigger in {"A01", "A04"}] == ["A01"]:
            options += [Event(sent, "A08", visit.start - 1, current)]
        taken = {event.occurred for event in events} | {m.sent for m in messages if m.trigger == "A08"}
        for transfer in [event for event in events if event.trigger == "A02" and event.sent > 720][-1:]:
            options += [Event(sent, "Z99", transfer.occurred, bed, transfer.sent)]
            if transfer.occurred - 1 not in taken:  # a forgotten transfer
                options += [Event(sent, "A02", transfer.occurred - 1, bed)] * 2
            for time in sorted({transfer.occurred - 1, transfer.occurred + 1} - taken):
                options += [Event(sent, "Z99", time, transfer.bed, transfer.sent)]
        message = choose.choice(options)
        if message.trigger == "A02" and message.occurred == now and choose.random() < 0.4:
            messages.append(Event(sent - 1, "A08", None, bed))  # it announces the bed
        messages.append(message)
    return messages


def with_merge(messages: Sequence[Event], count: int) -> list[Event]:
    """Return the messages with a merge after `count` of them. The rest has the surviving number."""
    merge = Event(messages[count - 1].sent, "A40", patient="B")
    return [*messages[:count], merge, *(message._replace(patient="B") for message in messages[count:])]


def lines(message: Event, sender: Sender) -> list[str]:
    sent, trigger, occurred, bed, corrects, patient, stated = message
    time = timestamp(sent if occurred is None or trigger == "A08" else occurred)
    event = {2: timestamp(sent), 6: time} if sender.has_evn_6 or trigger == "Z99" else {2: time}
    field = {"A01": 44, "A04": 44, "A08": 44, "A03": 45 * sender.has_pv1_45}.get(trigger)
    period = {field: timestamp(occurred)} if field and occurred else {}
    period |= dict(zip((44, 45), map(timestamp, stated), strict=False))
    return [
        f"MSH|^~\\&|HIS|CLINIC|||{timestamp(sent)}||ADT^{trigger}|{trigger}{sent}|P|2.5",
        segment("EVN", event),
        f"PID|||{patient}^^^CLINIC",
        "MRG|A^^^CLINIC" if trigger == "A40" else segment("PV1", {2: "I", 3: bed, 19: "V1", **period}),
        *[f"ZBE|{corrects or sent}^HIS|{time}"] * (sender.has_zbe and trigger in {"A02", "Z99"}),
    ]


def _minutes(item: Resource) -> list[int | None]:
    origin, period = datetime.strptime(timestamp(0), "%Y%m%d%H%M%S%z"), item.get("period", {})
    return [
        int((datetime.fromisoformat(period[name]) - origin).total_seconds()) // 60 if name in period else None
        for name in ("start", "end")
    ]


def read_visit(visit: Resource) -> Visit:
    current, *earlier = visit["location"]
    assert current["status"] == ("completed" if visit["status"] == "finished" else "active")
    assert {bed["status"] for bed in earlier} <= {"completed"}
    beds = [(bed["location"]["display"], *_minutes(bed)) for bed in (*earlier, current)]
    return Visit(visit["status"], *_minutes(visit), beds)
