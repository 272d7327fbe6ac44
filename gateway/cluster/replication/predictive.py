"""The predictive policy: prefetch the data that a site will probably read in its next shift.

It uses exponential smoothing by weekday and shift together with the habit of the last two days, or another
forecast method where that has predicted a key better.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.replication.rivals import POLICY, CostComparison, Costs

SHIFTS: Final = 21  # shifts per week
DAY: Final = 3  # shifts per day
SMOOTHING_WEIGHT: Final = 0.5  # smoothing weight of the latest week
MIN_PROBABILITY: Final = 0.6  # minimum read probability for prefetching
SHIFTS_MIN: Final = 24  # shifts of history that the alternative method needs
SHIFTS_MAX: Final = 126
MISS_COST: Final = 2.0  # cost of a read that waits for its update, as a multiple of that of a prefetch
HIT_WEIGHT: Final = 0.02  # smoothing weight of the latest prefetch
MIN_HIT_RATE: Final = 0.8  # minimum fraction of prefetched data that must be read
ON_DEMAND: Final = "on demand"
ERROR_THRESHOLD: Final = 0.05  # mean squared error above which the alternative method is also tried

Method: TypeAlias = Callable[[Sequence[float], int], float | None]
"""A forecast function, (values, steps ahead) → value, as in `gateway.features.forecasts.forecast`."""


class ReadHistory(msgspec.Struct):
    """The persisted read history of one item."""

    shifts: dict[int, float] = {}  # shift of the week → smoothed fraction of weeks with a read
    past: list[float] = []  # 1 for each shift with a read, otherwise 0; newest last
    smoothing_error: float = 0.0  # exponentially weighted mean squared error
    other_error: float = 0.25

    def probability(self, shift: int, steps: int) -> float:
        """Return the probability of a read in a `shift` of the week that is `steps` after the last recorded.

        A read at this time on both previous days predicts another, unless that was wrong a week ago, as on a
        Saturday.
        """

        def was_read(days_ago: int) -> bool:
            back = days_ago * DAY - steps + 1
            return back <= len(self.past) and bool(self.past[-back])

        is_daily = all(
            self.shifts.get((shift - days * DAY) % SHIFTS, 0.0) >= SMOOTHING_WEIGHT for days in (1, 2)
        )
        is_day_off = was_read(9) and was_read(8) and not was_read(7)
        return max(self.shifts.get(shift, 0.0), MIN_PROBABILITY if is_daily and not is_day_off else 0.0)


class ReadForecaster:
    """Read forecasts for one site.

    `end_shift` records what it read, and `expect` predicts what it will read.
    """

    def __init__(self, habits: dict[str, ReadHistory] | None = None, *, other: Method | None = None) -> None:
        """Initialise the forecasts.

        `other` is an alternative method tried alongside smoothing, such as a small ARIMA.
        """
        self.habits: Final = {} if habits is None else habits
        self._other: Final = other
        self._predictions: dict[str, tuple[float, float | None]] = {}

    def expect(self, shift: int, steps: int = 1) -> dict[str, float]:
        """Return the probability that each item is read in a `shift` of the week.

        `steps` is 1 if the previous shift has ended, and 2 while it lasts.
        """
        probabilities: dict[str, float] = {}
        for name, habit in self.habits.items():
            smoothed, other = habit.probability(shift, steps), None
            if self._other and habit.smoothing_error > ERROR_THRESHOLD and len(habit.past) >= SHIFTS_MIN:
                other = self._other(habit.past, steps)
                other = None if other is None or not math.isfinite(other) else min(max(other, 0.0), 1.0)
            if steps == 1:
                self._predictions[name] = smoothed, other
            is_better = other is not None and habit.other_error < habit.smoothing_error
            probabilities[name] = other if is_better and other is not None else smoothed
        return probabilities

    def end_shift(self, shift: int, read: Collection[str]) -> None:
        """Record the items that were read during `shift`."""
        for name in read:
            if name not in self.habits:
                self.habits[name] = ReadHistory()
        for name, habit in list(self.habits.items()):
            was = float(name in read)
            smoothed, other = self._predictions.pop(name, (habit.shifts.get(shift, 0.0), None))
            habit.smoothing_error += 0.1 * ((was - smoothed) ** 2 - habit.smoothing_error)
            if other is not None:
                habit.other_error += 0.1 * ((was - other) ** 2 - habit.other_error)
            before = habit.shifts.get(shift)
            habit.shifts[shift] = was if before is None else before + SMOOTHING_WEIGHT * (was - before)
            habit.past.append(was)
            del habit.past[:-SHIFTS_MAX]
            if not any(habit.past):
                del self.habits[name]


class Prefetch:
    """Chooses the copies that are updated ahead of each shift, while that is cheaper than waiting for reads.

    A copy pauses again, so an update is useful for one shift only.
    """

    def __init__(self, reads: ReadForecaster, costs: Costs | None = None) -> None:
        self._reads: Final = reads
        self._read: Final[set[str]] = set()
        self._likely: set[str] = set()
        self._hit_rate = 1.0  # exponentially weighted fraction of the likely items that were read
        self.probabilities: Mapping[str, float] = {}  # each item's probability of a read in this shift
        self.rivals: Final = CostComparison((ON_DEMAND,), costs)

    def start_shift(self, shift: int, names: Collection[str]) -> Collection[str]:
        """Return those of the existing items `names` that are to be prefetched now."""
        self.probabilities = self._reads.expect(shift)
        self._likely = {name for name in names if self.probabilities.get(name, 0.0) >= MIN_PROBABILITY}
        return self._likely if self._is_worthwhile() else ()

    def upcoming(self, shift: int) -> list[str]:
        """Return the items to prefetch for the next `shift`, while the current one lasts."""
        expected = self._reads.expect(shift, steps=2) if self._is_worthwhile() else {}
        return [name for name, chance in expected.items() if chance >= MIN_PROBABILITY]

    def _is_worthwhile(self) -> bool:
        return self.rivals.active_choice == POLICY and self._hit_rate >= MIN_HIT_RATE

    def read(self, name: str) -> None:
        """Record a read of an item."""
        if name in self._likely and name not in self._read:
            self._hit_rate += HIT_WEIGHT * (1 - self._hit_rate)
        self._read.add(name)

    def end_shift(self, shift: int) -> None:
        """Update the forecasts and costs at the end of a shift."""
        read, likely = self._read, self._likely
        self._reads.end_shift(shift, sorted(read))
        self._hit_rate *= (1 - HIT_WEIGHT) ** len(likely - read)
        self.rivals.add(
            {POLICY: len(likely) + MISS_COST * len(read - likely), ON_DEMAND: MISS_COST * len(read)}
        )
        read.clear()
