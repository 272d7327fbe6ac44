"""The token bucket behind every limit on requests or bytes per second."""

from __future__ import annotations

from gateway.core.clock import NS_PER_S


class TokenBucket:
    """Gains `per_s` tokens a second, up to `capacity`, and starts full.

    It may be overdrawn: a large message passes at once, and what follows waits longer.
    """

    __slots__ = ("_refilled_ns", "capacity", "level", "per_s")

    def __init__(self, *, per_s: float, capacity: float) -> None:
        self.per_s = per_s
        self.capacity = capacity
        self.level = capacity
        self._refilled_ns = 0

    def refill(self, now_ns: int) -> float:
        """Add the tokens gained since the last call, and return the level. `now_ns` is monotonic."""
        self.level = min(self.capacity, self.level + (now_ns - self._refilled_ns) / NS_PER_S * self.per_s)
        self._refilled_ns = now_ns
        return self.level

    def spend(self, tokens: float) -> None:
        """Remove tokens. The level may become negative."""
        self.level -= tokens

    def seconds_until(self, level: float) -> float:
        """Return how long after the last `refill` the bucket reaches `level`. `per_s` must not be 0."""
        return max(0.0, level - self.level) / self.per_s
