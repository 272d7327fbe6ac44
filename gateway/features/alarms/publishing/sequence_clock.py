"""The source of alarm sequence numbers in a redundant pair."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import Clock


class SequenceClock:
    """A count of milliseconds that both gateways keep, so that a later change has a higher number on either.

    Each gateway advances its count to the partner's. The time of day only provides the first value.
    """

    def __init__(self, clock: Clock, first: int) -> None:
        self._clock: Final = clock
        self._offset = first - clock.monotonic_ns() // 1_000_000

    def now(self) -> int:
        """Return the lowest number for a change that happens now."""
        return self._offset + self._clock.monotonic_ns() // 1_000_000

    def advance_to(self, sequence: int) -> None:
        """Continue from `sequence` if that is higher."""
        self._offset += max(0, sequence - self.now())
