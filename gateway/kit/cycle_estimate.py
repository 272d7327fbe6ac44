"""Estimates a message's cycle time from its traffic, if the configuration does not specify one.

A message that is sent only on change may pause indefinitely, so it must not be mistaken for a periodic one. A
periodic sender is recognised by unchanged data repeated at equal intervals. If its data changes in every
frame, as with a counter, a longer run of equal intervals is required.

Intervals are counted in the caller's ticks, so that a stall of the gateway does not look like a pause.
"""

from __future__ import annotations

from typing import Final

TICK_NS: Final = 250_000_000
REPEATS_MIN: Final = 3  # equal intervals that end in unchanged data
UNEVEN_REPEATS_MIN: Final = 8  # or this many uneven intervals, as from an adapter that delivers in bursts
UNEVEN_TICKS_MAX: Final = 20  # maximum length of each uneven interval
INTERVALS_MIN: Final = 6  # equal intervals required if the data changes
RUN_TICKS_MIN: Final = 20  # minimum total duration of those intervals
RESUMED_MIN: Final = 2  # intervals matching the former cycle that restore it after a pause
LATE_MIN: Final = 3  # consecutive late arrivals that indicate a slower cycle, even an uneven one
_JITTER_SHARE: Final = 10  # intervals count as equal within a tenth plus one tick


class _Run:
    """Consecutive intervals of about the same length, in ticks."""

    __slots__ = ("count", "longest", "shortest", "total")

    def __init__(self) -> None:
        self.count = self.total = self.shortest = self.longest = 0

    def fits(self, interval: int) -> bool:
        """Return whether an interval would continue the run."""
        shortest, longest = min(self.shortest, interval), max(self.longest, interval)
        return self.count > 0 and longest - shortest <= 1 + longest // _JITTER_SHARE

    def add(self, interval: int) -> None:
        """Continue the run, or start a new one."""
        if self.fits(interval):
            self.count, self.total = self.count + 1, self.total + interval
            self.shortest, self.longest = min(self.shortest, interval), max(self.longest, interval)
        else:
            self.count = 1
            self.total = self.shortest = self.longest = interval


class CycleEstimate:
    """The cycle of one message. `cycle_ns` is 0 while the message is not known to be periodic."""

    __slots__ = (
        "_any",
        "_data",
        "_former_ns",
        "_is_certain",
        "_late",
        "_late_longest",
        "_repeats",
        "_tick",
        "_uneven",
        "_uneven_longest",
        "cycle_ns",
    )

    def __init__(self, assumed_ns: int = 0) -> None:
        """`assumed_ns` is the initial cycle of a message known to be periodic, used until one is measured."""
        self.cycle_ns = assumed_ns
        self._is_certain = assumed_ns > 0
        self._data: object = None
        self._former_ns = 0  # an uncertain cycle from before the last pause
        self._tick = 0
        self._late = self._late_longest = 0
        self._uneven = self._uneven_longest = 0
        self._repeats: Final = _Run()
        self._any: Final = _Run()

    def observe(self, tick: int, data: object, *, is_late: bool = False) -> None:
        """Record the last data, not None, that arrived during a tick. Call it at most once for each.

        `is_late`: the message was overdue. The interval still counts, as the sender may have slowed down.
        """
        interval, previous = tick - self._tick, self._data
        self._tick, self._data = tick, data
        if is_late:
            self._drop_uncertain_cycle()
        if previous is None:
            return
        if is_late:
            self._late, self._late_longest = self._late + 1, max(self._late_longest, interval)
        elif self._late:
            self._late = self._late_longest = 0
        repeats, run = self._repeats, self._any
        run.add(interval)
        if data == previous:
            repeats.add(interval)
        elif interval > repeats.longest and not repeats.fits(interval):
            repeats.count = 0  # an event that is sent several times, then a pause
        if data == previous and interval <= UNEVEN_TICKS_MAX:
            self._uneven, self._uneven_longest = self._uneven + 1, max(self._uneven_longest, interval)
        else:
            self._uneven = self._uneven_longest = 0
        if data == previous and repeats.count >= REPEATS_MIN:
            self.cycle_ns, self._is_certain = repeats.longest * TICK_NS, True
            self._uneven = self._uneven_longest = 0
        elif self._late >= LATE_MIN:
            self.cycle_ns = self._late_longest * TICK_NS
        elif self._uneven >= UNEVEN_REPEATS_MIN:
            self.cycle_ns, self._is_certain = self._uneven_longest * TICK_NS, True
        elif run.count >= INTERVALS_MIN and run.total >= RUN_TICKS_MIN:
            self.cycle_ns = max(self.cycle_ns, run.longest * TICK_NS)  # faster frames may be events
        elif not self.cycle_ns and run.count >= RESUMED_MIN and run.fits(self._former_ns // TICK_NS):
            self.cycle_ns = self._former_ns

    def interrupt(self) -> None:
        """Restart the measurement after a pause that is unrelated to the sender's cycle."""
        self._data = None
        self._repeats.count = self._any.count = self._uneven = self._uneven_longest = 0
        self._late = self._late_longest = 0
        self._drop_uncertain_cycle()

    def _drop_uncertain_cycle(self) -> None:
        """Drop the cycle after a pause, unless unchanged data has confirmed it."""
        if not self._is_certain:
            self._former_ns, self.cycle_ns = self.cycle_ns or self._former_ns, 0
