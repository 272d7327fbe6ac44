"""Marks spans as partial for causes that the values of their input do not show.

These are a jump of one meter in a sum, a time during which a whole batch may have been missed, and an
inner span that is reported too late.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.batch import Batch
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.windows.group import SpanGroup
from gateway.pipeline.windows.late import LateGroup
from gateway.pipeline.windows.meter_jumps import MeterJumps
from gateway.pipeline.windows.plan import WindowPlan


class HiddenGaps:
    """Watches summed meters, and the `while` conditions of batches that other windows aggregate."""

    def __init__(self, plan: WindowPlan, groups: Sequence[SpanGroup | LateGroup]) -> None:
        self.meters: Final = MeterJumps(plan.meter_sums, plan.identity)
        self._lagging: Final = plan.lagging
        self.sums: Final = {total.result for total in plan.meter_sums}
        self._groups: Final = {group.plan.layout: group for group in groups if plan.meter_sums}
        # by group and column: the wall-clock time until which a jump affects further spans
        self._jumps: Final[dict[SpanGroup | LateGroup, dict[int, int]]] = {}
        self.batches: Final[dict[SpanGroup | LateGroup, list[tuple[int, SpanGroup]]]] = {}
        conditions = {
            plan.grids[group.plan.layout]: group
            for group in groups
            if isinstance(group, SpanGroup) and group.plan.condition and group.plan.layout in plan.grids
        }
        for group in groups if conditions else ():
            for column, tag in enumerate(group.plan.tags):
                grid = plan.grids.get(group.plan.sources[tag.source])
                if grid is not None and grid in conditions:
                    self.batches.setdefault(group, []).append((column, conditions[grid]))

    def check_meters(self, batch: Batch) -> None:
        """Process a batch of a layout in `meters.layouts`."""
        for total, row in self.meters.find(batch):
            group, column = self._groups[total.result.layout], total.result.column
            if isinstance(group, LateGroup):
                group.mark_partial_since(column, item_at(batch.source_time_ns, row) or batch.received_ns)
            group.mark_partial(column)
            if batch.received_ns + total.delay_ns >= group.end_ns:
                self._jumps.setdefault(group, {})[column] = batch.received_ns + total.delay_ns

    def mark(self, group: SpanGroup | LateGroup) -> None:
        """Mark the affected tags of a group. Call it before the group publishes a result."""
        for column in self._lagging.get(group.plan.layout, ()):
            group.mark_partial(column)
        for column, inner in self.batches.get(group, ()):
            if inner.known_since_ns is None or inner.known_since_ns >= group.start_ns:
                group.mark_partial(column)
        for column, until_ns in self._jumps.pop(group, {}).items():
            if until_ns >= group.start_ns:
                group.mark_partial(column)
            if until_ns >= group.end_ns:
                self._jumps.setdefault(group, {})[column] = until_ns
