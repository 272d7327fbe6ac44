"""Multivariate anomaly detection for the tags of one machine, with Hotelling's T².

The first two thirds of the learning period estimate the covariance of the tags. The last third only measures
how far they normally deviate. After that, the mean follows slow changes.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from operator import mul
from typing import Final

import msgspec

from gateway.core.quality import BAD, NOT_YET_READ
from gateway.pipeline.flow.calculated.detection import (
    DetectorResult,
    DetectorSettings,
    PeakScore,
    ReadingTime,
)
from gateway.pipeline.flow.calculated.long_run import SHORT_SHARE, LongRun, clip, share

SAMPLES: Final = 10_000  # number of samples in the learning period
FIT_SHARE: Final = 2 / 3
RARE: Final = 12.0  # margin above the highest learned T²; each additional 2 makes false alarms e times rarer
NORMAL_AFTER: Final = 4  # an anomaly that lasts this many learning periods becomes the new normal
RIDGE: Final = 0.01  # regularisation, so that linearly dependent tags can be inputs together
CLEAR: Final = 1.5  # a score above this is published immediately
CONFIRM_SHARE: Final = 100  # lower scores can be noise, so they are averaged over `learn` divided by this
SHORT_REACH: Final = 1e5  # standard deviations to which the short means of an extreme row are clipped
_EXACT: Final = 1e-9
_NOT_YET: Final[DetectorResult] = (None, BAD | NOT_YET_READ)


class JointDetector(msgspec.Struct):
    """Detector that scores the tags of one machine together."""

    short: list[float] = []
    mean: list[float] = []
    scatter: list[list[float]] = []  # the lower half of a symmetrical matrix
    looks: int = 0
    seen_s: float = 0.0
    waited_s: float = 0.0
    unusual_s: float = 0.0  # duration of the current anomaly
    scale: list[float] = []  # standard deviation of each tag
    factor: list[list[float]] = []  # Cholesky factor of the correlation matrix
    highest: float = 0.0
    total: float = 0.0
    judged: int = 0
    latest: float = 0.0  # score of the current values
    sustained: float = 0.0  # moving mean of the squared score, limited to `CLEAR`
    shown: PeakScore = msgspec.field(default_factory=PeakScore)
    levels: list[LongRun] = []  # statistics of each tag during learning, to recognise extreme values

    def evaluate(
        self, values: Sequence[float], moment: ReadingTime, setting: DetectorSettings
    ) -> DetectorResult:
        """Return the joint anomaly score of the values, and learn from them."""
        learn_s = setting.learn_s
        if len(self.short) != len(values):
            self._reset(values)
        self.waited_s += moment.seconds
        if self.seen_s < learn_s:
            values = self._learnable(values, moment.seconds, learn_s)
            if self.levels[0].is_starting:
                self.short = list(values)
                return _NOT_YET
        part = share(moment.seconds, learn_s / SHORT_SHARE)
        self.short = [short + part * (value - short) for short, value in zip(self.short, values, strict=True)]
        if self.waited_s * SAMPLES >= learn_s:
            self._sample(self.waited_s, learn_s)
            self.waited_s = 0.0
        if self.seen_s < learn_s:
            return _NOT_YET
        score = self.latest if self.latest > CLEAR else math.sqrt(self.sustained)
        return self.shown.update(score, moment.seconds, learn_s), 0

    def _learnable(self, values: Sequence[float], seconds: float, learn_s: float) -> Sequence[float]:
        """Return the values to learn: the short means instead of a row that has a rare extreme value."""
        if not self.levels:
            self.levels = [LongRun() for _ in values]
        is_starting = self.levels[0].is_starting
        learned = [
            level.learn(value, seconds, learn_s) for level, value in zip(self.levels, values, strict=True)
        ]
        return learned if is_starting or learned == list(values) else self.short

    def _reset(self, values: Sequence[float]) -> None:
        self.short, self.mean = list(values), list(values)
        self.scatter = [[0.0] * (row + 1) for row in range(len(values))]
        self.factor, self.levels = [], []
        self.looks = self.judged = 0
        self.seen_s = self.unusual_s = self.highest = self.total = self.latest = self.sustained = 0.0

    def _sample(self, seconds: float, learn_s: float) -> None:
        self.seen_s += seconds
        if self.seen_s < FIT_SHARE * learn_s:
            self._fit()
            return
        if not self.factor:
            self._solve()
        distance = self._distance()
        if self.seen_s < learn_s:
            self.highest = max(self.highest, distance)
            self.total += distance
            self.judged += 1
            return
        self.levels = []
        usual = self.total / self.judged / len(self.mean) if self.judged else 1.0
        self.latest = math.sqrt(distance / (self.highest + RARE * max(1.0, usual)))
        weight = share(seconds, learn_s / CONFIRM_SHARE)
        self.sustained += weight * (min(self.latest, CLEAR) ** 2 - self.sustained)
        if self.latest > SHORT_REACH:  # otherwise the short means would need days to recover
            self.short = [
                clip(short, mean, scale * SHORT_REACH)
                for short, mean, scale in zip(self.short, self.mean, self.scale, strict=True)
            ]
        if self.latest > 1:
            self.unusual_s += seconds
            if self.unusual_s > NORMAL_AFTER * learn_s:
                self._reset(self.short)
            return
        self.unusual_s = 0.0
        part = share(seconds, learn_s)
        self.mean = [mean + part * (short - mean) for mean, short in zip(self.mean, self.short, strict=True)]

    def _fit(self) -> None:
        """Update the means and the scatter matrix with Welford's algorithm."""
        self.looks += 1
        deltas = [short - mean for short, mean in zip(self.short, self.mean, strict=True)]
        self.mean = [mean + delta / self.looks for mean, delta in zip(self.mean, deltas, strict=True)]
        weight = 1 - 1 / self.looks
        for row, delta in zip(self.scatter, deltas, strict=True):
            by = weight * delta
            row[:] = [old + by * other for old, other in zip(row, deltas[: len(row)], strict=True)]

    def _solve(self) -> None:
        count = max(1, self.looks)
        self.scale = [
            math.sqrt(row[-1] / count) or abs(mean) * _EXACT or _EXACT
            for row, mean in zip(self.scatter, self.mean, strict=True)
        ]
        factor: list[list[float]] = []
        for index, row in enumerate(self.scatter):
            factor_row: list[float] = []
            for column in range(index):
                related = row[column] / count / self.scale[index] / self.scale[column]
                above = factor[column]
                factor_row.append((related - sum(map(mul, factor_row, above))) / above[column])
            factor_row.append(math.sqrt(max(RIDGE, 1 + RIDGE - sum(map(mul, factor_row, factor_row)))))
            factor.append(factor_row)
        self.factor, self.scatter = factor, []

    def _distance(self) -> float:
        """Return Hotelling's T² of the short-term means."""
        solved: list[float] = []
        for short, mean, scale, row in zip(self.short, self.mean, self.scale, self.factor, strict=True):
            solved.append(((short - mean) / scale - sum(map(mul, solved, row))) / row[-1])
        return math.fsum(map(mul, solved, solved))
