"""Finds the inputs and counters that change without an event, so that only an integrity poll updates them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from gateway.core.batch import BatchCause
from gateway.core.point import Value
from gateway.kit.event_batcher import EventBatcher


class SilentPoints:
    """Watches each column until it has an event or is polled with `read`."""

    def __init__(self, columns: Iterable[int], gathered: EventBatcher) -> None:
        self.watched: Final = set(columns)
        self.has_all_events = False  # since the previous integrity poll; set by the device
        self._gathered: Final = gathered
        self._changed: Final[set[int]] = set()

    def record(self, columns: Sequence[int], values: Sequence[Value], cause: BatchCause) -> None:
        """Record values before they are added to `gathered`."""
        if cause in {BatchCause.EVENT, BatchCause.CYCLIC}:
            self.watched.difference_update(columns)
        elif cause is BatchCause.INTEGRITY and self.has_all_events:
            for column, value in zip(columns, values, strict=True):
                if value is not None and self._gathered.good_value(column) not in (None, value):
                    self._changed.add(column)

    def names(self) -> list[str]:
        """Return the tags that have changed, and have never had an event."""
        return [self._gathered.layout.points[column].name for column in sorted(self._changed & self.watched)]
