"""Gives a live result the time of the event that changed it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from gateway.core.batch import Batch, BatchKind, columns_of
from gateway.core.quality import GOOD
from gateway.pipeline.flow.calculated.evaluator import IN_TRANSIT_NS
from gateway.pipeline.flow.calculated.formulas import Known
from gateway.pipeline.flow.calculated.replay.graph import Graph, Leaf, Node
from gateway.pipeline.flow.calculated.replay.tracks import Change
from gateway.pipeline.flow.reporting.batch_rows import expand_column, item_at


def date_results(
    batch: Batch,
    events: Mapping[Leaf, Change],
    graph: Graph,
    aware: Collection[str],
    *,
    is_replay: bool,
    rewound: Collection[str] = (),
) -> None:
    """Set the times in a batch of the results of `events`.

    `aware` is `VirtualPlan.quality_aware`. The results do not include the later events of the tags `rewound`.
    """
    results = graph.results.get(batch.layout)
    if results is None or batch.kind is not BatchKind.EVENT:
        return
    times = list(expand_column(batch.source_time_ns, len(batch.values)))
    for row, column in enumerate(columns_of(batch)):
        result, doubt = results.get(column), item_at(batch.time_quality, row)
        # A doubt about the gateway's own clock does not apply to the time of an event.
        if result is None or (doubt and (times[row] is not None or any(map(_has_doubt, result.leaves)))):
            continue
        own = {leaf: events[leaf] for leaf in _common(result.leaves, events)}
        time_ns = max([event.time_ns for event in own.values()], default=times[row])
        if time_ns == times[row] or (result.name in aware and not all(map(_is_good, result.leaves))):
            continue
        state = batch.values[row], item_at(batch.quality, row)
        others = (leaf for leaf in result.leaves if leaf not in own and leaf.name not in rewound)
        if not _held_at(time_ns, others, is_replay=is_replay):
            settling: dict[Node, Known] = {leaf: event.state for leaf, event in own.items()}
            if graph.state_of(result, settling) != state:
                continue
        # The history sorts by time, and must end with the current result. After a replay, it is repeated.
        is_early = result.track.live is not None and time_ns < result.track.live.time_ns and not is_replay
        is_ahead = time_ns > batch.received_ns + IN_TRANSIT_NS and not all(
            leaf.track.origin.is_timed for leaf in result.leaves
        )
        if not (is_early or is_ahead):
            times[row] = time_ns
            if doubt:
                doubts = expand_column(batch.time_quality, len(times))
                batch.time_quality = (*doubts[:row], GOOD, *doubts[row + 1 :])
    if any(times):
        batch.source_time_ns = tuple(times)


def _common(first: Collection[Leaf], second: Collection[Leaf]) -> list[Leaf]:
    smaller, larger = (first, second) if len(first) < len(second) else (second, first)
    return [leaf for leaf in smaller if leaf in larger]


def _has_doubt(leaf: Leaf) -> bool:
    return any(change.time_quality for change in leaf.track.changes[-1:])


def _is_good(leaf: Leaf) -> bool:
    return not leaf.track.is_out and not leaf.track.changes[-1].state[1]


def _held_at(time_ns: int, others: Iterable[Leaf], *, is_replay: bool) -> bool:
    """Return whether the other inputs had their current states at the time of the events."""
    for leaf in others:
        if not leaf.track.is_unchanged_since(time_ns):
            # a polled value that changes all the time is read while the event is in transit
            is_polled = not (is_replay or leaf.track.origin.is_timed)
            if not (is_polled and leaf.track.is_unchanged_since(time_ns + IN_TRANSIT_NS)):
                return False
    return True
