"""What all detectors share: their interface, their settings and the score that they show."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import tzinfo
from typing import Final, Protocol, TypeAlias

import msgspec

from gateway.config.values import duration_text
from gateway.core.clock import NS_PER_S
from gateway.core.quality import Quality

SHOWN_SHARE: Final = 40  # how long what was unusual is shown: of a week four hours
Judged: TypeAlias = tuple[float | None, Quality]


class ReadingTime(msgspec.Struct, frozen=True):
    """When values were read."""

    wall_ns: int
    seconds: float  # since those before


class Detector(Protocol):
    """It says a number of values, or a quality that tells why it cannot. All it knows are its fields."""

    def judge(self, values: Sequence[float], moment: ReadingTime, setting: Setting) -> Judged:
        """Say it, and learn."""


class Setting(msgspec.Struct, frozen=True):
    """What users say of a detector."""

    function: str
    learn_s: float
    deadband: float  # of the result of `despike`: smaller spikes are none
    zone: tzinfo | None = None  # in which days begin


def learning(setting: Setting) -> str:
    """When it begins to say something, for people."""
    begins = {"outlier": "after a tenth of it", "season": "on the third day", "unusual": "after it"}
    if setting.function not in begins:
        return ""
    return f"from {duration_text(int(setting.learn_s * NS_PER_S))}; speaks {begins[setting.function]}"


class PeakScore(msgspec.Struct):
    """The highest score of late."""

    score: float = 0.0
    rest_s: float = 0.0

    def of(self, score: float, seconds: float, learn_s: float) -> float:
        """What is shown for a score."""
        self.rest_s -= seconds
        if self.rest_s <= 0:
            self.score = 0.0
        if score > 1:
            self.rest_s = learn_s / SHOWN_SHARE
            self.score = max(self.score, score)
        return max(self.score, score)
