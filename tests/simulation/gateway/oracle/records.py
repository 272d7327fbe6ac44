"""Each cycle with a handshake, and each message, has a record with its own values (docs/send/records.md)."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator

from tests.simulation.gateway.oracle.repetition import count_as_new, is_marked
from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.oracle.transit import is_working, messages

CYCLE_S = 6


def force(serial: int) -> int:
    return 1000 + 7 * serial


def each_cycle_is_recorded(timeline: Timeline) -> Iterator[Violation]:
    """Each cycle is acknowledged and published. Without a fault, that happens promptly and once.

    After any fault, a second record of a cycle is marked.
    """
    trace = timeline.trace
    if "press" not in trace.site:
        return
    cycles = {note.data: note.at_s for note in trace.noted("cycle")}
    acknowledged = {note.data: note.at_s for note in trace.noted("acknowledged", "press")}
    records = [record for _, record in messages(timeline, "record/cycle")]
    if 0 in acknowledged:
        yield Violation("acknowledgement without a cycle", f"at {acknowledged[0]:.3f} s")
    for record in records:
        serial = record["v"].get("serial")
        if serial not in cycles or record["v"] != {"serial": serial, "force": force(serial)}:
            yield Violation("wrong record", str(record))
    for serial, from_s in cycles.items():
        to_s, detail = acknowledged.get(serial, math.inf), f"cycle {serial} at {from_s:.3f} s"
        is_calm = is_working(timeline, ("press",), from_s, from_s + CYCLE_S)
        own = [record for record in records if record["v"].get("serial") == serial]
        # A record that is sent again after a synchronisation has a corrected time.
        origins = [record["ts"] for record in own]
        if to_s == math.inf or (is_calm and to_s > from_s + CYCLE_S):
            yield Violation("cycle not acknowledged", detail)
        elif not origins:
            yield Violation("acknowledged record lost", detail)
        elif is_calm and len(set(origins)) < len(origins):
            yield Violation("cycle recorded twice", detail)
        elif count_as_new(own) > 1:
            yield Violation("cycle repeated without a mark", detail)
        elif is_calm and all(map(is_marked, own)):
            yield Violation("cycle marked without a cause", detail)
    if max(cycles.values(), default=0) < trace.healed_s:
        yield Violation("handshake does not recover", f"after cycle {len(cycles)}")


def each_message_is_recorded(timeline: Timeline) -> Iterator[Violation]:
    """Each message is acknowledged and has a record. Only one of its records is without a mark.

    Without a crash, it has no more records than deliveries, and none is marked unless it came again.
    """
    trace = timeline.trace
    has_crashed = any(run.is_cut for run in trace.runs)
    for name in filter(trace.site.__contains__, ("tool", "gauge")):
        deliveries = Counter(note.data for note in trace.noted("sent", name))
        acknowledged = {note.data for note in trace.noted("acknowledged", name)}
        received = [item for _, item in messages(timeline, f"record/{name}-part")]
        records = {(item["e"], item["n"]): item["v"] for item in received}
        for values in (item["v"] for item in received):
            serial = values["serial"]
            if (
                serial not in deliveries
                or not values["force"] == force(serial) == (values["double"] or 0) / 2
            ):
                yield Violation(f"wrong record of {name}", str(values))
        counts = Counter(values["serial"] for values in records.values())
        incomplete = {values["serial"] for values in records.values() if None in values.values()}
        for note in trace.noted("made", name):
            serial, detail = note.data, f"message {note.data} at {note.at_s:.3f} s"
            own = [item for item in received if item["v"]["serial"] == serial]
            if serial not in acknowledged:
                yield Violation(f"message of {name} not acknowledged", detail)
            elif not counts[serial]:
                yield Violation(f"message of {name} has no record", detail)
            elif (
                serial in incomplete
                and not trace.noted("edited", name)
                and is_working(timeline, ("plc",), note.at_s, trace.samples[-1].at_s)
            ):
                yield Violation(f"record of {name} lacks its polled tag", detail)
            elif counts[serial] > deliveries[serial] and not has_crashed:
                yield Violation(f"message of {name} recorded twice", detail)
            elif count_as_new(own) > 1:
                yield Violation(f"message of {name} repeated without a mark", detail)
            elif deliveries[serial] == 1 and not has_crashed and any(map(is_marked, own)):
                yield Violation(f"message of {name} marked without a cause", detail)


LAWS = (each_cycle_is_recorded, each_message_is_recorded)
