"""Carries the current values of inputs, and pending results, over a reload, by point name.

Adding or removing one tag gives all tags that are read with it a new layout. Their spans must not notice.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from gateway.core.batch import Batch, Kind
from gateway.core.point import Layout
from gateway.pipeline.flow.report import slice_batch
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan
from gateway.pipeline.windows.scans import Origins, Source


def redefined_columns(group: WindowGroup, plan: WindowPlan, previous: WindowPlan) -> list[int]:
    """Return the columns of a group whose input now has another address, scale or expression."""
    inputs = [group.sources[tag.source].points[tag.column] for tag in group.tags]
    return [
        column for column, point in enumerate(inputs) if plan.definition(point) != previous.definition(point)
    ]


def moved_results(batches: Iterable[Batch], plan: WindowPlan, previous: WindowPlan) -> Iterator[Batch]:
    """Yield unpublished results of `previous` in the layouts of `plan`, the only ones that the hub accepts.

    The results of tags that were removed, or have another definition, type or unit, are omitted.
    """
    targets = {
        (point.name, tag.text, point.type, point.unit): (group.layout, column)
        for group in plan.groups
        for column, (point, tag) in enumerate(group.named_tags())
    }
    previous_tags = {group.layout: group.tags for group in previous.groups}
    for batch in batches:
        columns_by_row: dict[Layout, dict[int, int]] = {}
        for row, old in enumerate(batch.columns or range(len(batch.values))):
            point, tag = batch.layout.points[old], previous_tags[batch.layout][old]
            if target := targets.get((point.name, tag.text, point.type, point.unit)):
                layout, column = target
                columns_by_row.setdefault(layout, {})[row] = column
        for layout, columns in columns_by_row.items():
            if layout is batch.layout and len(columns) == len(batch.values):
                yield batch
                continue
            moved = slice_batch(batch, columns=tuple(columns.values()), rows=list(columns))
            moved.layout, moved.kind = layout, Kind.EVENT  # a scan would have to cover the whole layout
            yield moved


class PreviousSources:
    """The sources from before a reload."""

    def __init__(self, sources: Collection[Source], plan: WindowPlan) -> None:
        self._plan = plan
        self._by_device: dict[str, list[Source]] = {}
        for source in sources:
            if source.rows:
                self._by_device.setdefault(source.layout.device, []).append(source)

    def origins(self, layout: Layout, plan: WindowPlan) -> Origins:
        """Find the points of a new layout. The value of a point that was redefined is not carried over."""
        origins_by_source: dict[Source, dict[int, int]] = {}
        for source in self._by_device.get(layout.device, ()):
            for column, point in enumerate(layout.points):
                old = source.layout.index.get(point.tag)
                if old is None or not source.has_current_value(old):
                    continue
                origins_by_source.setdefault(source, {})
                is_same_type = point.type is source.layout.points[old].type
                if is_same_type and plan.definition(point) == self._plan.definition(point):
                    origins_by_source[source][column] = old
        return origins_by_source
