"""Where copies lie: at sites that read a prefix more than others write it.

A copy costs every change, none costs every read. Two thresholds decide by the heat of the last hours, so a
short burst moves nothing, and neither does a site that reads about as much as others write.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.replication.rivals import POLICY, Costs, Rivals

HOT: Final = 2.0  # bytes read for each one written from which on a site gets a copy …
COLD: Final = 0.5  # … and below which it loses it
NEWEST: Final = 0.2  # weight of the last hour
SIZES: Final = 0.5  # times the size of all keys: what a copy would have saved until it is made, or dropped
ALWAYS: Final = "a copy always"
NEVER: Final = "no copy"
UNUSED_HOURS: Final = 8 * 24  # until a copy is given up: what is used once a week stays
AGAIN_HOURS: Final = 24  # until that is tried again


def count_unused(hours: int, *, is_used: bool) -> tuple[int, bool]:
    """Each hour: for how many a copy was not used, and whether to give it up now."""
    hours = 0 if is_used else hours + 1
    return hours, hours >= UNUSED_HOURS and (hours - UNUSED_HOURS) % AGAIN_HOURS == 0


class CopyChoice:
    """Whether a site has a copy of a prefix. `measure` it each hour, and `end_day` each day."""

    def __init__(self, costs: Costs | None = None, *, has_copy: bool = False) -> None:
        self._wants = has_copy  # what the policy would do
        self._saved = 0.0  # what the other choice would have
        self._read = self._written = 0.0
        self._size = 0.0
        self.rivals: Final = Rivals((ALWAYS, NEVER), costs)

    @property
    def has_copy(self) -> bool:
        """Whether it should have one."""
        return self._wants if self.rivals.followed == POLICY else self.rivals.followed == ALWAYS

    def measure(self, *, read: float, written: float, size: float) -> bool:
        """Bytes that this site read and others wrote in the last hour, and the size of all its keys.

        Returns whether it should have a copy.
        """
        cost = written if self._wants else read
        self._read += NEWEST * (read - self._read)
        self._written += NEWEST * (written - self._written)
        saved = written - read if self._wants else read - written
        self._saved = max(0.0, self._saved + saved)
        is_time = self._read < COLD * self._written if self._wants else self._read > HOT * self._written
        if is_time and self._saved > SIZES * size:
            self._wants, self._saved = not self._wants, 0.0
            cost += size if self._wants else 0
        self._size = size
        self.rivals.add({POLICY: cost, ALWAYS: written, NEVER: read})
        return self.has_copy

    def end_day(self) -> None:
        """Follow the policy or a fixed choice: one that moves the copy has to save more than that costs."""
        has_copy = self.has_copy
        choices = {POLICY: self._wants, ALWAYS: True, NEVER: False}
        self.rivals.end_day(
            {name: self._size if wants != has_copy else 0.0 for name, wants in choices.items()}
        )
