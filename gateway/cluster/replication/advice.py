"""What an analyst advises, cut to what the rules allow. Without advice the fixed choice counts."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.intelligent import WAIT

SURE: Final = 0.5  # a forecast with less confidence changes nothing
READ: Final = 0.5  # chance from which on a copy is expected to be read
INVENTED: Final = 100.0  # times the largest value so far: no forecast is that far off


class Advice(msgspec.Struct, frozen=True, kw_only=True):
    """What a figure will be in the next hour, and what to choose where there were choices."""

    value: float
    confidence: float
    choice: str = ""
    by: str = ""  # who says so


def problem_of(advice: Advice, past: Sequence[float], choices: Collection[str]) -> str:
    """Why it is not used, for people; empty where it is."""
    most = INVENTED * max([1.0, *past])
    if not (math.isfinite(advice.value) and abs(advice.value) <= most):
        return f"found the forecast {advice.value:g}, expected at most {most:g}"
    if not 0 <= advice.confidence <= 1:
        return f"found the confidence {advice.confidence:g}, expected 0 to 1"
    if advice.choice and advice.choice not in choices:
        return f"found the choice {advice.choice!r:.40}, expected {' or '.join(choices) or 'none'}"
    return ""


def choose_send(advice: Advice, choices: Collection[str], *, rpo_s: float) -> str:
    """One of `choices`; empty for the fixed one. The forecast is the lag of other sites, in seconds.

    Where the analyst does not choose, and foresees more lag than the RPO allows, writers wait.
    """
    if advice.choice:
        return advice.choice if advice.choice in choices else ""
    is_late = advice.confidence >= SURE and 0 < rpo_s < advice.value
    return WAIT if is_late and WAIT in choices else ""


def expects_reads(advice: Advice) -> bool | None:
    """None: nobody knows. The forecast is the chance that a site reads its copy."""
    return advice.value >= READ if advice.confidence >= SURE else None
