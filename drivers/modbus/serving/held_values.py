"""Tracks the last usable values of served points with `bad: hold`, whether or not a client reads them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from gateway.core.batch import Batch
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.snapshot import Snapshot, reading_of

_BATCHES_PER_PASS: Final = 16

Hold: TypeAlias = Callable[[Value, Quality], bool]
"""Callback that keeps a value if it can be served, and returns whether it has done so."""


class HeldValues:
    """Watches one layout. Batches are buffered, so that most values are never encoded."""

    def __init__(self) -> None:
        self.points: Final[list[tuple[int, Hold]]] = []  # each with its column
        self._batches: list[Batch] = []
        self._snapshot: Snapshot | None = None

    def watch(self, snapshot: Snapshot | None) -> None:
        """Follow the batches of `snapshot`, starting with its current values. None stops that."""
        self.flush()
        if (previous := self._snapshot) is not None:
            previous.watchers = tuple(watcher for watcher in previous.watchers if watcher != self._on_batch)
        self._snapshot = snapshot
        if snapshot is not None:
            snapshot.watchers += (self._on_batch,)
            for column, hold in self.points:
                reading = reading_of(snapshot, column)
                hold(reading.value, reading.quality)

    def flush(self) -> None:
        """Give each point the newest buffered value that it can serve."""
        batches, self._batches = self._batches, []
        remaining = self.points
        while batches and remaining:
            remaining = _offer(batches.pop(), remaining)

    def _on_batch(self, batch: Batch) -> None:
        self._batches.append(batch)
        if len(self._batches) >= _BATCHES_PER_PASS:
            self.flush()


def _offer(batch: Batch, points: list[tuple[int, Hold]]) -> list[tuple[int, Hold]]:
    """Offer the values of a batch, newest first, and return the points that kept none."""
    rows_of: dict[int, list[int]] = {}  # a batch of events can have several rows for one column
    for row, column in enumerate(batch.columns or ()):
        rows_of.setdefault(column, []).append(row)
    quality, remaining = batch.quality, []
    for column, hold in points:
        for row in (column,) if batch.columns is None else reversed(rows_of.get(column, [])):
            if hold(batch.values[row], quality[row] if isinstance(quality, tuple) else quality):
                break
        else:
            remaining.append((column, hold))
    return remaining
