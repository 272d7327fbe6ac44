"""Deliveries keep the order of recording (operation.md, and "Rejected messages" in publishing.md)."""

from __future__ import annotations

import json
from collections.abc import Iterator

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.trace import Arrival, Value


def values_arrive_in_order(timeline: Timeline) -> Iterator[Violation]:
    """A receiver first gets the values of a tag in the order in which the gateway got them."""
    trace = timeline.trace
    for name, arrivals in timeline.first_arrivals.items():
        if name not in trace.receivers or trace.receivers[name].kind == "history":
            continue
        latest: dict[tuple[str, bool], tuple[Value, Arrival]] = {}
        for number, arrival in arrivals.items():
            value = trace.values.get(number)
            if value is None or not value.sent_s or _may_be_overtaken(timeline, value, arrival):
                continue
            key = value.tag, arrival.is_historical  # a Sparkplug host keeps live values and backlog apart
            newest, its_arrival = latest.get(key, (value, arrival))
            if value.sent_s[-1] < newest.sent_s[0]:
                yield Violation(f"values out of order at {name}", f"{its_arrival} before {arrival}")
            elif value.sent_s[0] >= newest.sent_s[0]:
                latest[key] = value, arrival


def _may_be_overtaken(timeline: Timeline, value: Value, arrival: Arrival) -> bool:
    """Return whether later values may pass one: in a backlog with `live_first`, or after some rejections."""
    name = arrival.receiver
    if "live_first" in timeline.trace.site[name] and not timeline.is_calm(name, value.made_s, arrival.at_s):
        return True
    keeps_order = name == "cloud" and "version" not in timeline.trace.site[name]  # "not authorized" in MQTT 5
    # What a Sparkplug host has missed follows the uplink's own backlog (docs/send/sparkplug.md).
    modes = {"hangup", "absent"} if keeps_order else {"hangup", "absent", "reject"}
    return any(fault.mode in modes for fault in timeline.faults(name, value.made_s, arrival.at_s))


def alarm_changes_arrive_in_order(timeline: Timeline) -> Iterator[Violation]:
    """A broker first gets the changes of an alarm in the order of their sequence numbers."""
    notes = [note for note in timeline.trace.noted("message", "cloud") if note.data[0] == "alarm"]
    sequences = list(dict.fromkeys(json.loads(note.data[1])["sequence"] for note in notes))
    may_be_set_aside = any(fault.mode == "hangup" for fault in timeline.faults("cloud", 0, timeline.end_s))
    if sequences != sorted(sequences) and not may_be_set_aside:
        yield Violation("alarm changes out of order", str(sequences))


LAWS = (values_arrive_in_order, alarm_changes_arrive_in_order)
