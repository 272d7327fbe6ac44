"""Selects the past states that the tags with a memory, such as a count of starts, get for a late event."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from gateway.core import quality as q
from gateway.pipeline.flow.calculated.formulas import Known
from gateway.pipeline.flow.calculated.replay.graph import Graph, Node, Result, users_of
from gateway.pipeline.flow.calculated.replay.recall import PastStates
from gateway.pipeline.flow.calculated.replay.review import Moment
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality


def for_memories(graph: Graph, moment: Moment, *, counts_events: bool) -> PastStates | None:
    """Return what the tags with a memory get of a moment, if anything."""
    if not any(leaf.feeds_memory for leaf in moment.events):
        return None
    skipped = {leaf for leaf, event in moment.events.items() if not leaf.is_countable(event.state[0])}
    changed = {
        result.name: state
        for result, state in moment.results.items()
        if result.leaves.isdisjoint(skipped) and not state[1] & q.BAD and not result.counters
    }
    if counts_events:
        changed |= {leaf.name: event.state for leaf, event in moment.events.items() if leaf not in skipped}
    users = [user for user in users_of(moment.events) if user.has_memory]
    return past_states(graph, moment.time_ns, moment.time_quality, changed, users) if changed else None


def past_states(
    graph: Graph,
    time_ns: int | None,
    time_quality: q.Quality,
    changed: Mapping[str, ValueAndQuality],
    users: Collection[Result],
) -> PastStates:
    """Add the states that the other inputs of these tags with a memory had at the time."""
    # An input whose edges are counted keeps its current state: going back and forth would add edges.
    edges = {source.tag for user in users for source in user.point.inputs if source.is_before}
    others = {}
    for node in {node for user in users for node in user.inputs}:
        if node.name not in changed and node.name not in edges and time_ns:
            leaves = node.leaves if isinstance(node, Result) else (node,)
            then: dict[Node, Known] = {
                leaf: leaf.track.state_after(leaf.track.index_at(time_ns)) for leaf in leaves
            }
            if (state := graph.state_of(node, then)) is not None:
                others[node.name] = state
    return PastStates(time_ns, time_quality, changed, others)
