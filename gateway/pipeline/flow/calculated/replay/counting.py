"""Finds the pulses of a group signal that the tags with a memory, such as a count of trips, have not seen.

Late results are published out of order and may be corrected, and the live calculation has already counted
some of their edges. So the corrected record is compared with what the tags have seen.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby, pairwise
from typing import NamedTuple

from gateway.core.quality import BAD, GOOD
from gateway.pipeline.flow.calculated.formulas import Known
from gateway.pipeline.flow.calculated.replay.graph import Graph, Node, Result
from gateway.pipeline.flow.calculated.replay.tracks import Change


class Uncounted(NamedTuple):
    """The changes that the tags have yet to see. Each pair leaves the current state and returns to it."""

    changes: list[Change]
    is_exact: bool  # false if the number of edges is unknown, or if too many were counted


def take_uncounted(graph: Graph, group: Result, since_ns: int) -> Uncounted:
    """Return the missing pulses of a boolean from this time on, and record them as counted."""
    track, counted = group.track, group.track.counted
    if not counted.changes:
        return Uncounted([], is_exact=True)
    is_exact = since_ns >= max(track.complete_ns, counted.complete_ns)
    since_ns = max(since_ns, track.complete_ns, counted.complete_ns)
    first = counted.index_at(since_ns - 1)
    before, last = counted.changes[max(first, 0)], counted.changes[-1]
    record = _corrected(track.changes[track.index_at(since_ns - 1) + 1 :])
    known = [change for change in record if not change.state[1] & BAD]
    if first < 0 and known and known[0].is_late and known[0].state[0]:
        # After a start, the tags know only the current state, and the signal may have been true all along.
        is_exact &= not before.state[0] and _rises_at(graph, group, known[0].time_ns)
    is_exact &= not _may_hide_pulse([before, *record, last])
    is_exact &= not any(change.is_late and change.time_quality for change in record)  # trips may overlap
    seen = _pulses([before, *counted.changes[first + 1 :]])
    pulses = _pulses([before, *known, last])
    seen_ns = {change.time_ns for pulse in seen for change in pulse}
    pulses.sort(key=lambda pulse: sum(not change.is_late or change.time_ns in seen_ns for change in pulse))
    missing = sorted(pulses[: max(len(pulses) - len(seen), 0)], key=lambda pulse: pulse[0].time_ns)
    if len(pulses) >= len(seen):
        start = [before._replace(time_ns=since_ns - 1)] if first < 0 else []
        counted.changes[first + 1 :] = [*start, *known]
        track.count(last)
    return Uncounted([change for pulse in missing for change in pulse], is_exact and len(pulses) >= len(seen))


def _rises_at(graph: Graph, group: Result, time_ns: int) -> bool:
    """Return whether a signal was false before the events of this time, if each changed its input."""
    states: dict[Node, Known] = {}
    for leaf in group.leaves:
        states[leaf] = leaf.track.state_after(leaf.track.index_at(time_ns - 1))
        for event in leaf.track.exactly_at(time_ns)[:1]:
            if states[leaf] is None and isinstance(event.state[0], bool):
                states[leaf] = not event.state[0], event.state[1]
    return graph.state_of(group, states) == (False, GOOD)


def _corrected(changes: Iterable[Change]) -> list[Change]:
    """Omit the live or bad results that a late one with the same time has replaced."""
    record: list[Change] = []
    for change in changes:
        previous = record[-1] if record and change.is_late else None
        if (
            previous
            and previous.time_ns == change.time_ns
            and (not previous.is_late or previous.state[1] & BAD)
        ):
            record.pop()
        record.append(change)
    return record


def _may_hide_pulse(record: Iterable[Change]) -> bool:
    """Return whether an event left the result unknown between two equal states."""
    value, is_unknown = None, False
    for change in record:
        if change.state[1] & BAD:
            is_unknown |= change.is_late
        elif is_unknown and change.state[0] == value:
            return True
        else:
            value, is_unknown = change.state[0], False
    return False


def _pulses(changes: Sequence[Change]) -> list[tuple[Change, Change]]:
    """Return the start and end of each time that a boolean differed from its last state."""
    edges = [next(run) for _, run in groupby(changes, key=lambda change: change.state[0])]
    return [(start, end) for start, end in pairwise(edges[1:]) if end.state[0] == edges[-1].state[0]]
