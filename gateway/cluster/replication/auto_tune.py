"""Automatic tuning of batch size, compression and sync interval by gradient descent in bounded steps.

Each setting is tried above and below its best value in consecutive periods, so that both see the same
traffic. Such pairs are collected until the difference is statistically significant.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.rivals import POLICY, CostComparison, Costs

TRIAL_FACTOR: Final = 1.25  # factor by which a setting is varied up and down
STEP_MAX: Final = 2.0  # maximum factor of one step; the minimum is the trial factor
RATE: Final = 0.5
SIGNIFICANCE: Final = 3.5  # standard errors required for a step
NOISE: Final = 0.5  # assumed standard deviation of a pair's log ratio, until enough are measured
NOISE_PAIRS: Final = 2  # weight of that assumption, in pairs
PAIR_MAX: Final = 1.0  # limit on a pair's log ratio, so that one outlier cannot dominate
PAIRS_KEPT: Final = 300  # approximate number of pairs remembered; older ones decay
PAIRS_PER_SETTING: Final = 16  # pairs measured before moving on to the next setting
PAUSE_MAX: Final = 4  # maximum periods at the best values between two pairs, once no step helps
PERIOD_S: Final = 20.0  # minimum duration of a measurement period
PERIOD_CHANGES: Final = 20  # minimum number of changes in a measurement period
FIXED: Final = "as configured"
FIXED_AFTER: Final = 300  # periods between measurements of the fixed values; doubles while they cost more
FIXED_AFTER_MAX: Final = 4000


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """A tunable numeric setting and its range."""

    name: str
    low: float
    high: float
    start: float  # the fixed, untuned value


class Evidence:
    """Running estimate of the cost ratio of two choices, from pairs of costs under the same traffic."""

    def __init__(self) -> None:
        self._count = self._sum = self._squares = 0.0

    def add(self, cost: float, other: float) -> None:
        """Add the costs of two periods, one with each choice."""
        ratio = min(max(math.log(cost / other), -PAIR_MAX), PAIR_MAX)
        decay = 1 - 1 / PAIRS_KEPT
        self._count = decay * self._count + 1
        self._sum = decay * self._sum + ratio
        self._squares = decay * self._squares + ratio * ratio

    @property
    def mean(self) -> float:
        """The mean logarithm of the cost ratio."""
        return self._sum / self._count if self._count else 0.0

    @property
    def is_significant(self) -> bool:
        """Whether the difference is statistically significant."""
        if self._count <= 1:
            return False
        squares = NOISE_PAIRS * NOISE**2 + self._squares - self._sum * self.mean
        noise = math.sqrt(squares / (NOISE_PAIRS + self._count))
        return abs(self.mean) >= SIGNIFICANCE * noise / math.sqrt(self._count)


class Period:
    """Accumulates delivery delays until there are enough to evaluate the settings."""

    def __init__(self) -> None:
        self._begun_s: float | None = None
        self._count = 0
        self._delays_s = 0.0

    def add(self, count: int, delay_s: float, *, now_s: float) -> float | None:
        """Record `count` changes that arrived with a mean delay of `delay_s`.

        Return the period's mean delay once it is complete, otherwise None.
        """
        if self._begun_s is None:
            self._begun_s = now_s
        self._count += count
        self._delays_s += count * delay_s
        if now_s - self._begun_s < PERIOD_S or self._count < PERIOD_CHANGES:
            return None
        mean_delay_s = self._delays_s / self._count
        self._begun_s, self._count, self._delays_s = now_s, 0, 0.0
        return mean_delay_s


class Tuner:
    """Tunes a set of settings. Use `values` for one period, then report its cost with `measure`."""

    def __init__(
        self, settings: Sequence[Setting], costs: Costs | None = None, best: Mapping[str, float] | None = None
    ) -> None:
        """Initialise the tuner. `costs` and `best` are saved state from a previous run."""
        saved = best or {}
        self._settings: Final = tuple(settings)
        self._best = [
            math.log(min(max(saved.get(setting.name, setting.start), setting.low), setting.high))
            for setting in settings
        ]
        self._evidence = [Evidence() for _ in settings]  # per setting: a higher value against a lower one
        self._setting_index = 0  # index of the setting being tried
        self._is_more_first = True  # alternates, so that growing traffic favours neither
        self._first: float | None = None  # cost of the first period of a pair
        self._pairs = 0  # pairs measured for the current setting
        self._pause = self._paused = 0  # periods between two pairs, and how many remain
        self._fixed = Evidence()  # the fixed values against the best values
        self._fixed_after = self._until_fixed = FIXED_AFTER
        self._comparison_costs: list[float] = []  # costs of three periods: best, fixed, and best values again
        self.rivals: Final = CostComparison((FIXED,), costs)

    @property
    def best(self) -> Mapping[str, float]:
        """The best values found so far."""
        return {
            setting.name: math.exp(best) for setting, best in zip(self._settings, self._best, strict=True)
        }

    @property
    def _is_comparing_with_fixed(self) -> bool:
        return self._until_fixed <= 0 and self._first is None

    @property
    def values(self) -> Mapping[str, float]:
        """The values to use in the next period."""
        values = dict(self.best)
        if self._is_comparing_with_fixed:
            return (
                {setting.name: setting.start for setting in self._settings}
                if len(self._comparison_costs) == 1
                else values
            )
        if self._paused:
            return values
        setting = self._settings[self._setting_index]
        is_more = self._is_more_first == (self._first is None)
        values[setting.name] = min(
            max(values[setting.name] * (TRIAL_FACTOR if is_more else 1 / TRIAL_FACTOR), setting.low),
            setting.high,
        )
        return values

    def measure(self, cost: float) -> None:
        """Record the cost per change of the period that used `values`.

        A cost that is not positive and finite is ignored.
        """
        if not (math.isfinite(cost) and cost > 0):
            return
        if self._is_comparing_with_fixed:
            self._compare_with_fixed(cost)
            return
        if self._paused:
            self._paused -= 1
        elif self._first is None:
            self._first = cost
        else:
            more, less = (self._first, cost) if self._is_more_first else (cost, self._first)
            self._first, self._is_more_first = None, not self._is_more_first
            self._learn(more, less)
        self._until_fixed -= 1

    def _learn(self, more: float, less: float) -> None:
        evidence, setting = self._evidence[self._setting_index], self._settings[self._setting_index]
        evidence.add(more, less)
        self._pairs += 1
        if evidence.is_significant:
            slope = abs(evidence.mean) / (2 * math.log(TRIAL_FACTOR))
            step = min(max(RATE * slope, math.log(TRIAL_FACTOR)), math.log(STEP_MAX))
            new = self._best[self._setting_index] - math.copysign(step, evidence.mean)
            self._best[self._setting_index] = min(max(new, math.log(setting.low)), math.log(setting.high))
            self._evidence[self._setting_index] = Evidence()
            self._pause = 0
        elif self._pairs >= PAIRS_PER_SETTING:
            self._pause = min(PAUSE_MAX, 2 * self._pause + 1)
        else:
            self._paused = self._pause
            return
        self._pairs, self._paused = 0, self._pause
        self._setting_index = (self._setting_index + 1) % len(self._settings)

    def _compare_with_fixed(self, cost: float) -> None:
        """Measure the fixed values between two periods with the best values, so that all see the same
        traffic.
        """
        self._comparison_costs.append(cost)
        if len(self._comparison_costs) < 3:
            return
        before, fixed, after = self._comparison_costs
        tuned = math.sqrt(before * after)
        self._comparison_costs = []
        self._fixed.add(fixed, tuned)
        self.rivals.add({POLICY: tuned, FIXED: fixed})
        if self._fixed.mean < 0 and self._fixed.is_significant:
            self._best = [math.log(setting.start) for setting in self._settings]
            self._evidence = [Evidence() for _ in self._settings]
            self._fixed = Evidence()
        is_dearer = self._fixed.mean > 0
        self._fixed_after = min(FIXED_AFTER_MAX, 2 * self._fixed_after) if is_dearer else FIXED_AFTER
        self._until_fixed = self._fixed_after
