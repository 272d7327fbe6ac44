"""Detects alarm floods: more alarms than an operator can handle (ISA-18.2 §16: ten in ten minutes)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

WINDOW_NS: Final = 600_000_000_000
_STEP_NS: Final = 10_000_000_000  # bucket width: alarms within it are counted together


class FloodCounter:
    """Counts the alarms raised in the last ten minutes.

    A flood ends when the count falls to half the limit.
    """

    def __init__(self, limit: int) -> None:
        """A flood starts when the count exceeds `limit`. 0 disables detection."""
        self.limit = limit
        self.is_flood = False
        self._steps: Final[deque[tuple[int, int]]] = deque()  # (start time, count) of each bucket
        self.count = 0

    def add(self, now_ns: int) -> None:
        """Count a newly raised alarm."""
        if self._steps and now_ns - self._steps[-1][0] < _STEP_NS:
            start_ns, count = self._steps.pop()
            self._steps.append((start_ns, count + 1))
        else:
            self._steps.append((now_ns, 1))
        self.count += 1
        self.update(now_ns)

    def to_saved(self, offset_ns: int) -> tuple[tuple[int, int], ...]:
        """Return the buckets of a flood in progress, for saving.

        `offset_ns` is wall-clock minus monotonic time.
        """
        steps = self._steps if self.is_flood else ()
        return tuple([(start_ns + offset_ns, count) for start_ns, count in steps])

    def restore(self, saved: Iterable[tuple[int, int]], offset_ns: int, now_ns: int) -> None:
        """Continue a flood after a restart. If the clock is behind, the counts expire one window from now."""
        for start_ns, raised in saved:
            self._steps.append((min(start_ns - offset_ns, now_ns), raised))
            self.count += raised
            self.is_flood = True
        self.update(now_ns)

    def update(self, now_ns: int) -> None:
        """Drop the expired buckets and update `is_flood`."""
        while self._steps and self._steps[0][0] <= now_ns - WINDOW_NS:
            self.count -= self._steps.popleft()[1]
        threshold = self.limit // 2 if self.is_flood else self.limit
        self.is_flood = self.limit > 0 and self.count > threshold
