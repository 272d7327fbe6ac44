"""Finds what a server shows of each column of a layout."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from gateway.config.site import Site
from gateway.core.point import Layout
from gateway.pipeline.flow.image import stale_after_ns

T = TypeVar("T")


def served_columns(served: Iterable[tuple[str, T]]) -> Callable[[Layout], Mapping[int, tuple[T, ...]]]:
    """From a layout to what is served of each column. `served`: each item with the name of its point.

    Points are matched by name, because the journal also has layouts of earlier configurations.
    """
    by_name: dict[str, tuple[T, ...]] = {}
    for name, one in served:
        by_name[name] = (*by_name.get(name, ()), one)
    known: dict[Layout, Mapping[int, tuple[T, ...]]] = {}  # as many as the journal knows

    def columns_of(layout: Layout) -> Mapping[int, tuple[T, ...]]:
        found = known.get(layout)
        if found is None:
            columns = enumerate(layout.points)
            found = {column: by_name[point.name] for column, point in columns if point.name in by_name}
            known[layout] = found
        return found

    return columns_of


def columns_by_name(layouts: Iterable[Layout]) -> dict[str, tuple[Layout, int]]:
    """Where each point is: its layout, and its column there."""
    return {point.name: (layout, column) for layout in layouts for column, point in enumerate(layout.points)}


def stale_after(site: Site, layouts: Iterable[Layout]) -> dict[Layout, int]:
    """After how many ns each is stale. Not of what reports by itself, which is as old as its last change."""
    return {one: stale_after_ns(site.scans[one.scan].every_ns) for one in layouts if one.scan in site.scans}
