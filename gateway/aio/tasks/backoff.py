"""Exponential backoff with jitter, for reconnects and other retries that many clients make at once."""

from __future__ import annotations

import random
from typing import Final

from gateway.aio.environment import current_environment
from gateway.core.timing.backoff import BasicBackoff


class Backoff(BasicBackoff):
    """Draws each delay from the upper half of its nominal value, so that clients do not retry together."""

    __slots__ = ("_rng",)

    def __init__(self, *, first_s: float, limit_s: float, rng: random.Random | None = None) -> None:
        super().__init__(first_s=first_s, limit_s=limit_s)
        self._rng: Final = rng or current_environment().random()

    def wait_s(self) -> float:
        """Return the delay before the next attempt."""
        return super().wait_s() * self._rng.uniform(0.5, 1.0)
