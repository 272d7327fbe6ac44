"""Selects the groups whose state is committed with their results. Others are only saved periodically."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.pipeline.windows.plan import SO_FAR_NS, WindowGroup, WindowPlan

GROUPS_MAX: Final = 50  # each takes two of the journal's positions
TAGS_MAX: Final = 200
INNER_SPANS_PER_TAG: Final = 500  # a snapshot passes over all inner spans, so this many count as another tag


def committed_layouts(plan: WindowPlan) -> frozenset[Layout]:
    """Return the layouts of the groups that build on earlier results, as far as the budget allows.

    A group comes only with those of its inner spans. From an older state, they would count a rise again.
    """
    summed = {total.result.layout for total in plan.meter_sums}  # only the file has the state of their meters
    needs: dict[Layout, set[WindowGroup]] = {}  # of the groups that can be committed
    producers: dict[object, list[WindowGroup]] = {}  # by layout, and by grid for calculated tags
    chosen: set[WindowGroup] = set()
    for group in plan.groups:
        if group.is_of_spans:
            producers[group.layout] = [group]
            producers.setdefault(plan.grids.get(group.layout), []).append(group)
        is_frequent = group.every is not None and group.every.nominal_s * NS_PER_S < SO_FAR_NS
        if group.over_ns or group.late_ns or is_frequent or group.layout in summed:
            continue
        of_spans = [source for source in group.sources if source in plan.of_spans]
        inner = [producers.get(source) or producers.get(plan.grids.get(source), []) for source in of_spans]
        if any(len(groups) > GROUPS_MAX for groups in inner):
            continue
        layouts = {producer.layout for groups in inner for producer in groups}
        if not layouts <= needs.keys():
            continue
        needs[group.layout] = {group}.union(*[needs[layout] for layout in layouts])
        if not (group.so_far or of_spans):
            continue
        extended = chosen | needs[group.layout]
        if len(extended) <= GROUPS_MAX and sum(_cost(plan, member) for member in extended) <= TAGS_MAX:
            chosen = extended
    return frozenset(group.layout for group in chosen)


def _cost(plan: WindowPlan, group: WindowGroup) -> int:
    length_s = 0 if group.every is None else group.every.nominal_s
    spans_s = [plan.of_spans.get(group.sources[tag.source], 0) for tag in group.tags]
    spans = sum(int(length_s / span_s) for span_s in spans_s if span_s > 1)
    snapshots = sum(source in plan.of_spans for source in group.sources)  # each source's result causes one
    return len(spans_s) + snapshots * spans // INNER_SPANS_PER_TAG
