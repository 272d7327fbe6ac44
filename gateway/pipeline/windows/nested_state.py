"""Saves the inner spans of a window of windows, so that a restart need not make it partial."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.core.aggregates.time_spans import HOUR_S
from gateway.core.clock import NS_PER_S
from gateway.pipeline.windows.group import SpanGroup
from gateway.pipeline.windows.late import LateGroup
from gateway.pipeline.windows.plan import WindowPlan
from gateway.pipeline.windows.running import PARTLY_KNOWN, LongRunningTag
from gateway.pipeline.windows.saved import SavedInnerSpans, span_result

RESULTS_MAX: Final = 3000  # of one `over` window: a month of quarters of an hour


class NestedState:
    """Saves and restores the tags that aggregate results of spans, unless they have `late` or `while`."""

    def __init__(self, plan: WindowPlan, groups: Sequence[SpanGroup | LateGroup]) -> None:
        self._plan: Final = plan
        self._groups: Final = {
            group
            for group in groups
            if isinstance(group, SpanGroup)
            and group.plan.condition is None
            and any(source in plan.of_spans for source in group.plan.sources)
        }

    def to_save(self, group: SpanGroup, wall_ns: int) -> Iterator[SavedInnerSpans]:
        """Yield what the tags of a group add to its saved state."""
        if group not in self._groups:
            return
        for running, key in zip(group.running, group.plan.state_keys(), strict=True):
            if (spans := running.spans) is None:
                continue
            is_whole = not (running.is_partial or any(running.partials)) and running.known_from_ns is None
            if group.plan.over_ns and spans.count <= RESULTS_MAX:
                results = [span_result(*entry) for entry in spans.results()]
                yield SavedInnerSpans(group.plan.identity, key, wall_ns, is_whole, results=results)
            elif not group.plan.over_ns and is_whole and spans.are_complete:
                position = group.start_ns, max(spans.until_ns, running.spans_until_ns)
                yield SavedInnerSpans(group.plan.identity, key, wall_ns, is_whole, position=position)
            elif not group.plan.over_ns and (estimate := running.estimated_sum(group.start_ns)) is not None:
                results = [span_result(estimate[0], PARTLY_KNOWN, group.start_ns, estimate[1])]
                yield SavedInnerSpans(group.plan.identity, key, wall_ns, is_whole=False, results=results)

    def restore(self, records: Iterable[SavedInnerSpans], wall_ns: int) -> None:
        """Continue from `to_save`, after the groups have been restored."""
        saved = {(record.device, record.key): record for record in records if record.at_ns <= wall_ns}
        grids = self._plan.grids
        # A late value could correct an inner result that is no longer known separately.
        correctable = {grids.get(group.layout) for group in self._plan.groups if group.late_ns}
        for group in self._groups if saved else ():
            plan = group.plan
            for running, key in zip(group.running, plan.state_keys(), strict=True):
                record = saved.get((plan.identity, key))
                if record is None or not isinstance(running, LongRunningTag):
                    continue
                is_regular = running.span_s > 1  # a batch may have been missed
                is_final = grids.get(plan.sources[running.tag.source]) not in correctable
                is_whole = record.is_whole and is_regular and is_final
                if plan.over_ns:
                    _restore_sliding(running, record, wall_ns, plan.over_ns, is_whole=is_whole)
                elif is_whole and _missed_nothing(running, record, group.start_ns, wall_ns):
                    running.is_partial, running.known_from_ns = False, None
                else:
                    _restore_estimate(running, record, group.start_ns)
            group.pack()


def _restore_sliding(
    running: LongRunningTag, record: SavedInnerSpans, wall_ns: int, over_ns: int, *, is_whole: bool
) -> None:
    if running.spans is None:
        return
    for result in record.results:
        running.spans.add(result.start_ns, result.value, result.quality)
        running.spans.mark_estimate(result.start_ns, result.proven)
    running.lacks_spans = not running.spans.slide(wall_ns, over_ns)
    if is_whole and running.span_s * NS_PER_S <= over_ns:  # `lacks_spans` shows what was missed
        running.is_partial, running.partials = False, (False,) * len(running.partials)


def _restore_estimate(running: LongRunningTag, record: SavedInnerSpans, start_ns: int) -> None:
    for result in record.results:
        if result.start_ns == start_ns and result.value is not None and result.proven is not None:
            running.resume_estimate((result.value, result.proven))


def _missed_nothing(running: LongRunningTag, record: SavedInnerSpans, start_ns: int, wall_ns: int) -> bool:
    """Return whether the span continues, and no inner span has ended since the last one that it contains."""
    span_s, last_ns = running.span_s, running.spans_until_ns
    if record.position != (start_ns, last_ns) or running.unknown_from_ns is None:
        return False
    shortest_s = span_s if span_s <= HOUR_S else min(span_s - HOUR_S, span_s * 0.9)  # summer time, February
    shortest_ns = int(shortest_s * NS_PER_S)
    return wall_ns < (start_ns if last_ns < start_ns else last_ns + shortest_ns) + shortest_ns
