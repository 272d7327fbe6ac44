"""Finds what a server shows of each column of a layout."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from gateway.core.point import Layout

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
