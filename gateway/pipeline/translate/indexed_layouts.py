"""Applies many rules to the same layouts, without testing every rule against every point."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Final

from gateway.core.matching.tag_index import Columns, TagIndex
from gateway.core.point import Layout, Point
from gateway.pipeline.translate.match import Match, select


class IndexedLayouts:
    """A snapshot of layouts with an index of their points. Create one before a loop over rules."""

    def __init__(self, layouts: Iterable[Layout]) -> None:
        self._layouts: Final = tuple(layouts)

    @classmethod
    def of(cls, layouts: Iterable[Layout]) -> IndexedLayouts:
        """Return `layouts` itself if it is already indexed, otherwise a new index."""
        return layouts if isinstance(layouts, IndexedLayouts) else cls(layouts)

    def __iter__(self) -> Iterator[Layout]:
        return iter(self._layouts)

    def select(self, match: Match) -> list[tuple[Layout, Columns]]:
        """Return each layout that has matching points, in order, with their columns."""
        selected = self._index.select(match.patterns, match.conditions)
        if self._mixed:
            by_number = dict(selected)
            for number in self._mixed:
                columns = select(self._layouts[number], match)
                by_number[number] = range(len(self._layouts[number])) if columns is None else columns
            selected = sorted(by_number.items())
        pairs = ((self._layouts[number], columns) for number, columns in selected if columns)
        return [(layout, columns) for layout, columns in pairs if not layout.is_inner]

    def of_device(self, device: str) -> Sequence[Layout]:
        """Return the layouts of a device, in order."""
        return self._by_device.get(device, ())

    @cached_property
    def attribute_names(self) -> frozenset[str]:
        """The names of all attributes that any layout or point has."""
        distinct = {id(layout.declared_points): layout.declared_points for layout in self._layouts}
        of_points = {name for points in distinct.values() for point in points for name, _ in point.attributes}
        return frozenset(of_points.union(*(layout.attributes for layout in self._layouts)))

    @cached_property
    def _by_device(self) -> dict[str, list[Layout]]:
        by_device: dict[str, list[Layout]] = {}
        for layout in self._layouts:
            by_device.setdefault(layout.device, []).append(layout)
        return by_device

    @cached_property
    def _index(self) -> TagIndex[Sequence[Point]]:
        layouts = self._layouts
        return TagIndex(
            ((layout.device, layout.declared_points) for layout in layouts),
            names_of=lambda points: (point.tag for point in points),
            values_of=lambda points, name: (dict(point.attributes).get(name) for point in points),
            default_of=lambda number, name: (
                layouts[number].scan if name == "scan" else layouts[number].attributes.get(name)
            ),
        )

    @cached_property
    def _mixed(self) -> list[int]:
        """The positions of layouts with points of other devices, which the index cannot find by device."""
        devices: dict[int, set[str]] = {}  # by the id of the declared points
        mixed: list[int] = []
        for number, layout in enumerate(self._layouts):
            points = layout.declared_points
            if id(points) not in devices:
                devices[id(points)] = {point.device for point in points}
            if not devices[id(points)] <= {"", layout.device}:
                mixed.append(number)
        return mixed
