"""Buffers received data while storage is blocked.

A device that is not polled meanwhile keeps its own events.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, Generic, TypeVar

from gateway.core.ports import Sink

STORAGE_CHECK_NS: Final = 200_000_000  # interval for checking whether storage accepts values again

_log = logging.getLogger("gateway.link")

T = TypeVar("T")


class BackpressureBuffer(Generic[T]):
    """An ordered buffer for one link.

    At `deadline_ns` its owner checks whether storage accepts values again.
    """

    def __init__(self, link: str, sink: Sink, *, capacity: int) -> None:
        """Items beyond `capacity` are dropped and must be requested again."""
        self.deadline_ns: int | None = None  # monotonic
        self.dropped = 0  # total number of dropped items
        self.is_behind = False  # the journal is lagging, and this has been logged
        self._link: Final = link
        self._sink: Final = sink
        self._capacity: Final = capacity
        self._items: deque[T] = deque()

    def __len__(self) -> int:
        return len(self._items)

    def must_wait(self) -> bool:
        """Return whether new items must be buffered, because storage is blocked or
        older items are waiting.
        """
        return bool(self._items) or self._sink.is_blocked()

    def add(self, found: Iterable[T], now_ns: int) -> bool:
        """Buffer the items. Return False if any were dropped."""
        self.schedule_storage_check(now_ns)
        dropped = self.dropped
        for item in found:
            if len(self._items) < self._capacity:
                self._items.append(item)
            else:
                self.dropped += 1
        return self.dropped == dropped

    def schedule_storage_check(self, now_ns: int) -> None:
        """Schedule the next storage check, because storage is blocked or has not yet committed."""
        if self.deadline_ns is None:
            self.deadline_ns = now_ns + STORAGE_CHECK_NS

    def is_due(self, now_ns: int) -> bool:
        """Return whether the storage check is due. Returns True once per deadline."""
        if self.deadline_ns is None or now_ns < self.deadline_ns:
            return False
        self.deadline_ns = None
        return True

    def keep(self, is_wanted: Callable[[T], bool]) -> None:
        """Keep only the items that match `is_wanted`. The others will be received again."""
        self._items = deque(filter(is_wanted, self._items))

    def take(self) -> list[T]:
        """Remove and return all buffered items."""
        items = list(self._items)
        self._items.clear()
        return items

    def log_journal_lagging(self, waited_ns: int) -> None:
        """Log once that the journal has not committed received data in time."""
        if not self.is_behind:
            self.is_behind = True
            facts = {"link": self._link, "waited_s": round(waited_ns / 1e9, 1)}
            _log.error("the journal is lagging: devices keep their events until it catches up", extra=facts)

    def log_journal_caught_up(self) -> None:
        """Log that the journal has caught up, if it was lagging."""
        if self.is_behind:
            self.is_behind = False
            _log.info("the journal has caught up", extra={"link": self._link})
