"""The long-term mean and variance of a signal, learned so that a few wrong readings cannot distort them."""

from __future__ import annotations

import math
from typing import Final

import msgspec

from gateway.pipeline.translate.expressions.expression import median

SHORT_SHARE: Final = 1000  # the short mean covers `learn` divided by this: ten minutes for a week
MAD_TO_DEVIATION: Final = 1.4826  # median absolute deviations in one standard deviation
EXACT: Final = 1e-9  # relative rounding error
FIRST_VALUES: Final = 7  # the estimates start from the median of this many values
EXTREME_DEVIATIONS: Final = 10.0  # a value further from the mean is extreme
RECURRENCES: Final = 4  # extremes are learned in full after this many excursions within `learn`
EXCURSION_SHARE: Final = 200  # a lasting excursion counts again after `learn` divided by this


def share(seconds: float, of_s: float) -> float:
    """Return the weight of `seconds` of new values in a moving mean over `of_s`."""
    return 1 - math.exp(-seconds / of_s)


def update_moments(mean: float, variance: float, value: float, part: float) -> tuple[float, float]:
    """Return a moving mean and variance after a value that has the weight `part`."""
    delta = value - mean
    return mean + part * delta, (1 - part) * (variance + part * delta * delta)


def clip(value: float, centre: float, reach: float) -> float:
    """Return the number nearest to `value` that is within `reach` of `centre`."""
    return min(max(value, centre - reach), centre + reach)


class Extremes(msgspec.Struct):
    """The largest recent excursions of a signal. They decide whether an extreme value is normal for it."""

    peaks: list[tuple[float, float]] = []  # (distance from the mean, time), largest first
    current: float = 0.0  # peak of the excursion in progress; 0 if there is none
    since_s: float = 0.0

    def limit(self, distance: float, usual: float, now_s: float, learn_s: float) -> float:
        """Record a value's `distance` from the mean. Return the largest distance that may be learned."""
        self.peaks = [peak for peak in self.peaks if now_s - peak[1] < learn_s]
        if self.current and (distance <= usual or (now_s - self.since_s) * EXCURSION_SHARE >= learn_s):
            self.peaks = sorted([*self.peaks, (self.current, now_s)], reverse=True)[:RECURRENCES]
            self.current = 0.0
        if distance > usual:
            if not self.current:
                self.since_s = now_s
            self.current = max(self.current, distance)
        return max(usual, 2 * self.peaks[-1][0]) if len(self.peaks) == RECURRENCES else usual


class LongRun(msgspec.Struct):
    """Moving mean and variance over the learning period, and a short mean to compare with them."""

    short: float = 0.0
    mean: float = 0.0
    variance: float = 0.0
    seen_s: float = 0.0
    first: list[float] = []  # the values so far, until there are `FIRST_VALUES`
    extremes: Extremes = msgspec.field(default_factory=Extremes)
    is_clipping: bool = False  # whether the last value of `deviations` was a rare extreme

    @property
    def is_starting(self) -> bool:
        """Whether there are too few values to recognise an extreme one."""
        return bool(self.first) or not self.seen_s

    def deviations(self, value: float, seconds: float, learn_s: float, ordinary: float = 0.0) -> float:
        """Learn a value. Return how many standard deviations the short mean is from the previous mean."""
        mean, variance, is_starting = self.mean, self.variance, self.is_starting
        learned = self.learn(value, seconds, learn_s, ordinary)
        if is_starting:
            self.short = self.mean
            return 0.0
        if self.is_clipping and learned == value:  # the short mean would need hours to forget the extreme
            self.short = clip(self.short, mean, math.sqrt(variance))
        self.is_clipping = learned != value
        self.short += (value - self.short) * share(seconds, learn_s / SHORT_SHARE)
        spread = math.sqrt(variance) + max(abs(mean), abs(self.short)) * EXACT
        return abs(self.short - mean) / spread if spread else 0.0

    def learn(self, value: float, seconds: float, learn_s: float, ordinary: float = 0.0) -> float:
        """Update mean and variance. Return the value as it was learned: clipped if it is a rare extreme.

        A value within `ordinary` of the mean is never extreme.
        """
        if self.first or not self.seen_s:
            return self._start(value, seconds)
        distance = abs(value - self.mean)
        usual = EXTREME_DEVIATIONS * (math.sqrt(self.variance) + abs(self.mean) * EXACT or EXACT)
        if usual < distance <= ordinary:
            usual = ordinary
        if distance > usual or self.extremes.current:
            value = clip(value, self.mean, self.extremes.limit(distance, usual, self.seen_s, learn_s))
        self.seen_s += seconds
        part = max(share(seconds, learn_s), seconds / self.seen_s)
        self.mean, self.variance = update_moments(self.mean, self.variance, value, part)
        return value

    def _start(self, value: float, seconds: float) -> float:
        self.seen_s += seconds
        self.first = [*self.first[1 - FIRST_VALUES :], value]
        self.mean = median(*self.first)
        self.variance = (MAD_TO_DEVIATION * median(*[abs(sample - self.mean) for sample in self.first])) ** 2
        if len(self.first) == FIRST_VALUES and self.seen_s:
            self.first = []
        return self.mean
