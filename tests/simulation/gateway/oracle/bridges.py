"""A bridge keeps its target up to date, and operates it only for a change of its source (bridges.md)."""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.oracle.transit import departure_s, is_working

CURRENT_S = 5  # an event of this age is no backlog
QUEUE_S = 8  # for the scan, and for the commands that wait for the same device
SCAN_S = 1.1
BACKLOG_S = 12  # after a connection, an event that is not current by the gateway's clock is only a state


class State(NamedTuple):
    """A period in which the source did not change."""

    source: str
    number: int
    from_s: float
    to_s: float

    def value(self, tag: str) -> int:
        return self.number if tag == "set_point" else int(self.number % 2 == 0)


def _states(timeline: Timeline) -> list[State]:
    edges = timeline.trace.noted("edge")
    periods = pairwise([*(edge.at_s for edge in edges), math.inf])
    return [State(edges[0].part, number, *period) for number, period in enumerate(periods, 1)]


def _writes(timeline: Timeline, tag: str) -> list[tuple[float, int]]:
    return [(n.at_s, n.data[1]) for n in timeline.trace.noted("output", "follower") if n.data[0] == tag]


def _is_recent(timeline: Timeline, state: State, at_s: float) -> bool:
    """Return whether a state can be the newest that the gateway knew when it decided on a write."""
    decided_s = departure_s(timeline, "follower", at_s) - QUEUE_S
    return state.from_s < at_s and state.to_s + CURRENT_S > departure_s(timeline, state.source, decided_s)


def each_operation_has_its_own_edge(timeline: Timeline) -> Iterator[Violation]:
    """No edge is executed twice, out of order, or long after its end. A start operates only switches."""
    states = _states(timeline)
    for tag in ("breaker", "bell", "switch"):
        used, previous_s = 1, -math.inf
        for at_s, value in _writes(timeline, tag):
            run = timeline.run_at(departure_s(timeline, "follower", at_s))
            may_repeat = tag == "switch" and _may_repeat(timeline, previous_s, at_s)
            causes = [
                state
                for state in states[used - may_repeat :]
                if state.value(tag) == value and _is_recent(timeline, state, at_s)
                if tag == "switch" or state.from_s > run.from_s - CURRENT_S
            ]
            if not causes:
                yield Violation(f"{tag} operated without an edge", f"{value} at {at_s:.3f} s")
                return
            used, previous_s = causes[0].number, at_s


def _may_repeat(timeline: Timeline, previous_s: float, at_s: float) -> bool:
    """Return whether the bridge has started since its last write, or may have missed the response."""
    previous_left_s = departure_s(timeline, "follower", previous_s)
    return (
        previous_left_s < timeline.run_at(at_s).from_s
        or bool(timeline.faults("bridge", previous_left_s - QUEUE_S, at_s))
        or bool(timeline.faults("follower", previous_left_s, previous_s + 0.1))
    )


def edges_arrive(timeline: Timeline) -> Iterator[Violation]:
    """Each edge of a working source operates a working target."""
    for tag in ("breaker", "bell", "switch"):
        writes = iter(_writes(timeline, tag))
        for before, state in pairwise(_states(timeline)):
            from_s, due_s = state.from_s, state.from_s + QUEUE_S
            is_seen = state.source == "bay" or min(state.to_s - from_s, from_s - before.from_s) > SCAN_S
            if (
                is_seen
                and not _looks_buffered(timeline, state)
                and (tag != "bell" or state.value(tag))
                and is_working(timeline, (state.source, "follower"), from_s, due_s)
                and not timeline.faults("bridge", from_s, due_s)
                and not any(from_s < at_s < due_s and value == state.value(tag) for at_s, value in writes)
            ):
                yield Violation(f"edge lost for {tag}", str(state))


def _looks_buffered(timeline: Timeline, state: State) -> bool:
    at_s = state.from_s
    is_misdated = state.source == "bay" and any(clock.offset_s for clock in timeline.clocks(at_s, at_s + 0.1))
    return is_misdated and at_s < timeline.run_at(at_s).from_s + BACKLOG_S


def set_points_follow(timeline: Timeline) -> Iterator[Violation]:
    """A set-point gets only values of its source, and finally the current one. No pulse stays on."""
    states = _states(timeline)
    for at_s, value in _writes(timeline, "set_point"):
        if not any(state.number == value and state.from_s < at_s for state in states):
            yield Violation("set-point invented", f"{value} at {at_s:.3f} s")
    for note in timeline.trace.noted("final", "follower"):
        if note.data != (len(states), 0):
            yield Violation(
                "target out of date", f"set-point and bell are {note.data} in state {len(states)}"
            )


def set_points_change_with_their_source(timeline: Timeline) -> Iterator[Violation]:
    """Between working devices, a set-point is written once for each change, unless a newer one follows."""
    states, writes = _states(timeline), _writes(timeline, "set_point")

    def is_undisturbed(from_s: float, to_s: float) -> bool:
        is_rewired = timeline.faults("bridge", from_s - QUEUE_S, to_s)
        return is_working(timeline, (states[0].source, "follower"), from_s, to_s) and not is_rewired

    for (from_s, previous), (at_s, value) in pairwise(writes):
        if value <= previous and is_undisturbed(from_s, at_s):
            yield Violation("set-point repeated or reverted", f"{value} after {previous} at {at_s:.3f} s")
    for state in states:
        due_s = state.from_s + QUEUE_S
        is_written = any(at_s < due_s and value >= state.number for at_s, value in writes)
        if not is_written and is_undisturbed(state.from_s, due_s) and not _looks_buffered(timeline, state):
            yield Violation("change lost for set_point", str(state))


LAWS = (each_operation_has_its_own_edge, edges_arrive, set_points_follow, set_points_change_with_their_source)
