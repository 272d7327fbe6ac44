"""Finds points of many layouts by device and tag, without a table of all points."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.core.point import Layout

LINEAR_SEARCH_MAX: Final = 8
"""Up to this many layouts of a device are searched one by one; for more, a table of their tags is made."""


class LayoutIndex:
    """An index of points by device and tag. Build time depends on the number of layouts, not of points."""

    __slots__ = ("_by_device", "_tables")

    def __init__(self, layouts: Iterable[Layout]) -> None:
        self._by_device: Final[dict[str, list[Layout]]] = {}
        self._tables: Final[dict[str, dict[str, Layout]]] = {}
        for layout in layouts:
            self._by_device.setdefault(layout.device, []).append(layout)

    def find(self, device: str, tag: str) -> tuple[Layout, int] | None:
        """Return the layout and column of a point, or None if it does not exist."""
        layouts = self._by_device.get(device, ())
        if len(layouts) > LINEAR_SEARCH_MAX:
            layout = self._table(device, layouts).get(tag)
            return None if layout is None else (layout, layout.index[tag])
        for layout in layouts:
            column = layout.index.get(tag)
            if column is not None:
                return layout, column
        return None

    def find_point(self, point: str) -> tuple[Layout, int] | None:
        """Return the layout and column of the point named `device/tag`, or None."""
        device, _, tag = point.partition("/")
        return self.find(device, tag)

    def with_same_tags(self, layout: Layout, device: str) -> Layout | None:
        """Return the layout of `device` that has the same tags as `layout`, or None."""
        return next(
            (candidate for candidate in self._by_device.get(device, ()) if candidate.index == layout.index),
            None,
        )

    def tags_of(self, device: str) -> list[str]:
        """Return the names of all tags of a device."""
        return [tag for layout in self._by_device.get(device, ()) for tag in layout.index]

    def _table(self, device: str, layouts: Iterable[Layout]) -> dict[str, Layout]:
        table = self._tables.get(device)
        if table is None:
            table = self._tables[device] = {tag: layout for layout in layouts for tag in layout.index}
        return table
