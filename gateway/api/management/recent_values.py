"""The last minutes of every tag that is a number, for the small lines in lists."""

from __future__ import annotations

import math
from array import array
from collections import deque
from collections.abc import Iterable
from typing import Final

from gateway.api.management.wire import PlainValue

EVERY_MS: Final = 6000
SAMPLES: Final = 40
NUMBERS_MAX: Final = 1_000_000  # 4 bytes each: sites with very many tags have shorter lines


class RecentValues:
    """A row of numbers for each moment; NaN where there was none."""

    def __init__(self) -> None:
        self._rows: deque[array[float]] = deque(maxlen=SAMPLES)
        self._next_ms = 0

    def clear(self, count: int) -> None:
        """There are other tags, so many."""
        self._rows = deque(maxlen=max(1, min(SAMPLES, NUMBERS_MAX // max(1, count))))
        self._next_ms = 0

    def is_due(self, now_ms: int) -> bool:
        """Whether `note` is to be called. A clock that was set back begins anew."""
        return now_ms >= self._next_ms or now_ms < self._next_ms - EVERY_MS

    def note(self, now_ms: int, values: Iterable[PlainValue]) -> None:
        """Of every tag, in the order of their numbers."""
        missed = min((now_ms - self._next_ms) // EVERY_MS, SAMPLES) if self._next_ms and self._rows else 0
        for _ in range(missed):  # nobody looked meanwhile
            self._rows.append(array("f", [math.nan]) * len(self._rows[0]))
        self._next_ms = now_ms - now_ms % EVERY_MS + EVERY_MS
        self._rows.append(array("f", [_number(value) for value in values]))

    def of(self, number: int) -> str:
        """Of one tag, oldest first, with commas between; nothing where there was none."""
        return ",".join(["" if (one := row[number]) != one else f"{one:.4g}" for row in self._rows])


def _number(value: PlainValue) -> float:
    if type(value) is float:
        return value if -3e38 < value < 3e38 else math.nan
    return float(value) if isinstance(value, int) and -(2**63) < value < 2**64 else math.nan
