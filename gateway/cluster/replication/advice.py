"""Validation of an analyst's advice against the rules. Without advice, the fixed choice applies."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.intelligent import WAIT

MIN_CONFIDENCE: Final = 0.5  # forecasts with a lower confidence are ignored
READ_PROBABILITY: Final = 0.5  # probability from which a copy is expected to be read
PLAUSIBLE_FACTOR: Final = 100.0  # a forecast above this multiple of the largest past value is implausible


class Advice(msgspec.Struct, frozen=True, kw_only=True):
    """An analyst's forecast of a value for the next hour, and its recommended choice, if any."""

    value: float
    confidence: float
    choice: str = ""
    by: str = ""  # source of the advice


def advice_error(advice: Advice, past: Sequence[float], choices: Collection[str]) -> str:
    """Return a human-readable reason why `advice` is invalid, or an empty string if it is valid."""
    most = PLAUSIBLE_FACTOR * max([1.0, *past])
    if not (math.isfinite(advice.value) and abs(advice.value) <= most):
        return f"found the forecast {advice.value:g}, expected at most {most:g}"
    if not 0 <= advice.confidence <= 1:
        return f"found the confidence {advice.confidence:g}, expected 0 to 1"
    if advice.choice and advice.choice not in choices:
        return f"found the choice {advice.choice!r:.40}, expected {' or '.join(choices) or 'none'}"
    return ""


def choose_send(advice: Advice, choices: Collection[str], *, rpo_s: float) -> str:
    """Return the advised send mode from `choices`, or an empty string for the fixed one.

    The forecast is the lag of the other sites in seconds. If the analyst makes no choice but predicts more
    lag than the RPO allows, writers wait.
    """
    if advice.choice:
        return advice.choice if advice.choice in choices else ""
    is_late = advice.confidence >= MIN_CONFIDENCE and 0 < rpo_s < advice.value
    return WAIT if is_late and WAIT in choices else ""


def expects_reads(advice: Advice) -> bool | None:
    """Return whether the site is expected to read its copy, or None if the confidence is too low.

    The forecast is the probability of a read.
    """
    return advice.value >= READ_PROBABILITY if advice.confidence >= MIN_CONFIDENCE else None
