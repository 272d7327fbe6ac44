"""What is fetched ahead: what a site probably reads in its next shift.

Exponential smoothing by weekday and shift; where another method foresaw a key better, that one.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.replication.rivals import POLICY, Costs, Rivals

SHIFTS: Final = 21  # of a week
NEWEST: Final = 0.5  # weight of the last week
SURE: Final = 0.6  # less probable ones are not fetched
SHIFTS_MIN: Final = 24  # that the other method needs
SHIFTS_MAX: Final = 126
WAITS: Final = 1.0  # what a first read that waits costs, in sizes of what it waits for
HITS: Final = 0.8  # share of what is fetched ahead that has to be of use
ON_DEMAND: Final = "on demand"
WRONG: Final = 0.05  # mean square error from which on the other method is asked too

Method: TypeAlias = Callable[[Sequence[float], int], float | None]
"""(values, steps ahead) → value, as `gateway.features.forecasts.forecast` has them."""


class Habit(msgspec.Struct):
    """How often something was read. It is kept."""

    shifts: dict[int, float] = {}  # by shift of the week: the smoothed share of weeks in which it was
    past: list[float] = []  # 1 for each shift in which it was, 0 for others; the newest last
    smoothing_error: float = 0.0  # mean square, newer ones count more
    other_error: float = 0.25


class Reads:
    """Of one site: `end_shift` tells what it read, `expect` what it will."""

    def __init__(self, habits: dict[str, Habit] | None = None, *, other: Method | None = None) -> None:
        """`other`: the method that is tried beside smoothing, such as a small ARIMA."""
        self.habits: Final = {} if habits is None else habits
        self._other: Final = other
        self._foreseen: dict[str, tuple[float, float | None]] = {}

    def expect(self, shift: int) -> dict[str, float]:
        """How probable it is that each is read in the coming shift, which is that of the week."""
        found: dict[str, float] = {}
        self._foreseen.clear()
        for name, habit in self.habits.items():
            smoothed, other = habit.shifts.get(shift, 0.0), None
            if self._other and habit.smoothing_error > WRONG and len(habit.past) >= SHIFTS_MIN:
                other = self._other(habit.past, 1)
                other = None if other is None or not math.isfinite(other) else min(max(other, 0.0), 1.0)
            self._foreseen[name] = smoothed, other
            is_better = other is not None and habit.other_error < habit.smoothing_error
            found[name] = other if is_better and other is not None else smoothed
        return found

    def end_shift(self, shift: int, read: Collection[str]) -> None:
        """What was read in it."""
        for name in read:
            if name not in self.habits:
                self.habits[name] = Habit()
        for name, habit in list(self.habits.items()):
            was = float(name in read)
            smoothed, other = self._foreseen.get(name, (habit.shifts.get(shift, 0.0), None))
            habit.smoothing_error += 0.1 * ((was - smoothed) ** 2 - habit.smoothing_error)
            if other is not None:
                habit.other_error += 0.1 * ((was - other) ** 2 - habit.other_error)
            before = habit.shifts.get(shift)
            habit.shifts[shift] = was if before is None else before + NEWEST * (was - before)
            habit.past.append(was)
            del habit.past[:-SHIFTS_MAX]
            if not any(habit.past):
                del self.habits[name]


class Cache:
    """What a site has of other sites' data, within a size: the one that was read longest ago goes first."""

    def __init__(self, room: float) -> None:
        self.room: Final = room
        self.sizes: Final[dict[str, float]] = {}  # the one read last is last
        self.waits = 0
        self.fetched = 0.0
        self.hits = 1.0  # the share of what was fetched ahead that was read, newer ones count more
        self._ahead: set[str] = set()  # fetched, and not read since

    def read(self, name: str, size: float) -> bool:
        """Whether it was there."""
        is_there = self.sizes.pop(name, None) is not None
        self._judge(name, 1.0)
        if not is_there:
            self.waits += 1
            self.fetched += size
        self._put(name, size)
        return is_there

    def fetch(self, name: str, size: float) -> None:
        """Before somebody reads it."""
        if self.sizes.pop(name, None) is None:
            self.fetched += size
            self._ahead.add(name)
        self._put(name, size)

    def forget(self, name: str) -> None:
        """It has changed."""
        self.sizes.pop(name, None)
        self._judge(name, 0.0)

    def _judge(self, name: str, use: float) -> None:
        if name in self._ahead:
            self._ahead.remove(name)
            self.hits += 0.02 * (use - self.hits)

    def _put(self, name: str, size: float) -> None:
        self.sizes[name] = size
        while len(self.sizes) > 1 and sum(self.sizes.values()) > self.room:
            oldest = next(iter(self.sizes))
            del self.sizes[oldest]
            self._judge(oldest, 0.0)


class Prefetch:
    """What one site fetches ahead. A plain cache is reckoned beside it, and followed if cheaper."""

    def __init__(self, room: float, reads: Reads, costs: Costs | None = None) -> None:
        """`room`: bytes that it may keep."""
        self._reads: Final = reads
        self._room: Final = room
        self._with: Final = Cache(room)
        self._without: Final = Cache(room)
        self._read: dict[str, float] = {}
        self.chances: Mapping[str, float] = {}  # of each to be read in this shift
        self.rivals: Final = Rivals((ON_DEMAND,), costs)

    def begin_shift(self, shift: int, sizes: Mapping[str, float]) -> list[str]:
        """What to fetch now, the most probable first. `sizes`: of all that there is."""
        expected = self.chances = self._reads.expect(shift)
        likely = sorted(
            (name for name, chance in expected.items() if chance >= SURE and name in sizes),
            key=lambda name: (-expected[name], name),
        )
        chosen, left = [], self._room
        for name in likely:
            left -= sizes[name]
            if left < 0:
                break
            chosen.append(name)
        for name in reversed(chosen):  # the most probable goes last
            self._with.fetch(name, sizes[name])
        return chosen if self.rivals.followed == POLICY and self._with.hits >= HITS else []

    def read(self, name: str, size: float) -> None:
        """Somebody reads it."""
        self._read[name] = size
        self._with.read(name, size)
        self._without.read(name, size)

    def changed(self, name: str) -> None:
        """Another site wrote it."""
        self._with.forget(name)
        self._without.forget(name)

    def end_shift(self, shift: int) -> None:
        """Learn from it."""
        self._reads.end_shift(shift, self._read)
        mean = sum(self._read.values()) / max(1, len(self._read))
        self.rivals.add(
            {
                POLICY: self._with.fetched + WAITS * mean * self._with.waits,
                ON_DEMAND: self._without.fetched + WAITS * mean * self._without.waits,
            }
        )
        self._read = {}
        for cache in (self._with, self._without):
            cache.waits, cache.fetched = 0, 0.0
