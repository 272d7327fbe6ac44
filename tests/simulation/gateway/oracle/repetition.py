"""Only a failure repeats a delivery ("Duplicates" in docs/send/publishing.md)."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.backlog import Backlog
from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.trace import Arrival


def values_arrive_once(timeline: Timeline) -> Iterator[Violation]:
    """A value does not arrive twice with the same time and quality, unless something interrupted its way."""
    for name, deliveries in timeline.deliveries.items():
        for number, arrivals in deliveries.items():
            if number not in timeline.trace.values:
                continue
            previous: dict[object, Arrival] = {}
            for arrival in arrivals:
                key = arrival.time_s, arrival.quality, arrival.origin
                if key in previous and not _may_repeat(timeline, previous[key], arrival):
                    yield Violation(f"value repeated at {name}", f"{previous[key]} and {arrival}")
                previous[key] = arrival


def _may_repeat(timeline: Timeline, first: Arrival, second: Arrival) -> bool:
    trace, name = timeline.trace, first.receiver
    value, options = trace.values[first.number], trace.site[name]
    tag = trace.tags[value.tag]
    if name == "history" and any(first.at_s <= note.data[0] < second.at_s for note in trace.noted("query")):
        return True
    is_sent_again = not tag.scan_s and len(value.sent_s) > 1
    is_misdated = first.time_s is None and any(c.offset_s for c in timeline.clocks(value.made_s, second.at_s))
    return (
        is_sent_again
        or (not tag.scan_s and is_misdated)  # the current value is recorded again with the gateway's time
        or options.get("report") == "heartbeat"
        or timeline.run_at(first.at_s - 1) is not timeline.run_at(second.at_s)
        or bool(timeline.faults(name, first.at_s - 1, second.at_s))
        or _may_restate(timeline, second)
    )


def _may_restate(timeline: Timeline, arrival: Arrival) -> bool:
    """Return whether this can be the current value, which follows a backlog with drops or rejections."""
    name, at_s, made_s = arrival.receiver, arrival.at_s, timeline.trace.values[arrival.number].made_s
    faults = timeline.faults(name, 0, at_s)
    if any(fault.mode in {"reject", "hangup"} for fault in faults):
        return not timeline.is_calm(name, at_s, at_s)
    successor = timeline.trace.values.get(arrival.number + 1)
    until_s = min(at_s, timeline.accepted_s(successor)) if successor else at_s
    was_absent = any(f.mode == "refuse" and f.from_s < made_s and until_s < f.to_s for f in faults)
    return not (was_absent or timeline.is_calm(name, at_s, at_s)) and Backlog(timeline, name).dropped() > 0


LAWS = (values_arrive_once,)
