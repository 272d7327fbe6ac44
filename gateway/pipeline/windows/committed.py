"""Selects the groups whose state is committed with their results. Others are only saved periodically.

A group needs this if a start from an older state would contradict a result. A budget bounds the writes.
"""

from __future__ import annotations

from collections import Counter
from functools import cache
from math import ceil
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.pipeline.windows.plan import SO_FAR_NS, WindowGroup, WindowPlan
from gateway.pipeline.windows.sliding_group import RESULTS_MAX

GROUPS_MAX: Final = 50  # each takes two of the journal's positions
TAGS_MAX: Final = 200  # that are written in 10 s
READ_SPANS_PER_TAG: Final = 500  # a snapshot passes over all inner spans, so this many count as another tag
WRITTEN_SPANS_PER_TAG: Final = 25  # that of `over` also contains them


def committed_layouts(plan: WindowPlan) -> frozenset[Layout]:
    """Return the layouts of the groups to commit: first those that count, and the cheapest first."""
    groups = {group.layout: group for group in plan.groups}
    inputs = {point.shown.point.name: point.sources for point in plan.points}
    # Only the file has the state of summed meters, so their `delta` is left out of its group's record.
    sums = Counter(total.result.layout for total in plan.meter_sums)
    summed = {
        layout
        for layout, count in sums.items()
        if count == len(layout) or groups[layout].every is None or groups[layout].late_ns
    }

    @cache
    def with_inner(group: WindowGroup) -> frozenset[WindowGroup]:
        """Return a group with those of its inner spans. From an older state, they would count again."""
        reached, pending = set[Layout](), [group.layout]
        while pending:
            if (layout := pending.pop()) not in reached:
                reached.add(layout)
                sources = groups[layout].sources if layout in groups else inputs[layout.points[0].name]
                pending += [each for each in sources if isinstance(each, Layout) and each in plan.of_spans]
        return frozenset(groups[layout] for layout in reached if layout in groups)

    @cache
    def cost(group: WindowGroup) -> int:
        lengths_ns = [each.every.nominal_s * NS_PER_S for each in with_inner(group) if each.every is not None]
        return _size(plan, group) * ceil(SO_FAR_NS / min(lengths_ns, default=SO_FAR_NS))

    def counts(group: WindowGroup) -> bool:
        return group.so_far or any(source in plan.of_spans for source in group.sources)

    candidates = [group for group in plan.groups if counts(group) or group.has_unscheduled_results]
    chosen = frozenset[WindowGroup]()
    for group in sorted(candidates, key=lambda group: (not counts(group), cost(group))):
        extended = chosen | with_inner(group)
        is_affordable = len(extended) <= GROUPS_MAX and sum(map(cost, extended)) <= TAGS_MAX
        if is_affordable and summed.isdisjoint(member.layout for member in extended):
            chosen = extended
    return frozenset(group.layout for group in chosen)


def _size(plan: WindowPlan, group: WindowGroup) -> int:
    """Return the work for one result of each source, in tags. Batches have a nominal length of 1 s."""
    spans_s = [plan.of_spans.get(group.sources[tag.source], 0) for tag in group.tags]
    if group.every is not None:
        spans = sum(group.every.nominal_s / span_s for span_s in spans_s if span_s > 1) / READ_SPANS_PER_TAG
    else:
        counts = [min(group.over_ns / NS_PER_S / span_s, RESULTS_MAX) for span_s in spans_s if span_s]
        spans = sum(counts) / WRITTEN_SPANS_PER_TAG
    return len(spans_s) + int(spans * sum(source in plan.of_spans for source in group.sources))
