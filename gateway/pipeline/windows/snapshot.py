"""The state from which a window tag continues after a restart, a takeover, or the return of its definition.

`Group.snapshot` offers it and `Group.resume` continues from it. A pair exchanges it as it is. The file has
its `SavedTag`, and the rest in the records that this module writes and reads.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec

from gateway.core.aggregates.time_functions import (
    State,
)
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan
from gateway.pipeline.windows.running import PARTLY_KNOWN, Estimate
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SavedInnerSpans,
    SavedJump,
    SavedMeter,
    SavedTag,
    SpanResult,
    read_inner_spans,
    read_jumps,
)


class SharedTag(msgspec.Struct, frozen=True, array_like=True):
    """The snapshot of one tag."""

    saved: SavedTag
    is_whole: bool = False  # the span has no gap so far
    is_reading: bool = False  # its input is good
    meters: tuple[SavedMeter, ...] = ()  # those within the argument of a `delta`
    estimate: Estimate | None = None  # of a sum of inner spans
    inner: Sequence[SpanResult] | None = None  # the inner spans of an `over` window


class Resumption(NamedTuple):
    """Why and when a group continues from a snapshot."""

    cause: Cause
    wall_ns: int
    monotonic_ns: int
    is_synchronised: bool = True
    stopped_ns: int = 0  # the last time at which the previous run is known to have been alive
    from_history: Collection[int] = ()  # the columns for which the history has more than was saved
    is_behind: bool = False  # the previous run may have published results after it saved the snapshot


def saved_tags(plan: WindowGroup, tags: Mapping[int, SharedTag]) -> dict[int, SavedTag]:
    """Return the spans in the snapshot of a group. An `over` window has none."""
    return {} if plan.over_ns else {column: tag.saved for column, tag in tags.items()}


def jumps_to_save(plan: WindowGroup, tags: Mapping[int, SharedTag]) -> Iterator[SavedJump]:
    """Yield the states in the snapshot of an `over` window."""
    for tag in tags.values() if plan.over_ns else ():
        if (saved := tag.saved).state is not None:
            yield SavedJump(plan.identity, (saved.tag, saved.text, saved.origin), saved.state)


def inner_spans_to_save(
    plan: WindowPlan, group: WindowGroup, tags: Mapping[int, SharedTag], wall_ns: int
) -> Iterator[SavedInnerSpans]:
    """Yield what the snapshot of a window of windows has beyond its `SavedTag`."""
    columns = [column for column in tags if group.sources[group.tags[column].source] in plan.of_spans]
    keys = group.state_keys() if columns else ()
    for column in columns:
        tag, saved = tags[column], tags[column].saved
        record = partial(SavedInnerSpans, group.identity, keys[column], wall_ns, tag.is_whole)
        if tag.inner is not None:
            yield record(results=tag.inner)
        elif tag.is_whole:
            yield record(position=(saved.start_ns, saved.spans_until_ns))
        elif tag.estimate is not None:
            yield record(
                results=[SpanResult(saved.start_ns, tag.estimate.total, PARTLY_KNOWN, tag.estimate.proven)]
            )


class StoredSnapshots:
    """Completes saved tags with the records of `jumps_to_save` and `inner_spans_to_save`."""

    def __init__(self, plan: WindowPlan, counts: Collection[Count], wall_ns: int) -> None:
        self._grids: Final = plan.grids
        self._jumps: Final = {(jump.device, *jump.key): jump.state for jump in read_jumps(counts)}
        self._inner: Final = {
            (record.device, record.key): record
            for record in read_inner_spans(counts)
            if record.at_ns <= wall_ns
        }
        # A late value could correct an inner result that is no longer known separately.
        self._correctable: Final = {plan.grids.get(group.layout) for group in plan.groups if group.late_ns}

    def of_group(self, group: WindowGroup, saved: Mapping[int, SavedTag]) -> dict[int, SharedTag]:
        """Return the snapshot of a group, given its saved tags by column."""
        tags = {column: SharedTag(tag) for column, tag in saved.items()}
        for column, key in enumerate(group.state_keys() if self._jumps or self._inner else ()):
            record = self._inner.get((group.identity, key))
            jump = self._jumps.get((group.identity, key.identity, key.signature, key.origin))
            is_final = self._grids.get(group.sources[group.tags[column].source]) not in self._correctable
            is_whole = record is not None and record.is_whole and is_final
            if group.over_ns and (record or jump):
                inner = None if record is None else record.results
                tags[column] = SharedTag(sliding_tag(key, jump), is_whole, inner=inner)
            elif record is not None and (tag := saved.get(column)) is not None:
                is_whole = is_whole and record.position == (tag.start_ns, tag.spans_until_ns)
                tags[column] = SharedTag(tag, is_whole, estimate=_estimate(record, tag.start_ns))
        return tags


def sliding_tag(key: StateKey, state: State) -> SavedTag:
    """Return the saved form of an `over` window, which has no span."""
    return SavedTag.of(key, start_ns=NEVER_NS, until_ns=0, spans_until_ns=-1, state=state, told=None)


def _estimate(record: SavedInnerSpans, start_ns: int) -> Estimate | None:
    for result in record.results:
        if result.start_ns == start_ns and result.value is not None and result.proven is not None:
            return Estimate(result.value, result.proven)
    return None
