"""Wall clock and monotonic clock."""

from __future__ import annotations

from typing import Final, Protocol

UNSYNCHRONISED: Final = (
    "our clock is not synchronised (without a time server: `journal: {unsynchronised: trust}`)"
)
"""Rejection reason for operations that need a synchronised clock. It names the setting that overrides this.
"""

NS_PER_S: Final = 1_000_000_000


class Clock(Protocol):
    """A time source. Timers use `monotonic_ns`, so that wall clock changes do not affect them."""

    def wall_ns(self) -> int:
        """Nanoseconds since 1970-01-01 UTC. Can jump forwards and backwards."""
        ...

    def monotonic_ns(self) -> int:
        """Nanoseconds that never jump, counted while the machine runs."""
        ...

    def is_synchronised(self) -> bool:
        """Whether the wall clock follows a reference, according to the operating system."""
        ...


class TrustedClock:
    """A clock that always counts as synchronised, for sites without a time server."""

    def __init__(self, clock: Clock) -> None:
        self.wall_ns = clock.wall_ns
        self.monotonic_ns = clock.monotonic_ns

    def is_synchronised(self) -> bool:
        """Return True: this clock is always trusted."""
        return True
