"""The priority policy for a saturated line: urgent data first, but every class gets a share."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

SHARES: Final = (9, 2, 1)
"""Turns out of twelve for urgent, normal and bulk data when all have something to send.

An unused turn goes to the most urgent waiting class.
"""


class WeightedRoundRobin:
    """Smooth weighted round-robin scheduler. Turns are spread evenly, so that no class waits long."""

    def __init__(self, shares: Sequence[int] = SHARES) -> None:
        self._shares: Final = tuple(shares)
        self._total: Final = sum(shares)
        self._shares_due: Final = [0] * len(shares)

    def next(self, waiting: Sequence[object]) -> int | None:
        """Return the index of the class that sends next, or None if all are empty.

        `waiting` has a true value for each class that has data.
        """
        shares_due = self._shares_due
        for at, share in enumerate(self._shares):
            shares_due[at] += share
        selected = max(range(len(shares_due)), key=shares_due.__getitem__)
        shares_due[selected] -= self._total
        if waiting[selected]:
            return selected
        return next((at for at, has_data in enumerate(waiting) if has_data), None)
