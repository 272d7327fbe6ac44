"""Marks spans as partial for causes that the values of their input do not show.

These are a time during which a whole batch may have been missed, an inner span that is reported too late, and
a step of a calculated total that lacks input.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.core.quality import PARTIAL, SUBSTITUTED
from gateway.pipeline.windows.condition_group import ConditionGroup
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.plan import WindowPlan


class HiddenGaps:
    """Watches the `while` conditions of batches that other windows aggregate, and the inputs of `delta`."""

    def __init__(self, plan: WindowPlan, groups: Sequence[Group]) -> None:
        self._lagging: Final = plan.lagging
        self.batches: Final[dict[Group, list[tuple[int, ConditionGroup]]]] = {}
        conditions = {
            plan.grids[group.plan.layout]: group
            for group in groups
            if isinstance(group, ConditionGroup) and group.plan.layout in plan.grids
        }
        for group in groups if conditions else ():
            for column, tag in enumerate(group.plan.tags):
                grid = plan.grids.get(group.plan.sources[tag.source])
                if grid is not None and grid in conditions:
                    self.batches.setdefault(group, []).append((column, conditions[grid]))
        # by calculated layout: (the column of the input, the group, the column of its `delta`)
        self._deltas: Final[dict[Layout, list[tuple[int, Group, int]]]] = {}
        for group in groups:
            for column, tag in enumerate(group.plan.tags):
                source = group.plan.sources[tag.source]
                if tag.function == "delta" and source in plan.calculated and source not in plan.of_spans:
                    self._deltas.setdefault(source, []).append((tag.column, group, column))

    def mark_short_steps(self, batch: Batch) -> None:
        """Mark each `delta` of a total that has missed input. Unlike a meter, it never makes up for that."""
        if not batch.quality or batch.layout not in self._deltas:
            return
        qualities = zip(columns_of(batch), batch.quality_column(), strict=True)
        short = {column for column, quality in qualities if quality & (PARTIAL | SUBSTITUTED) == PARTIAL}
        for source_column, group, column in self._deltas[batch.layout] if short else ():
            if source_column in short:
                group.mark_partial(column)

    def mark(self, group: Group) -> None:
        """Mark the affected tags of a group. Call it before the group publishes a result."""
        for column in self._lagging.get(group.plan.layout, ()):
            group.mark_partial(column)
        for column, inner in self.batches.get(group, ()):
            if inner.known_since_ns is None or inner.known_since_ns >= group.start_ns:
                group.mark_partial(column)
