"""The last value of every point, with its quality and its time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from gateway.core.batch import Batch, columns_of
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.core.snapshot import LatestReading, Snapshot, View, reading_of

STALE_PERIODS: Final = 3  # a value is stale if it has not been read for this many scan periods …
STALE_GRACE_NS: Final = 10_000_000_000  # … plus this grace period, whatever the state of its driver


def stale_after_ns(every_ns: int) -> int:
    """Return the age at which a value with the scan period `every_ns` becomes stale."""
    return STALE_PERIODS * every_ns + STALE_GRACE_NS


class Image:
    """The last value of every point. Each batch updates it first; servers, the API and the table read it."""

    def __init__(self, layouts: Iterable[Layout]) -> None:
        self._slots = {layout: Snapshot(layout) for layout in layouts}
        self._index = LayoutIndex(self._slots)
        self.change = 0  # number of updates so far

    def __len__(self) -> int:
        return sum(map(len, self._slots))

    def update(self, batch: Batch) -> None:
        """Store the values of a batch. A complete scan takes constant time."""
        self.change += 1
        self._slots[batch.layout].update(batch, self.change)

    def adopt(self, other: Image) -> None:
        """Reuse another image's snapshots for the layout objects that both images have.

        In a new layout, a tag keeps its last good value if its name, identity, type and unit are unchanged.
        """
        for layout, slot in self._slots.items():
            if layout in other._slots:
                self._slots[layout] = other._slots[layout]
            elif other.change:
                other._copy_good_values(slot)
        self.change = max(self.change, other.change)

    def copy_readings(self, old: Snapshot, layout: Layout, columns: Mapping[int, int]) -> None:
        """Copy readings with their times from another image. `columns` maps its columns to `layout`'s."""
        view = old.view()
        for batch in old.current_batches(columns):
            old_columns = columns_of(batch)
            if isinstance(doubts := view.time_quality, tuple):
                doubts = tuple([doubts[column] for column in old_columns])
            batch.layout, batch.time_quality = layout, doubts
            batch.columns = tuple([columns[column] for column in old_columns])
            self.update(batch)

    def _copy_good_values(self, target: Snapshot) -> None:
        new = target.layout
        same = self._index.with_same_tags(new, new.device)
        if same is not None and (same.uids, same.declared_points) == (new.uids, new.declared_points):
            target.inherit_good_values(self._slots[same])
            return
        for old, old_column, column in self.predecessors(new):
            before, now = old.declared_points[old_column], new.declared_points[column]
            if (old.identity(now.tag), before.type, before.unit) == (
                new.identity(now.tag),
                now.type,
                now.unit,
            ):
                target.inherit_good_value(column, self._slots[old], old_column)

    def snapshot(self, layout: Layout) -> Snapshot:
        """Return the live snapshot of a layout. Later batches update the same object."""
        return self._slots[layout]

    def find(self, device: str, tag: str) -> LatestReading | None:
        """Return the current reading of a point, or None if there is no such point."""
        location = self._index.find(device, tag)
        return None if location is None else reading_of(self._slots[location[0]], location[1])

    def point(self, device: str, tag: str) -> Point | None:
        """Return the definition of a point, or None if there is no such point."""
        location = self._index.find(device, tag)
        return None if location is None else location[0].points[location[1]]

    def place(self, device: str, tag: str) -> tuple[Layout, int] | None:
        """Return the layout and column of a point, or None if there is no such point."""
        return self._index.find(device, tag)

    def predecessors(self, layout: Layout) -> Iterator[tuple[Layout, int, int]]:
        """Yield (own layout, own column, column in `layout`) for each of its tags that the image has."""
        for tag, column in layout.index.items():
            if (location := self._index.find(layout.device, tag)) is not None:
                yield (*location, column)

    def has(self, layout: Layout) -> bool:
        """Return whether the image contains the layout."""
        return layout in self._slots

    def snapshots(self) -> Iterable[Snapshot]:
        """Return the live snapshots of all layouts."""
        return self._slots.values()

    def views(self) -> list[View]:
        """Return a view of each layout's current values. The cost is per layout, not per point."""
        return [slot.view() for slot in self._slots.values()]

    def readings(self, *, since: int = 0) -> Iterator[LatestReading]:
        """Yield the readings of all layouts that were updated after change number `since`; 0 selects all."""
        for slot in self._slots.values():
            if not since or slot.change > since:
                for column in range(len(slot.layout)):
                    yield reading_of(slot, column)
