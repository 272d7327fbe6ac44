"""Wall clock and monotonic clock."""

from __future__ import annotations

from typing import Final, Protocol

UNSYNCHRONISED: Final = (
    "the gateway's clock is not synchronised (without a time server, set `journal: {unsynchronised: trust}`)"
)
"""Rejection reason for operations that need a synchronised clock. It names the setting that overrides this.
"""

NS_PER_S: Final = 1_000_000_000
NS_PER_MS: Final = 1_000_000


class Clock(Protocol):
    """A time source. Timers use `monotonic_ns`, so that wall clock changes do not affect them."""

    def wall_ns(self) -> int:
        """Return nanoseconds since 1970-01-01 UTC. The value can jump forwards and backwards."""
        ...

    def monotonic_ns(self) -> int:
        """Return monotonic time in nanoseconds, counted while the machine runs."""
        ...

    def is_synchronised(self) -> bool:
        """Return whether the operating system reports the wall clock as synchronised."""
        ...


class TrustedClock:
    """A clock that always counts as synchronised, for sites without a time server."""

    def __init__(self, clock: Clock) -> None:
        self.wall_ns = clock.wall_ns
        self.monotonic_ns = clock.monotonic_ns

    def is_synchronised(self) -> bool:
        """Return True: this clock is always trusted."""
        return True
