"""Deletes, alters or repeats single observations of a trace, to test the oracle."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from tests.simulation.gateway.trace import Arrival, Note, Trace

SHIFT_S = 100  # more than any value stays current, and no step of the clock


class Falsification(NamedTuple):
    """An edit of a trace. `old` is one observation with its retransmissions, and `new` replaces it."""

    subject: str
    edit: str
    old: list[Any]
    new: list[Any]

    def apply(self, trace: Trace) -> Trace:
        """Return a falsified copy of the trace."""
        field = "arrivals" if isinstance(self.old[0], Arrival) else "notes"
        replacements = {id(item): [] for item in self.old} | {id(self.old[0]): self.new}
        items = [new for item in getattr(trace, field) for new in replacements.get(id(item), [item])]
        falsified = replace(trace, **{field: items})
        if field == "arrivals" and self.old[0].receiver == "history":
            lost = {arrival.number for arrival in self.old} - {arrival.number for arrival in self.new}
            falsified.notes = [_without(note, lost) if note.kind == "query" else note for note in trace.notes]
        if field == "arrivals" and self.edit == "delete":  # a birth may have delivered the value too
            copy = self.old[0].receiver, "first reading", self.old[0].number
            falsified.notes = [
                note
                for note in falsified.notes
                if (note.part, note.kind) != copy[:2] or note.data.number != copy[2]
            ]
        return falsified


def _without(query: Note, lost: set[int]) -> Note:
    started_s, numbers = query.data
    return query._replace(data=(started_s, [number for number in numbers if number not in lost]))


def falsifications(trace: Trace) -> Iterator[Falsification]:
    """Yield each edit of each delivery and write, whether or not the manual forbids its result."""
    yield from _of_values(trace)
    yield from _of_records(trace)
    for note in trace.notes:
        if note.kind in {"output", "write"}:
            yield from _of_note(f"{note.data[0]} of {note.part}", note, (note.data[0], note.data[1] ^ 1))
        elif note.part == "pair" and note.kind in {"request", "message"} and note.data.value is not None:
            name = note.data.output if note.kind == "request" else note.data.device
            yield from _of_note(f"{name} of pair", note, note.data._replace(value=-1))


def _of_note(subject: str, note: Note, altered: object) -> Iterator[Falsification]:
    yield Falsification(subject, "delete", [note], [])
    yield Falsification(subject, "alter", [note], [note._replace(data=altered)])
    yield Falsification(subject, "repeat", [note], [note, note])


def _of_values(trace: Trace) -> Iterator[Falsification]:
    copies: dict[object, list[Arrival]] = defaultdict(list)
    for arrival in trace.arrivals:
        if (
            arrival.number is not None
            and not arrival.is_response
            and arrival.receiver not in {"api", "archive"}
        ):
            copies[arrival.receiver, arrival.number].append(arrival)
    names = dict.fromkeys(arrival.tag for arrival in trace.arrivals)
    for old in copies.values():
        first = old[0]
        subject = f"{first.tag} at {first.receiver}"
        yield Falsification(subject, "delete", old, [])
        yield Falsification(subject, "repeat", [first], [first, first])
        for field, altered in {
            "number": first.number + 1,
            "tag": next(name for name in names if name != first.tag),
            "unit": first.unit and ("kW" if first.unit == "W" else "W"),
            "time_s": first.time_s and first.time_s - SHIFT_S,
            "quality": first.quality == "good" and "uncertain/stale",
        }.items():
            if altered:
                new = [arrival._replace(**{field: altered}) for arrival in old]
                yield Falsification(subject, f"alter {field}", old, new)


def _of_records(trace: Trace) -> Iterator[Falsification]:
    copies: dict[object, list[Note]] = defaultdict(list)
    for note in trace.noted("message", "cloud"):
        topic, payload = note.data
        if topic.startswith("record/"):
            copies[topic, json.loads(payload)["v"]["serial"]].append(note)
    for old in copies.values():
        first, record = old[0], json.loads(old[0].data[1])
        altered, repeated = (
            first._replace(data=(first.data[0], json.dumps(record | changes).encode()))
            for changes in ({"v": record["v"] | {"force": 1}}, {"n": -1})
        )
        yield Falsification(first.data[0], "delete", old, [])
        yield Falsification(first.data[0], "alter", [first], [altered])
        yield Falsification(first.data[0], "repeat", [first], [first, repeated])
