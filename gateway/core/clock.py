"""Wall clock and monotonic clock."""

from __future__ import annotations

from typing import Final, Protocol, runtime_checkable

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
        """Return whether the operating system reports the wall clock as synchronised.

        False if that cannot be determined.
        """
        ...


@runtime_checkable
class QueriedClock(Protocol):
    """A clock whose query for the synchronisation state can fail."""

    def query_error(self) -> str:
        """Return why the state cannot be determined and how to fix that, or "" if it is known."""
        ...


def undetermined_reason(clock: Clock) -> str:
    """Return why it is unknown whether a clock is synchronised, or "" if it is known."""
    return clock.query_error() if isinstance(clock, QueriedClock) else ""


def unsynchronised_reason(clock: Clock) -> str:
    """Return the cause and the fix for a clock whose `is_synchronised` is false."""
    return undetermined_reason(clock) or UNSYNCHRONISED


class TrustedClock:
    """A clock that always counts as synchronised, for sites without a time server."""

    def __init__(self, clock: Clock) -> None:
        self.wall_ns = clock.wall_ns
        self.monotonic_ns = clock.monotonic_ns

    def is_synchronised(self) -> bool:
        """Return True: this clock is always trusted."""
        return True


def wall_ns_at(clock: Clock, monotonic_ns: int) -> int:
    """Return the wall time of a recent monotonic time.

    The process can be held up between two readings, so the clocks' difference is the median of three.
    """
    return monotonic_ns + sorted([clock.wall_ns() - clock.monotonic_ns() for _ in range(3)])[1]
