"""Exponential backoff: delays that double after each failure, up to a limit."""

from __future__ import annotations

from typing import Final, TypeVar

_DOUBLINGS_MAX: Final = 64  # enough to exceed any limit without overflowing a float

Delay = TypeVar("Delay", int, float)


class BasicBackoff:
    """The delays of one retry loop, in seconds. `gateway.aio.tasks.backoff.Backoff` adds jitter."""

    __slots__ = ("_first_s", "_limit_s", "next_s")

    def __init__(self, *, first_s: float, limit_s: float) -> None:
        self._first_s: Final = first_s
        self._limit_s: Final = limit_s
        self.next_s = first_s

    def reset(self) -> None:
        """Start again with the first delay, after a success."""
        self.next_s = self._first_s

    def wait_s(self) -> float:
        """Return the delay before the next attempt, and double the one after it."""
        delay_s = self.next_s
        self.next_s = min(self._limit_s, delay_s * 2)
        return delay_s


def backoff_delay(first: Delay, doublings: int, *, limit: Delay) -> Delay:
    """Return a delay without jitter, in the unit of `first`, for a caller that counts its failures itself."""
    return min(first * (1 << min(doublings, _DOUBLINGS_MAX)), limit)
