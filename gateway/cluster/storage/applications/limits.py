"""Rate limits and storage usage of an application."""

from __future__ import annotations

from typing import Final

from gateway.cluster.storage.applications.records import Limits
from gateway.core.timing.token_bucket import TokenBucket


class Rate(TokenBucket):
    """A limit per second, which is also the largest burst. 0 means no limit."""

    __slots__ = ()

    def __init__(self, per_s: int) -> None:
        super().__init__(per_s=per_s, capacity=per_s)

    def wait_s(self, now_ns: int) -> float:
        """Return how long the caller must wait, or 0 if it may proceed. `now_ns` is monotonic."""
        return 0.0 if not self.per_s or self.refill(now_ns) > 0 else self.seconds_until(1)


class RateLimits:
    """The call and byte rate limits of one application at this gateway."""

    __slots__ = ("bytes", "calls", "is_limited")

    def __init__(self, limits: Limits) -> None:
        self.calls: Final = Rate(limits.calls_per_s)
        self.bytes: Final = Rate(limits.bytes_per_s)
        self.is_limited: Final = bool(limits.calls_per_s or limits.bytes_per_s)


class Usage:
    """The storage that one application uses."""

    __slots__ = ("content_bytes", "keys", "stored_bytes")

    def __init__(self) -> None:
        self.keys = 0
        self.stored_bytes = 0  # bytes counted against its quota
        self.content_bytes = 0  # values and objects only, as of the last count
