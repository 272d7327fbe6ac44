"""Determines which columns of each stored layout a history query requests."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from typing import Final, TypeAlias

from gateway.core.changes.past_points import PastNames
from gateway.core.history import HistoryQuery
from gateway.core.point import Layout, Point, TemplatePoints
from gateway.pipeline.journal.columnar.window import Window
from gateway.pipeline.journal.layout_codec import Layouts

SelectedColumns: TypeAlias = tuple[tuple[int, Point], ...]
"""The requested columns of a layout with their points; empty if there are none."""


_DEFINITIONS_CACHED: Final = 1024


class StoredLayouts:
    """The layouts that queries have decoded. All queries share it, whatever their points."""

    def __init__(self) -> None:
        self.by_content: Final = Layouts()  # not the journal's instance, which belongs to other threads
        self.by_id: Final[dict[tuple[str, bytes], Layout]] = {}  # by name of a row segment, and layout ID

    def define(self, segment: str, layout_id: bytes, content: bytes) -> Layout:
        """Return the layout of a row segment's definition. Raises `msgspec.DecodeError` or `ValueError`."""
        layout = self.by_id[segment, layout_id] = self.by_content.get(content)
        if len(self.by_id) > _DEFINITIONS_CACHED:
            del self.by_id[next(iter(self.by_id))]
        return layout


class PointSelection:
    """The points of a query, with what has been looked up for them. All pages of the query share it."""

    def __init__(self, query: HistoryQuery, layouts: StoredLayouts, names: PastNames | None = None) -> None:
        """Without `names`, points appear as they were recorded."""
        self._names: Final = names
        self._wants_device: Final = cache(query.wanted_device or (lambda _device: True))
        self.by_digest: Final[dict[bytes, SelectedColumns]] = {}  # for the layouts of columnar segments
        self.windows: Final[dict[str, Window]] = {}  # the columnar samples that were decoded last, by lane
        wanted_tags: Callable[[str], Callable[[str], object]] = query.wanted_tags or (
            lambda device: partial(query.wanted, device)
        )
        self._wanted_tags = cache(wanted_tags)
        self.layouts: Final = layouts
        self._by_layout: dict[Layout, SelectedColumns] = {}

    def wants_device(self, stored: str) -> bool:
        """Return False only if the layouts with this device name or identity need not be read."""
        return any(map(self._wants_device, (stored,) if self._names is None else self._names.devices(stored)))

    def of_content(self, content: bytes) -> SelectedColumns:
        """Return the requested columns of a stored layout. Raises `msgspec.DecodeError` or `ValueError`."""
        return self.of_layout(self.layouts.by_content.get(content))

    def of_layout(self, layout: Layout) -> SelectedColumns:
        """Return the requested columns of a layout."""
        columns = self._by_layout.get(layout)
        if columns is None:
            columns = self._by_layout[layout] = self._select(layout)
        return columns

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
