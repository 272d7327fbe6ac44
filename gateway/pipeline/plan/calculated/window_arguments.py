"""Finds the calculated window inputs that can also be computed for stored events."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.expressions import TagExpression
from gateway.pipeline.windows.plan import WindowGroup
from gateway.pipeline.windows.stored_arguments import Derived


def derived_sources(
    groups: Iterable[WindowGroup], virtual: VirtualPlan, layouts: LayoutIndex
) -> dict[Layout, list[Derived]]:
    """Return the derivable window inputs, keyed by the layout of the tag they are calculated from."""
    points = {point.shown.point.name: point for point in virtual.points}
    calculated = set(virtual.layouts)
    used = dict.fromkeys(
        (group.sources[tag.source], tag.column)
        for group in groups
        if not calculated.isdisjoint(group.sources)
        for tag in group.tags
    )
    derived: dict[Layout, list[Derived]] = {}
    for layout, column in used:
        name, steps = layout.points[column].name, list[TagExpression]()
        while (point := points.get(name)) is not None and len(steps) < len(points):
            if point.is_stateful or point.redundant is not None or len(point.inputs) != 1:
                break
            name = point.inputs[0].tag
            steps.insert(0, point.shown)
        origin = layouts.find_point(name)
        if steps and point is None and origin is not None and not origin[0].is_of_spans:
            derived.setdefault(origin[0], []).append(Derived(origin[1], tuple(steps), layout, column))
    return derived
