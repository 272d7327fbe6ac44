"""Marks spans as partial for causes that the values of their input do not show.

These are a time during which a whole batch may have been missed, an inner span that is reported too late,
a step of a calculated total that lacks input, and a message that may have been counted before.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout
from gateway.core.quality import PARTIAL, POSSIBLE_REPEAT, SUBSTITUTED
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.windows.condition_group import ConditionGroup
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.plan import COUNTING_FUNCTIONS, WindowPlan


class HiddenGaps:
    """Watches the `while` conditions of batches that other windows aggregate, and what they count."""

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
        self._groups: Final[dict[Layout, list[Group]]] = {}  # by each source of single values
        self._calculated: Final = plan.calculated
        for group in groups:
            for source in set(group.plan.sources) - plan.of_spans.keys():
                self._groups.setdefault(source, []).append(group)

    def mark_steps(self, batch: Batch) -> None:
        """Mark each count of a possible repeat, and each `delta` of a total that has missed input."""
        short, repeated = set[int](), set[int]()
        for row, at in enumerate(columns_of(batch) if batch.layout in self._groups else ()):
            quality = item_at(batch.quality, row)
            if quality & (PARTIAL | SUBSTITUTED) == PARTIAL and batch.layout in self._calculated:
                short.add(at)  # unlike a meter, it never makes up for that
            if quality & POSSIBLE_REPEAT or (batch.is_redelivered and not item_at(batch.source_time_ns, row)):
                repeated.add(at)
        marked = {"delta": short} | dict.fromkeys(COUNTING_FUNCTIONS, repeated)
        for group in self._groups[batch.layout] if short or repeated else ():
            for column, tag in enumerate(group.plan.tags):
                if (
                    tag.column in marked.get(tag.function, ())
                    and group.plan.sources[tag.source] is batch.layout
                ):
                    group.mark_partial(column)

    def mark(self, group: Group) -> None:
        """Mark the affected tags of a group. Call it before the group publishes a result."""
        for column in self._lagging.get(group.plan.layout, ()):
            group.mark_partial(column)
        for column, inner in self.batches.get(group, ()):
            if inner.known_since_ns is None or inner.known_since_ns >= group.start_ns:
                group.mark_partial(column)
