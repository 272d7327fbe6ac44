"""How much an application uses, and how fast."""

from __future__ import annotations

from typing import Final

from gateway.cluster.storage.applications.records import Limits


class Rate:
    """So much a second, and the same at once after a pause. 0: as fast as it goes."""

    __slots__ = ("_left", "_per_s", "_since_ns")

    def __init__(self, per_s: int) -> None:
        self._per_s: Final = per_s
        self._left = float(per_s)
        self._since_ns = 0

    def wait_s(self, now_ns: int) -> float:
        """How long to wait; 0 where it may go on. `now_ns`: running time."""
        if not self._per_s:
            return 0.0
        passed_s = (now_ns - self._since_ns) / 1e9
        self._left = min(float(self._per_s), self._left + passed_s * self._per_s)
        self._since_ns = now_ns
        return 0.0 if self._left > 0 else (1 - self._left) / self._per_s

    def spend(self, amount: int) -> None:
        """Also more than there is: then the next one waits the longer."""
        self._left -= amount


class UseRate:
    """Of one application at this gateway."""

    __slots__ = ("bytes", "calls", "is_limited")

    def __init__(self, limits: Limits) -> None:
        self.calls: Final = Rate(limits.calls_per_s)
        self.bytes: Final = Rate(limits.bytes_per_s)
        self.is_limited: Final = bool(limits.calls_per_s or limits.bytes_per_s)


class Usage:
    """What it keeps in the store."""

    __slots__ = ("content_bytes", "keys", "stored_bytes")

    def __init__(self) -> None:
        self.keys = 0
        self.stored_bytes = 0  # what counts against its quota
        self.content_bytes = 0  # of values and objects alone, at the last count
