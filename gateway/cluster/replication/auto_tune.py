"""Batch, compression and sync interval: gradient descent in bounded steps, by what is measured.

A setting is tried above and below its best value in periods that follow each other, so both have the same
traffic. Such pairs are gathered until they say more than noise does.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.rivals import POLICY, Costs, Rivals

TRY: Final = 1.25  # factor by which a setting is tried above and below
STEP_MAX: Final = 2.0  # factor by which it changes at most; at least by what was tried
RATE: Final = 0.5
SURE: Final = 3.5  # standard errors that are enough for a step
NOISE: Final = 0.5  # standard deviation of a pair, as a logarithm, until enough pairs tell their own …
NOISE_PAIRS: Final = 2  # … which is after more than so many
PAIR_MAX: Final = 1.0  # of a logarithm that counts: one odd period proves nothing
PAIRS_KEPT: Final = 300  # about: older ones count less and less
PAIRS_IN_TURN: Final = 16  # until the next setting has its turn
PAUSE_MAX: Final = 4  # periods with the best values between two pairs, where no step helps any more
PERIOD_S: Final = 20.0  # for which settings are used at least before they are judged …
PERIOD_CHANGES: Final = 20  # … by so many changes at least
FIXED: Final = "as configured"
FIXED_AFTER: Final = 300  # periods until the fixed choice is measured too; twice as many while it is dearer
FIXED_AFTER_MAX: Final = 4000


class Setting(msgspec.Struct, frozen=True, kw_only=True):
    """A number that may be tuned."""

    name: str
    low: float
    high: float
    start: float  # the fixed choice


class Evidence:
    """How much dearer one choice is than another, by pairs of costs from the same traffic."""

    def __init__(self) -> None:
        self._count = self._sum = self._squares = 0.0

    def add(self, cost: float, other: float) -> None:
        """Of two periods, one with each choice."""
        ratio = min(max(math.log(cost / other), -PAIR_MAX), PAIR_MAX)
        keep = 1 - 1 / PAIRS_KEPT
        self._count = keep * self._count + 1
        self._sum = keep * self._sum + ratio
        self._squares = keep * self._squares + ratio * ratio

    @property
    def mean(self) -> float:
        """The logarithm of the ratio."""
        return self._sum / self._count if self._count else 0.0

    @property
    def is_sure(self) -> bool:
        """Whether noise alone would hardly look so."""
        if self._count <= 1:
            return False
        squares = NOISE_PAIRS * NOISE**2 + self._squares - self._sum * self.mean
        noise = math.sqrt(squares / (NOISE_PAIRS + self._count))
        return abs(self.mean) >= SURE * noise / math.sqrt(self._count)


class Period:
    """Gathers what arrives until it is enough to judge the settings by."""

    def __init__(self) -> None:
        self._begun_s: float | None = None
        self._count = 0
        self._delays_s = 0.0

    def add(self, count: int, delay_s: float, *, now_s: float) -> float | None:
        """Changes that arrived so late, in the mean. Returns the mean of the period once that is over."""
        if self._begun_s is None:
            self._begun_s = now_s
        self._count += count
        self._delays_s += count * delay_s
        if now_s - self._begun_s < PERIOD_S or self._count < PERIOD_CHANGES:
            return None
        found = self._delays_s / self._count
        self._begun_s, self._count, self._delays_s = now_s, 0, 0.0
        return found


class Tuner:
    """Use `values` for a period, then say what it has cost with `measure`."""

    def __init__(
        self, settings: Sequence[Setting], costs: Costs | None = None, best: Mapping[str, float] | None = None
    ) -> None:
        """`costs`, `best`: what was kept of before."""
        known = best or {}
        self._settings: Final = tuple(settings)
        self._best = [
            math.log(min(max(known.get(one.name, one.start), one.low), one.high)) for one in settings
        ]
        self._evidence = [Evidence() for _ in settings]  # more of each, beside less
        self._at = 0  # the setting that is tried
        self._is_more_first = True  # in turns, so that growing traffic favours neither
        self._first: float | None = None  # the cost of the first half of a pair
        self._pairs = 0  # in this turn
        self._pause = self._paused = 0  # periods between two pairs, and how many of them are left
        self._fixed = Evidence()  # the fixed choice, beside the best values
        self._fixed_after = self._until_fixed = FIXED_AFTER
        self._beside: list[float] = []  # costs of the best values, of the fixed ones, and of the best again
        self.rivals: Final = Rivals((FIXED,), costs)

    @property
    def best(self) -> Mapping[str, float]:
        """The best values so far."""
        return {one.name: math.exp(best) for one, best in zip(self._settings, self._best, strict=True)}

    @property
    def _is_beside_fixed(self) -> bool:
        return self._until_fixed <= 0 and self._first is None

    @property
    def values(self) -> Mapping[str, float]:
        """For the next period."""
        found = dict(self.best)
        if self._is_beside_fixed:
            return {one.name: one.start for one in self._settings} if len(self._beside) == 1 else found
        if self._paused:
            return found
        one = self._settings[self._at]
        is_more = self._is_more_first == (self._first is None)
        found[one.name] = min(max(found[one.name] * (TRY if is_more else 1 / TRY), one.low), one.high)
        return found

    def measure(self, cost: float) -> None:
        """What the period with these `values` has cost, for one change. What is no cost changes nothing."""
        if not (math.isfinite(cost) and cost > 0):
            return
        if self._is_beside_fixed:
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
        evidence, one = self._evidence[self._at], self._settings[self._at]
        evidence.add(more, less)
        self._pairs += 1
        if evidence.is_sure:
            slope = abs(evidence.mean) / (2 * math.log(TRY))
            step = min(max(RATE * slope, math.log(TRY)), math.log(STEP_MAX))
            new = self._best[self._at] - math.copysign(step, evidence.mean)
            self._best[self._at] = min(max(new, math.log(one.low)), math.log(one.high))
            self._evidence[self._at] = Evidence()
            self._pause = 0
        elif self._pairs >= PAIRS_IN_TURN:
            self._pause = min(PAUSE_MAX, 2 * self._pause + 1)
        else:
            self._paused = self._pause
            return
        self._pairs, self._paused = 0, self._pause
        self._at = (self._at + 1) % len(self._settings)

    def _compare_with_fixed(self, cost: float) -> None:
        """It is measured between two periods with the best values: all three have the same traffic."""
        self._beside.append(cost)
        if len(self._beside) < 3:
            return
        before, fixed, after = self._beside
        tuned = math.sqrt(before * after)
        self._beside = []
        self._fixed.add(fixed, tuned)
        self.rivals.add({POLICY: tuned, FIXED: fixed})
        if self._fixed.mean < 0 and self._fixed.is_sure:
            self._best = [math.log(one.start) for one in self._settings]
            self._evidence = [Evidence() for _ in self._settings]
            self._fixed = Evidence()
        is_dearer = self._fixed.mean > 0
        self._fixed_after = min(FIXED_AFTER_MAX, 2 * self._fixed_after) if is_dearer else FIXED_AFTER
        self._until_fixed = self._fixed_after
