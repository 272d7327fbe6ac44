"""Says the same thing in the log at most once a minute, and then how often it happened."""

from __future__ import annotations

import logging
from collections.abc import Hashable
from typing import Final

from gateway.core.clock import Clock

EVERY_NS: Final = 60_000_000_000
_REASONS_MAX: Final = 100


class OnceAMinute:
    """Which kinds of things were told of lately. Of too many kinds, the one that came first is forgotten."""

    def __init__(self, clock: Clock, *, kinds_max: int) -> None:
        self._clock: Final = clock
        self._kinds_max: Final = kinds_max
        self._told: Final[dict[Hashable, tuple[int, int]]] = {}  # by kind: when, and how often since

    def admit(self, kind: Hashable) -> int | None:
        """None where this one is only counted. Else how many of its kind were only counted before it."""
        now_ns = self._clock.monotonic_ns()
        told_ns, skipped = self._told.get(kind, (None, 0))
        if told_ns is not None and now_ns - told_ns < EVERY_NS:
            self._told[kind] = told_ns, skipped + 1
            return None
        if len(self._told) >= self._kinds_max:
            del self._told[next(iter(self._told))]
        self._told[kind] = now_ns, 0
        return skipped


class RareLog:
    """Attempts of strangers fill no disk."""

    def __init__(
        self, log: logging.Logger, message: str, clock: Clock, *, level: int = logging.WARNING
    ) -> None:
        self._log: Final = log
        self._level: Final = level
        self._message: Final = message
        self._lately: Final = OnceAMinute(clock, kinds_max=_REASONS_MAX)

    def tell(self, reason: str, **more: str) -> None:
        """`more`: of the one that is told."""
        skipped = self._lately.admit(reason)
        if skipped is None:
            return
        also = {"skipped": skipped} if skipped else {}
        self._log.log(self._level, self._message, extra={"reason": reason, **more, **also})
