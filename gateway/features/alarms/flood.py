"""A flood of alarms: more than a person can look at (ISA-18.2 §16: ten in ten minutes)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

WINDOW_NS: Final = 600_000_000_000
_STEP_NS: Final = 10_000_000_000  # alarms within it are counted together


class FloodCounter:
    """Counts new alarms of the last ten minutes. A flood ends at half of the number with which it begins."""

    def __init__(self, limit: int) -> None:
        """`limit`: more than so many are a flood; 0: there is none."""
        self.limit = limit
        self.is_flood = False
        self._steps: Final[deque[tuple[int, int]]] = deque()  # (when it began, how many)
        self.count = 0

    def add(self, now_ns: int) -> None:
        """One more."""
        if self._steps and now_ns - self._steps[-1][0] < _STEP_NS:
            began_ns, count = self._steps.pop()
            self._steps.append((began_ns, count + 1))
        else:
            self._steps.append((now_ns, 1))
        self.count += 1
        self.look(now_ns)

    def saved(self, offset_ns: int) -> tuple[tuple[int, int], ...]:
        """Return the counts of a flood in progress. `offset_ns`: the wall clock minus the monotonic one."""
        steps = self._steps if self.is_flood else ()
        return tuple([(began_ns + offset_ns, count) for began_ns, count in steps])

    def restore(self, saved: Iterable[tuple[int, int]], offset_ns: int, now_ns: int) -> None:
        """Continue a flood after a restart. If the clock is behind, the counts expire one window from now."""
        for began_ns, count in saved:
            self._steps.append((min(began_ns - offset_ns, now_ns), count))
            self.count += count
            self.is_flood = True
        self.look(now_ns)

    def look(self, now_ns: int) -> None:
        """Time has passed."""
        while self._steps and self._steps[0][0] <= now_ns - WINDOW_NS:
            self.count -= self._steps.popleft()[1]
        bound = self.limit // 2 if self.is_flood else self.limit
        self.is_flood = self.limit > 0 and self.count > bound
