"""Exponential backoff: delays that double after each failure, up to a limit."""

from __future__ import annotations

import random
from typing import Final, TypeVar

_DOUBLINGS_MAX: Final = 64  # beyond every limit, and far from a float's overflow

Delay = TypeVar("Delay", int, float)


class Backoff:
    """The delays of one retry loop, in seconds.

    With jitter, each delay is drawn from the upper half of its nominal value, so that clients which failed
    together do not retry together. `next_s` is the next nominal value.
    """

    __slots__ = ("_first_s", "_limit_s", "_rng", "next_s")

    def __init__(
        self, *, first_s: float, limit_s: float, has_jitter: bool = True, rng: random.Random | None = None
    ) -> None:
        self._first_s: Final = first_s
        self._limit_s: Final = limit_s
        self._rng: Final = (rng or random.Random()) if has_jitter else None  # noqa: S311 - guards nothing
        self.next_s = first_s

    def reset(self) -> None:
        """Start again with the first delay, after a success."""
        self.next_s = self._first_s

    def wait_s(self) -> float:
        """Return the delay before the next attempt, and double the one after it."""
        delay_s = self.next_s
        self.next_s = min(self._limit_s, delay_s * 2)
        return delay_s if self._rng is None else delay_s * self._rng.uniform(0.5, 1.0)


def backoff_delay(first: Delay, doublings: int, *, limit: Delay) -> Delay:
    """Return a delay without jitter, in the unit of `first`, for a caller that counts its failures itself."""
    return min(first * (1 << min(doublings, _DOUBLINGS_MAX)), limit)
