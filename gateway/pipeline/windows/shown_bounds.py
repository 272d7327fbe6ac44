"""Lets `max` and `min` count the bound that a calculated tag shows while one of its inputs is bad.

Like any uncertain value it is a gap, but the true extreme is at least as far out.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Final

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout, Value
from gateway.core.quality import REPLACED
from gateway.pipeline.windows.group import Group
from gateway.pipeline.windows.plan import WindowPlan

_OPEN_SIDES: Final = {"max": math.inf, "min": -math.inf}


class ShownBounds:
    """Watches the calculated inputs of `max` and `min`."""

    def __init__(self, plan: WindowPlan, groups: Sequence[Group]) -> None:
        # returns the infinity on the open side of a tag's value, if that is a bound
        self.open_side: Callable[[str, Value], Value] = lambda _name, _value: None
        # by calculated layout and its column: each group, with the column of its extreme
        self.extremes: Final[dict[Layout, dict[int, list[tuple[Group, int]]]]] = {}
        for group in groups:
            for column, tag in enumerate(group.plan.tags):
                source = group.plan.sources[tag.source]
                is_calculated = source in plan.calculated and source not in plan.of_spans
                if is_calculated and tag.function in _OPEN_SIDES:
                    self.extremes.setdefault(source, {}).setdefault(tag.column, []).append((group, column))

    def add_batch(self, batch: Batch) -> None:
        """Add the bounds in a batch of one of the layouts in `extremes` to the current spans."""
        extremes = self.extremes[batch.layout]
        for at, value, quality in zip(columns_of(batch), batch.values, batch.quality_column(), strict=True):
            if quality != REPLACED or at not in extremes:
                continue
            side = self.open_side(batch.layout.points[at].name, value)
            for group, column in extremes[at]:
                if side == _OPEN_SIDES[group.plan.tags[column].function]:
                    group.add_extreme(column, value)
                    group.mark_partial(column)
