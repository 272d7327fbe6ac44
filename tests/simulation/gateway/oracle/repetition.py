"""Only a failure repeats a delivery ("Duplicates" in docs/send/publishing.md)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from tests.simulation.gateway.oracle.backlog import Backlog
from tests.simulation.gateway.oracle.timeline import TRANSIT_S, Timeline, Violation
from tests.simulation.gateway.trace import Arrival

FIRST_PAUSE_S, LONGEST_PAUSE_S = 10, 900  # between two resends of retained values
RESEND_S = 1 + TRANSIT_S  # the gateway looks for due resends once a second
STAMP_S = 0.01  # from a device's transmission to the gateway's timestamp
SAME_STAMP_S = 0.002  # scans this close to a timestamp can share it, because it counts milliseconds
PLACEHOLDER_MS = 946_684_800_000  # what IEC 104 sends for every time before the year 2000


def values_arrive_once(timeline: Timeline) -> Iterator[Violation]:
    """A value does not arrive twice with the same time and quality, unless something interrupted its way."""
    for name, deliveries in timeline.deliveries.items():
        used: set[tuple[str, float]] = set()  # each cause explains one copy for each tag
        for number, arrivals in deliveries.items():
            if number not in timeline.trace.values:
                continue
            previous: dict[object, Arrival] = {}
            for arrival in arrivals:
                key = arrival.time_s, arrival.invalid_time_ms, arrival.quality, arrival.origin
                if key in previous and not _may_repeat(timeline, previous[key], arrival):
                    causes = {(arrival.tag, at_s) for at_s in _causes_of_copy(timeline, arrival)} - used
                    if causes:
                        used.add(min(causes))
                    else:
                        yield Violation(f"value repeated at {name}", f"{previous[key]} and {arrival}")
                previous[key] = arrival


def is_marked(message: dict[str, Any]) -> bool:
    """Return whether a message says of each of its values that it may be a repeat."""
    return all("possible-repeat" in message.get("q", {}).get(tag, "") for tag in message["v"])


def count_as_new(messages: Iterable[dict[str, Any]]) -> int:
    """Return how many events a receiver counts that ignores marked messages and repeated identities.

    The identity of a message is its device's time, or else its number. No failure excuses a second event.
    """
    unmarked = [message for message in messages if not is_marked(message)]
    return len({item["t"] if item["ts"] == "device" else (item["e"], item["n"]) for item in unmarked})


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
        or _came_over_a_lost_connection(timeline, first, second)
        or _may_restate(timeline, second)
    )


def _came_over_a_lost_connection(timeline: Timeline, first: Arrival, second: Arrival) -> bool:
    """Return whether the kernel can have delivered the first copy after the uplink gave up its connection."""
    name, made_s = first.receiver, timeline.trace.values[first.number].made_s
    connected_s = [note.at_s for note in timeline.trace.noted("connection", name)]
    return any(first.at_s < at_s <= second.at_s for at_s in connected_s) and any(
        fault.mode == "silent" and not any(fault.to_s <= at_s <= first.at_s for at_s in connected_s)
        for fault in timeline.faults(name, made_s, first.at_s)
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


def _causes_of_copy(timeline: Timeline, arrival: Arrival) -> list[float]:
    """Return the times of the events for which the manual requires another report that looks the same."""
    trace = timeline.trace
    options, tag = trace.site[arrival.receiver], trace.tags[trace.values[arrival.number].tag]
    # The history also has the first scan after a step of the clock (docs/reference/history-queries.md).
    if tag.scan_s and (arrival.receiver == "history" or options.get("report") == "scan"):
        return _scans_with_timestamp(timeline, arrival)[1:]
    if tag.scan_s and arrival.invalid_time_ms == PLACEHOLDER_MS:  # each run reports its first reading
        read_s = [at_s for at_s in trace.values[arrival.number].sent_s if at_s <= arrival.at_s]
        return sorted({timeline.run_at(at_s).from_s for at_s in read_s})[1:]
    if "retain" in options:
        return _reconnect_before_resend(timeline, arrival)
    return []


def _scans_with_timestamp(timeline: Timeline, arrival: Arrival) -> list[float]:
    """Return the scans at which the clock showed a report's time. It shows it again if it is set back."""
    close: dict[float, list[float]] = {}  # by the offset of the clock
    others: dict[float, list[float]] = {}
    for sent_s in timeline.trace.values[arrival.number].sent_s:
        offset_s = timeline.clocks(sent_s, sent_s)[-1].offset_s
        if sent_s <= arrival.at_s and _is_dated(arrival, sent_s + offset_s):
            is_close = _is_dated(arrival, sent_s + offset_s, within_s=SAME_STAMP_S)
            (close if is_close else others).setdefault(offset_s, []).append(sent_s)
    return [at_s for offset_s in others | close for at_s in close.get(offset_s) or others[offset_s][-1:]]


def _reconnect_before_resend(timeline: Timeline, arrival: Arrival) -> list[float]:
    """Return the reconnect that makes a retained value due, if any ("New and empty receivers")."""
    trace, name, at_s = timeline.trace, arrival.receiver, arrival.at_s
    started_s = timeline.run_at(at_s).from_s
    reconnects = [note.at_s for note in trace.noted("connection", name) if started_s <= note.at_s <= at_s][1:]
    is_message = trace.values[arrival.number].size > 0
    is_outdated = any(
        other.tag == arrival.tag and number in trace.values and number > arrival.number and other.at_s < at_s
        for number, other in timeline.first_arrivals[name].items()
    )
    if not reconnects or is_message or is_outdated:
        return []
    pause_s = min(FIRST_PAUSE_S * 2 ** (len(reconnects) - 2), LONGEST_PAUSE_S) if len(reconnects) > 1 else 0
    due_s = at_s - RESEND_S
    was_delayed = timeline.faults(name, due_s, at_s) or timeline.may_pause(due_s, at_s)
    return reconnects[-1:] if due_s <= reconnects[-1] + pause_s or was_delayed else []


def _is_dated(arrival: Arrival, time_s: float, *, within_s: float = STAMP_S) -> bool:
    return arrival.time_s is not None and abs(arrival.time_s - time_s) < within_s


LAWS = (values_arrive_once,)
