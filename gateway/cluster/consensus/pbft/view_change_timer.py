"""How long a primary may let a member wait: twice as long with each view that fails (section 4.5.2)."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

DOUBLED_MAX: Final = 6  # times


class Since:
    """How long something has been as it is."""

    def __init__(self, now_ns: int) -> None:
        self._what: Hashable = None
        self._since_ns = now_ns

    def note(self, what: Hashable, now_ns: int) -> None:
        """As it is now; None for nothing."""
        if what != self._what:
            self._what, self._since_ns = what, now_ns

    def has_lasted(self, for_ns: int, now_ns: int) -> bool:
        """Nothing never does."""
        return self._what is not None and now_ns >= self._since_ns + for_ns


class ViewChangeTimer:
    """One timer, for what has waited longest."""

    def __init__(self, usual_ns: int) -> None:
        self.due_ns: int | None = None
        self._usual_ns: Final = usual_ns
        self._doubled = 0
        self._watched: Hashable = None

    def watch(self, waits: Hashable, now_ns: int) -> None:
        """`waits`: what should happen next; None for nothing. With something else the time begins anew."""
        if waits == self._watched:
            return
        if self._watched is not None and self._doubled:
            self._doubled -= 1  # it came: half the patience will do
        self._watched = waits
        self.due_ns = None if waits is None else now_ns + (self._usual_ns << self._doubled)

    def begin(self) -> None:
        """Another view: whatever waits has its time again."""
        self._watched = self.due_ns = None

    def fail(self) -> None:
        """It was too short, or the primary was bad: nobody can tell."""
        self._doubled = min(self._doubled + 1, DOUBLED_MAX)
        self.begin()
