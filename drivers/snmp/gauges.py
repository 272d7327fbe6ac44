"""Detects that a tag with `rate` reads a gauge, whose rate is meaningless."""

from __future__ import annotations

from collections import deque
from typing import Final

from drivers.snmp.wire.syntax import COUNTER32, COUNTER64

# Some agents send real counters as Gauge32 or INTEGER. Those fall only when they wrap or are reset.
_FALLS: Final = 3
_WITHIN_S: Final = 3600
_WITHIN_SCANS: Final = 60  # applies instead if the scan is slow


class GaugeCheck:
    """Watches the object of one tag."""

    def __init__(self, period_s: float) -> None:
        self._within_s: Final = max(_WITHIN_S, _WITHIN_SCANS * period_s)
        self._falls_s: Final[deque[float]] = deque(maxlen=_FALLS)
        self._last = 0

    def add(self, count: int, *, syntax: int, modulus: int, now_s: float) -> None:
        """Take a reading. A fall by more than a quarter of `modulus` may be a wrap, also of an INTEGER."""
        if 0 < self._last - count < modulus // 4 and syntax not in {COUNTER32, COUNTER64}:
            self._falls_s.append(now_s)
        self._last = count

    def is_gauge(self, now_s: float) -> bool:
        """Return whether the object has recently fallen too often for a counter."""
        return len(self._falls_s) == _FALLS and now_s - self._falls_s[0] < self._within_s
