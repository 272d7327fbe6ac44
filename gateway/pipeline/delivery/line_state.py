"""How well a line carries what there is to send, without changing one's mind all the time."""

from __future__ import annotations

import enum
from typing import Final

from gateway.core.clock import NS_PER_S

WORSE_AFTER_NS: Final = 10 * NS_PER_S
BETTER_AFTER_NS: Final = 60 * NS_PER_S
TRY_AFTER_NS: Final = 300 * NS_PER_S  # a line that is spared shows no more what it can: it is tried again
TRY_AFTER_NS_MAX: Final = 3600 * NS_PER_S


class LineState(enum.Enum):
    """Of the way to one receiver."""

    GOOD = "good"  # it carries what there is, with room to spare
    LIMITED = "limited"  # just so
    BAD = "bad"  # less than there is: values wait
    OFFLINE = "offline"

    @property
    def is_slow(self) -> bool:
        """Whether rules do as `on_slow_line` says."""
        return self in {LineState.LIMITED, LineState.BAD}


_ORDER: Final = (LineState.GOOD, LineState.LIMITED, LineState.BAD)
_LIMITS: Final = {  # shares of the line in use from which on it is limited, and bad
    LineState.GOOD: (0.8, 1.1),
    LineState.LIMITED: (0.5, 1.1),
    LineState.BAD: (0.5, 0.8),
}


class LineJudge:
    """Of one uplink."""

    def __init__(self) -> None:
        self._state = LineState.GOOD  # while it is up
        self._need = 0.0  # bytes a second, before anything was spared
        self._worse = False  # which way it would change
        self._since_ns: int | None = None
        self._try_ns = 0
        self._try_after_ns = TRY_AFTER_NS
        self._good_ns = 0  # since when

    def look(
        self, *, is_up: bool, carries: float, is_exact: bool, is_full: bool, need: float, now_ns: int
    ) -> LineState:
        """Each second. `carries`, `need`: bytes a second that the line takes, and that new values are.

        `is_exact`: it was full at some time, so that no more fits. `is_full`: it is so now.
        """
        if not is_up:
            self._since_ns = None
            return LineState.OFFLINE
        is_good = self._state is LineState.GOOD
        wanted = self._wanted(carries, need, now_ns, is_sure=is_exact if is_good else is_full)
        if wanted is self._state:
            self._since_ns = None
            return self._state
        is_worse = _ORDER.index(wanted) > _ORDER.index(self._state)
        if self._since_ns is None or is_worse is not self._worse:
            self._since_ns, self._worse = now_ns, is_worse
        if now_ns - self._since_ns >= (WORSE_AFTER_NS if is_worse else BETTER_AFTER_NS):
            self._change(wanted, now_ns)
        return self._state

    def _wanted(self, carries: float, need: float, now_ns: int, *, is_sure: bool) -> LineState:
        is_good = self._state is LineState.GOOD
        self._need = need if is_good else max(self._need, need)
        if not carries:
            return self._state
        share = self._need / carries
        limited, bad = _LIMITS[self._state]
        if is_sure:
            return LineState.BAD if share > bad else LineState.LIMITED if share > limited else LineState.GOOD
        if is_good or share < limited or now_ns >= self._try_ns:  # it runs empty: nothing waits for it
            return LineState.GOOD
        return self._state

    def _change(self, state: LineState, now_ns: int) -> None:
        if self._state is LineState.GOOD:
            was_tried = now_ns - self._good_ns < self._try_after_ns and self._good_ns > 0
            self._try_after_ns = min(TRY_AFTER_NS_MAX, 2 * self._try_after_ns) if was_tried else TRY_AFTER_NS
            self._try_ns = now_ns + self._try_after_ns
        elif state is LineState.GOOD:
            self._good_ns = now_ns
        self._state, self._since_ns = state, None
