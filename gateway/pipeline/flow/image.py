"""The last value of every point, with its quality and its time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.core.batch import Batch
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Layout, Point
from gateway.core.snapshot import Reading, Snapshot, View, reading_of

STALE_PERIODS: Final = 3  # a value not read for so many periods of its scan …
STALE_GRACE_NS: Final = 10_000_000_000  # … and this besides is old, whatever became of its reader


def stale_after_ns(every_ns: int) -> int:
    """How old what is scanned at that period may be before it is shown as stale."""
    return STALE_PERIODS * every_ns + STALE_GRACE_NS


class Image:
    """Updated by every batch before anything else sees it; read by servers, the API and the table."""

    def __init__(self, layouts: Iterable[Layout]) -> None:
        self._slots = {layout: Snapshot(layout) for layout in layouts}
        self._index = LayoutIndex(self._slots)
        self.change = 0  # counts updates

    def __len__(self) -> int:
        return sum(map(len, self._slots))

    def update(self, batch: Batch) -> None:
        """Take over what a batch says. The cost of a whole scan does not depend on its size."""
        self.change += 1
        self._slots[batch.layout].update(batch, self.change)

    def adopt(self, other: Image) -> None:
        """Keep what another image knew of points that exist here too (same layout object)."""
        for layout, slot in other._slots.items():
            if layout in self._slots:
                self._slots[layout] = slot
        self.change = max(self.change, other.change)

    def snapshot(self, layout: Layout) -> Snapshot:
        """What is known of one layout now; the same object is updated later."""
        return self._slots[layout]

    def find(self, device: str, tag: str) -> Reading | None:
        """The reading of one point; None where there is no such point."""
        where = self._index.find(device, tag)
        return None if where is None else reading_of(self._slots[where[0]], where[1])

    def point(self, device: str, tag: str) -> Point | None:
        """The point itself; None where there is none."""
        where = self._index.find(device, tag)
        return None if where is None else where[0].points[where[1]]

    def place(self, device: str, tag: str) -> tuple[Layout, int] | None:
        """Layout and column of a point; None where there is none."""
        return self._index.find(device, tag)

    def has(self, layout: Layout) -> bool:
        """Whether its points are among these."""
        return layout in self._slots

    def views(self) -> list[View]:
        """Everything as it is now. Costs a step for each layout, not for each point."""
        return [slot.view() for slot in self._slots.values()]

    def readings(self, *, since: int = 0) -> Iterator[Reading]:
        """Every point of the layouts that were updated after change number `since`; all for 0."""
        for slot in self._slots.values():
            if not since or slot.change > since:
                for column in range(len(slot.layout)):
                    yield reading_of(slot, column)
