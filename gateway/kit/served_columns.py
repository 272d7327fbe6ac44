"""Maps the columns of a layout to the items that a server exposes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from gateway.config.site import Site
from gateway.core.point import Layout
from gateway.pipeline.flow.outboxes.addressed_layout import AddressedLayout
from gateway.pipeline.flow.values.image import stale_after_ns

T = TypeVar("T")


def served_columns(served: Iterable[tuple[str, T]]) -> Callable[[Layout], Mapping[int, tuple[T, ...]]]:
    """Return a function that maps a layout to the served items of each column.

    `served` contains (tag name, item) pairs for one station's tags with events, in the order of the
    configuration. The gateway gives the events of earlier configurations an `AddressedLayout`.
    """
    by_name: dict[str, tuple[T, ...]] = {}
    for name, item in served:
        by_name[name] = (*by_name.get(name, ()), item)
    cache: dict[Layout, Mapping[int, tuple[T, ...]]] = {}  # bounded by the number of layouts in the journal

    def columns_of(layout: Layout) -> Mapping[int, tuple[T, ...]]:
        by_column = cache.get(layout)
        if by_column is None:
            columns = enumerate(layout.points)
            by_column = {column: by_name[point.name] for column, point in columns if point.name in by_name}
            if isinstance(layout, AddressedLayout):
                chosen = layout.occurrences
                by_column = {at: items[chosen[at] : chosen[at] + 1] for at, items in by_column.items()}
            cache[layout] = by_column
        return by_column

    return columns_of


def columns_by_name(layouts: Iterable[Layout]) -> dict[str, tuple[Layout, int]]:
    """Return the layout and column of each tag, by tag name."""
    return {point.name: (layout, column) for layout in layouts for column, point in enumerate(layout.points)}


def stale_after(site: Site, layouts: Iterable[Layout]) -> dict[Layout, int]:
    """Return the age in ns at which each polled layout is stale.

    Unsolicited layouts are omitted, because their values are as old as their last change.
    """
    return {
        layout: stale_after_ns(site.scans[layout.scan].every_ns)
        for layout in layouts
        if layout.scan in site.scans
    }
