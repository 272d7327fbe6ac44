"""The gateway never lies about a value: its name, address, unit, time and quality."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator

from tests.simulation.gateway.oracle.backlog import Backlog
from tests.simulation.gateway.oracle.timeline import RECOVERY_S, Timeline, Violation
from tests.simulation.gateway.trace import Arrival, Value

SLACK_S = 4  # for the gateway's checks, which run once a second, and for delivery
TIME_ERROR_S = 0.1


def values_are_genuine(timeline: Timeline) -> Iterator[Violation]:
    """Each value comes from the tag under whose name or address it arrives, with its unit and time."""
    trace = timeline.trace
    for arrival in trace.arrivals:
        value, tag, where = trace.values.get(arrival.number), trace.tags.get(arrival.tag), arrival.receiver
        if where in trace.receivers and arrival.tag not in trace.receivers[where].tags:
            yield Violation(f"unselected tag at {where}", str(arrival))
        elif (arrival.number is None) != arrival.quality.startswith("bad"):
            yield Violation(f"quality contradicts value at {where}", str(arrival))
        elif arrival.number is None:
            continue
        elif value is None or value.tag != arrival.tag or not _was_sent(timeline, value, arrival.at_s):
            yield Violation(f"wrong value at {where}", str(arrival))
        elif arrival.unit not in {None, tag.unit}:
            yield Violation(f"wrong unit at {where}", str(arrival))
        elif arrival.time_s is not None and not _has_right_time(timeline, arrival, value):
            yield Violation(f"wrong {arrival.origin or 'event'} time at {where}", f"{arrival} for {value}")


def _was_sent(timeline: Timeline, value: Value, by_s: float) -> bool:
    """Return whether the gateway can have had a value. The DNP3 device records its transmissions late."""
    if timeline.trace.tags[value.tag].poll_s:
        return value.made_s <= by_s
    return bool(value.sent_s) and value.sent_s[0] <= by_s


def _has_right_time(timeline: Timeline, arrival: Arrival, value: Value) -> bool:
    tag = timeline.trace.tags[value.tag]
    is_device_time = not tag.scan_s and abs(arrival.time_s - value.made_s) < 0.002
    if arrival.origin == "device" or (arrival.origin is None and is_device_time):
        return is_device_time
    # A polled value has the time of a reading. Others are also repeated, for as long as they are current.
    from_s, to_s = value.made_s, arrival.at_s
    if tag.scan_s:
        from_s, to_s = value.sent_s[0], value.sent_s[-1]
        to_s += SLACK_S * bool(timeline.faults(tag.device, from_s, to_s + TIME_ERROR_S))
    clocks = timeline.clocks(from_s, to_s + TIME_ERROR_S)
    corrected = [clock for clock in timeline.clocks(from_s, arrival.at_s) if clock.is_synchronised]
    candidates = {
        # a Sparkplug birth dates a reading by the present clock
        "gateway": corrected if arrival.receiver == "scada" else [c for c in clocks if c.is_synchronised],
        "gateway-unsynchronised": clocks,
        "gateway-dated": corrected,
        None: clocks + corrected,
    }[arrival.origin]
    return any(
        from_s - TIME_ERROR_S <= arrival.time_s - clock.offset_s <= to_s + TIME_ERROR_S
        for clock in candidates
    )


def nothing_frozen_is_good(timeline: Timeline) -> Iterator[Violation]:
    """A value that the device has replaced and no longer sends stops being good in the documented time."""
    trace = timeline.trace
    for at_s, arrival in _current_values(timeline):
        value = trace.values.get(arrival.number)
        if value is None or arrival.quality != "good":
            continue
        sent_s = value.sent_s[: bisect_right(value.sent_s, at_s + SLACK_S)]
        age_s = at_s - max([value.replaced_s, *sent_s[-1:]])
        receiver = trace.receivers.get(arrival.receiver)
        if age_s > trace.tags[value.tag].stale_s + SLACK_S + (receiver.min_s if receiver else 0):
            detail = f"at {at_s:.1f} s it has been out of date for {age_s:.1f} s: {arrival}"
            yield Violation(f"frozen value is good at {arrival.receiver}", detail)


def _current_values(timeline: Timeline) -> Iterator[tuple[float, Arrival]]:
    """Yield the responses to requests, and the last message that each reachable uplink has for a tag."""
    trace = timeline.trace
    rules = [name for name, receiver in trace.receivers.items() if receiver.kind == "rule"]
    for arrival in trace.arrivals:
        if arrival.is_response and not timeline.faults(arrival.receiver, arrival.at_s - 1, arrival.at_s):
            yield arrival.at_s, arrival
    for name in rules:
        arrivals = [a for a in trace.arrivals if a.receiver == name and not a.is_historical]
        for sample in trace.samples:
            if timeline.is_calm(name, sample.at_s - SLACK_S, sample.at_s):
                latest = {arrival.tag: arrival for arrival in arrivals if arrival.at_s <= sample.at_s}
                yield from ((sample.at_s, arrival) for arrival in latest.values())


def sound_values_are_good(timeline: Timeline) -> Iterator[Violation]:
    """A value that was read while the device, the disk and the clock were in order arrives as good."""
    trace = timeline.trace
    good = {(a.receiver, a.number) for a in trace.arrivals if a.quality == "good" and not a.is_response}
    good |= {
        (note.part, note.data.number) for note in trace.noted("first reading") if note.data.quality == "good"
    }
    for name, arrivals in timeline.first_arrivals.items():
        for number, arrival in arrivals.items():
            value = trace.values.get(number)
            if value is None or arrival.quality == "good" or value.size:
                continue
            if "stale" in arrival.quality and (name, number) in good:
                continue  # a later report has overtaken a rejected or stored one
            from_s, to_s = value.made_s - RECOVERY_S, value.replaced_s + trace.receivers[name].min_s
            is_stale = arrival.quality in {"uncertain/stale", "uncertain"}
            if is_stale and any(a["dropped"] for _, a in timeline.accounts(name)):
                to_s = max(to_s, arrival.at_s)  # the first report may be among the counted drops
            # An event can be read after it was replaced, and again if a power cut lost the first reading.
            # The DNP3 device records a sending only when it is confirmed, which can follow the arrival.
            sent_s = value.sent_s[: bisect_right(value.sent_s, arrival.at_s + SLACK_S)]
            read_s = max(to_s, *sent_s or [arrival.at_s])
            if (
                timeline.is_calm(trace.tags[value.tag].device, value.made_s, to_s)
                and not timeline.may_pause(from_s, to_s)
                and all(abs(clock.offset_s) < 60 for clock in timeline.clocks(from_s, read_s))
            ):
                yield Violation(f"sound value is not good at {name}", str(arrival))


def readings_are_not_stale(timeline: Timeline) -> Iterator[Violation]:
    """A value that arrives as stale also arrives as it was accepted, unless it was deferred or dropped."""
    trace = timeline.trace
    for name, receiver in trace.receivers.items():
        births = [note.data for note in trace.noted("first reading", name)]
        for number, arrivals in timeline.deliveries[name].items():
            value, copies = trace.values.get(number), [birth for birth in births if birth.number == number]
            if (
                value is not None
                and all("stale" in arrival.quality for arrival in (*arrivals, *copies))
                and timeline.is_due(value, spills=receiver.spills)
                and not (receiver.min_s and trace.tags[value.tag].scan_s)
                and not Backlog(timeline, name).dropped()
                and not (
                    receiver.kind == "history" and _may_have_left_history(timeline, value, arrivals[0].at_s)
                )
            ):
                yield Violation(f"value arrives only as stale at {name}", str(arrivals[0]))


def _may_have_left_history(timeline: Timeline, value: Value, at_s: float) -> bool:
    is_old = timeline.running_s(value.made_s, at_s) >= timeline.trace.receivers["history"].keep_s
    return is_old or timeline.may_overflow("history", at_s, value.made_s)


def working_devices_are_alive(timeline: Timeline) -> Iterator[Violation]:
    """A Sparkplug host is not left with the death of a device that never failed."""
    trace = timeline.trace
    end_s = trace.runs[0].to_s
    if not timeline.is_calm("scada", 0, end_s) or timeline.may_pause(0, end_s):
        return
    latest = {a.tag: a for a in trace.arrivals if a.receiver == "scada" and a.at_s < end_s}
    for tag, arrival in latest.items():
        is_death = arrival.quality == "bad" and arrival.at_s < end_s - SLACK_S
        if is_death and timeline.is_calm(trace.tags[tag].device, 0, end_s):
            yield Violation("working device is dead at scada", str(arrival))
