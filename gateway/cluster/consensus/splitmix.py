"""A seeded pseudo-random number generator (SplitMix64) for randomised timeouts."""

from __future__ import annotations

from typing import Final

_MASK: Final = (1 << 64) - 1


class SplitMix64:
    """A deterministic generator: the same seed gives the same numbers."""

    def __init__(self, seed: int) -> None:
        self._state = seed & _MASK

    def below(self, limit: int) -> int:
        """Return a number from 0 to `limit` - 1. It is suitable for timeouts, not for secrets."""
        self._state = (self._state + 0x9E3779B97F4A7C15) & _MASK
        mixed = self._state
        mixed = ((mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
        mixed = ((mixed ^ (mixed >> 27)) * 0x94D049BB133111EB) & _MASK
        return (mixed ^ (mixed >> 31)) % limit
