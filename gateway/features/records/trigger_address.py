"""Notices that a driver has found a trigger at another address. No I/O.

After a program download, a trigger can show another variable until its driver checks the address. The changes
of that variable are not cycles, so they need no record and are not missed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from gateway.core.clock import NS_PER_S, Clock

_CHECKED_AFTER_NS: Final = 2 * NS_PER_S  # a trigger starts a read, which first checks the addresses


class TriggerAddress:
    """Follows the address of one trigger, and holds back its misses until that address was checked."""

    def __init__(self, address: Callable[[], object], clock: Clock) -> None:
        """`address` returns None if the address is unknown or cannot change."""
        self._address: Final = address
        self._clock: Final = clock
        self._last: object = None
        self._misses: Final[deque[tuple[int, str]]] = deque()  # with their monotonic times

    def has_moved(self) -> bool:
        """Return whether the trigger's new value is from another address than its last one."""
        if (address := self._address()) is None:
            return False
        last, self._last = self._last, address
        if last is None or last == address:
            return False
        self._misses.clear()
        return True

    def hold_miss(self, reason: str) -> bool:
        """Hold back a missed trigger. Return False instead if its address is certain."""
        if self._last is not None:
            self._misses.append((self._clock.monotonic_ns(), reason))
        return self._last is not None

    def take_misses(self, *, is_final: bool = False) -> Iterator[str]:
        """Yield the reasons of the misses that are certain by now, or of all if `is_final`."""
        before_ns = self._clock.monotonic_ns() - _CHECKED_AFTER_NS
        while self._misses and (is_final or self._misses[0][0] <= before_ns):
            yield self._misses.popleft()[1]
