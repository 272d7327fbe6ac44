"""Learns how often one page of a multiplexed message is sent.

A database specifies the cycle of the message, but not the order of its pages. It may list only some of them,
and a sender may repeat one page more often than another. So the interval is the page's longest recent gap.
"""

from __future__ import annotations

from typing import Final

from gateway.kit.cycle_estimate import TICK_NS

ASSUMED_PAGES: Final = 32  # until the first gaps are measured
_GAPS_MIN: Final = 2
_MEMORY: Final = 4  # a gap is discarded if it does not recur within this multiple of its length


class PageInterval:
    """The interval of one page, with the interface of `CycleEstimate`. Gaps are counted in ticks."""

    __slots__ = ("_gaps", "_longest", "_outage", "_outage_tick", "_recent", "_since", "_tick", "cycle_ns")

    def __init__(self, assumed_ns: int) -> None:
        self.cycle_ns = assumed_ns
        self._tick: int | None = None  # tick of the last arrival
        self._gaps = 0
        self._longest = 0
        self._recent = self._since = 0  # longest gap since tick `_since`; replaces `_longest` later
        self._outage = self._outage_tick = 0  # last gap in which the page went stale, and its end

    def observe(self, tick: int, _data: object, *, is_late: bool = False) -> None:
        """Record an arrival. A late one raises the interval only if such gaps recur."""
        previous, self._tick = self._tick, tick
        if previous is None:
            return
        gap = tick - previous
        if is_late:
            outage, outage_tick = self._outage, self._outage_tick
            self._outage, self._outage_tick = gap, tick
            if not outage or previous - outage_tick > _MEMORY * outage:
                return
            gap = min(gap, outage)
        self._gaps += 1
        if gap >= self._longest:
            self._longest, self._recent, self._since = gap, 0, tick
        else:
            self._recent = max(self._recent, gap)
            if tick - self._since > _MEMORY * self._longest:
                self._longest, self._recent, self._since = self._recent, 0, tick
        if self._gaps >= _GAPS_MIN or is_late:
            self.cycle_ns = self._longest * TICK_NS

    def interrupt(self) -> None:
        """Do not measure the current gap."""
        self._tick = None
