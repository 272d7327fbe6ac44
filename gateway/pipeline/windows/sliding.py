"""The time just past: the last so many steps together."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.time_functions import Function, State, joined


class Sliding:
    """However many steps there are, each new one costs two joins on average."""

    def __init__(self, function: Function, count: int) -> None:
        self._function: Final = function
        self._count: Final = count
        self._older: list[State] = []  # each joined with all behind it, the oldest last
        self._newer: list[State] = []
        self._newest: State = None  # all of `_newer` together
        self._has_gone = False  # whether the first one has

    def add(self, state: State) -> None:
        """The next one; the oldest goes once there are enough."""
        if len(self._older) + len(self._newer) >= self._count:
            if not self._older:
                self._turn()
            self._older.pop()
            self._has_gone = True
        self._newer.append(state)
        self._newest = joined(self._function, self._newest, state)

    def put_before(self, states: Sequence[State], head: State) -> None:
        """What was before the first one, the oldest first, and at its beginning; while none has gone."""
        if self._has_gone or not self._newer:
            return
        first = joined(self._function, head, self._newer[0])
        steps = [*states, first, *self._newer[1:]][-self._count :]
        self._newer, self._newest = [], None
        for state in steps:
            self.add(state)

    @property
    def length(self) -> int:
        """How many there are."""
        return len(self._older) + len(self._newer)

    def all(self) -> State:
        """Of all that are there."""
        return joined(self._function, self._older[-1] if self._older else None, self._newest)

    def _turn(self) -> None:
        together: State = None
        for state in reversed(self._newer):
            together = joined(self._function, state, together)
            self._older.append(together)
        self._newer, self._newest = [], None
