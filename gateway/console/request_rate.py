"""Limits the request rate per client address, so that a looping script does not slow down other users."""

from __future__ import annotations

from typing import Final

from gateway.api.management.auth.attempts import rate_limit_key
from gateway.core.clock import NS_PER_S
from gateway.core.timing.token_bucket import TokenBucket

PER_S: Final = 200.0
BURST: Final = 2000.0  # burst size after an idle period
ADDRESSES_MAX: Final = 1000  # beyond this, the least recently used address is evicted


class RequestRate:
    """A token bucket for each client address. The caller passes the monotonic time in seconds."""

    def __init__(self) -> None:
        self._buckets: Final[dict[str, TokenBucket]] = {}  # least recently used first

    def allow(self, peer: str, now_s: float) -> bool:
        """Count a request from `peer` and return whether it is within the limit."""
        address = rate_limit_key(peer)
        bucket = self._buckets.pop(address, None) or TokenBucket(per_s=PER_S, capacity=BURST)
        if len(self._buckets) >= ADDRESSES_MAX:
            del self._buckets[next(iter(self._buckets))]
        self._buckets[address] = bucket
        if bucket.refill(round(now_s * NS_PER_S)) < 1:
            return False
        bucket.spend(1)
        return True
