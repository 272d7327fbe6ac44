"""Exponential backoff with jitter, for reconnects and other retries that many clients make at once."""

from __future__ import annotations

import random
from typing import Final

from gateway.aio.environment import current_environment
from gateway.core.timing.backoff import BasicBackoff

DEVICE_LIMIT_S: Final = 5.0  # between attempts to connect to a device
REJECTED_LIMIT_S: Final = 60.0  # between rejected logins


class Backoff(BasicBackoff):
    """Draws each delay from the upper half of its nominal value, so that clients do not retry together."""

    __slots__ = ("_is_rejected", "_rejected", "_rng")

    def __init__(
        self, *, first_s: float, limit_s: float, rejected_limit_s: float = 0, rng: random.Random | None = None
    ) -> None:
        """`rejected_limit_s` replaces a lower `limit_s` after `record_rejection`."""
        super().__init__(first_s=first_s, limit_s=limit_s)
        self._rng: Final = rng or current_environment().random()
        self._rejected: Final = BasicBackoff(first_s=first_s, limit_s=max(limit_s, rejected_limit_s))
        self._is_rejected = False

    def reset(self) -> None:
        """Start again with the first delay, after a success."""
        super().reset()
        self._rejected.reset()

    def record_rejection(self) -> None:
        """Record that the peer has rejected the login of this attempt."""
        self._is_rejected = True

    def wait_s(self) -> float:
        """Return the delay before the next attempt."""
        delay_s = super().wait_s()
        if self._is_rejected:
            delay_s, self._is_rejected = max(delay_s, self._rejected.wait_s()), False
        return delay_s * self._rng.uniform(0.5, 1.0)
