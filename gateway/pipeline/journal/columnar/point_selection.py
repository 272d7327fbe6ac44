"""Determines which columns of each stored layout a history query requests."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Final, TypeAlias

from gateway.core.changes.past_points import PastNames
from gateway.core.history import HistoryQuery
from gateway.core.point import Layout, Point, TemplatePoints
from gateway.pipeline.journal.codec import Layouts
from gateway.pipeline.journal.columnar.window import Window

SelectedColumns: TypeAlias = tuple[tuple[int, Point], ...]
"""The requested columns of a layout with their points; empty if there are none."""


class PointSelection:
    """The points of a query, with what has been looked up for them. All pages of the query share it."""

    def __init__(self, query: HistoryQuery, layouts: Layouts, names: PastNames | None = None) -> None:
        """Without `names`, points appear as they were recorded."""
        self._names: Final = names
        self._wants_device: Final = query.wanted_device or (lambda _device: True)
        self.by_digest: Final[dict[bytes, SelectedColumns]] = {}  # for the layouts of columnar segments
        self.windows: Final[dict[str, Window]] = {}  # the columnar samples that were decoded last, by lane
        wanted_tags: Callable[[str], Callable[[str], object]] = query.wanted_tags or (
            lambda device: partial(query.wanted, device)
        )
        self._wanted_tags = cache(wanted_tags)
        self._layouts = layouts
        self._by_layout: dict[Layout, SelectedColumns] = {}

    def wants_device(self, stored: str) -> bool:
        """Return False only if the layouts with this device name or identity need not be read."""
        return any(map(self._wants_device, (stored,) if self._names is None else self._names.devices(stored)))

    def of_content(self, content: bytes) -> tuple[Layout, SelectedColumns]:
        """Return a stored layout and its requested columns. Raises `msgspec.DecodeError` or `ValueError`."""
        layout = self._layouts.get(content)
        columns = self._by_layout.get(layout)
        if columns is None:
            columns = self._by_layout[layout] = self._select(layout)
        return layout, columns

    def _select(self, layout: Layout) -> SelectedColumns:
        points, names = layout.points, self._names
        if isinstance(points, TemplatePoints) and not (
            self.wants_device(layout.device) or (layout.uids.device and self.wants_device(layout.uids.device))
        ):
            return ()
        selected = []
        for column, point in enumerate(layout.declared_points):  # create only the requested lazy points
            device, tag = names.name(layout, point) if names else (point.device or layout.device, point.tag)
            if self._wanted_tags(device)(tag):
                selected.append((column, names.point(layout, points[column]) if names else points[column]))
        return tuple(selected)
