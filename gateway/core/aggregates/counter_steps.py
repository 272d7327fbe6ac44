"""Plausibility rules for consecutive counter readings. `meter` combines them.

Limits are proportions of the reading, so that they treat Wh, kWh and m³ alike. The few
numbers of counts describe registers: their ranges, torn reads, and "not available".
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import repeat
from operator import gt, le, mul, sub
from typing import Any, Final

NOISE: Final = 0.001  # fraction of the previous value; a larger drop is implausible
STEEP: Final = 0.04  # likewise; a larger rise may be a wrong reading, and a larger drop is not subtracted
WRAP_PART: Final = 16  # a wrap advances the counter by at most this part of its range
LEAP_FACTOR: Final = 1000  # a rise by more than this multiple of the previous value is implausible...
LEAP_MIN: Final = 1 << 24  # ...if it is also larger than this: a young counter multiplies quickly
BURST_FACTOR: Final = 9  # a step back to the level before a drop is this much larger than the rise since
FEW_COUNTS: Final = 100  # a counter may count this many in one step, whatever it did before
WORD: Final = 1 << 16  # the error of a torn read, whose two registers are from different moments
TORN_COUNTS: Final = 256  # maximum increase of the counter during a torn read
_SCALES: Final = (1, 10, 100, 1000)  # divisors at which torn reads and markers are recognised
# [lowest, highest + 1) of unsigned and signed integers
_RANGES: Final = tuple((low, low + (1 << bits)) for bits in (16, 32, 64) for low in (0, -(1 << (bits - 1))))
_MARKERS: Final = frozenset(
    marker
    for _, end in _RANGES
    for scale in _SCALES
    for marker in (end - 1, (end - 1) / scale, (end - 1) * (1 / scale))
)  # the largest of each integer type, which devices send for "not available"
_TORN_MIN: Final = (WORD - TORN_COUNTS) / max(_SCALES)


def is_drop(before: Any, after: Any) -> bool:
    """Return whether the counter fell by more than noise explains."""
    fall = before - after
    if fall > NOISE * abs(before) or fall >= WORD - WORD // WRAP_PART:
        return True
    if fall < _TORN_MIN or isinstance(fall, int):
        return False
    return any(-TORN_COUNTS < fall * scale - WORD < 1 for scale in _SCALES)


def is_leap(before: Any, after: Any) -> bool:
    """Return whether the counter rose by more than it can have counted."""
    rise = after - before
    if after in _MARKERS and rise * WRAP_PART > after:
        return True
    if rise < WORD:
        return False
    if before and rise > max(LEAP_MIN, LEAP_FACTOR * abs(before)):
        return True
    # A torn read: the high word has the carry, and the low word has not wrapped yet.
    return isinstance(rise, int) and rise - WORD < WORD - before % WORD <= TORN_COUNTS


def is_steep(before: Any, after: Any) -> bool:
    """Return whether a rise is so large that its undoing would look like a reset."""
    return bool(before >= 0 and after > before * (1 + STEEP))


def is_odd_rise(before: Any, after: Any) -> bool:
    """Return whether the next reading may show that a rise was not real."""
    return is_steep(before, after) or is_leap(before, after)


def in_counts(amount: Any, *readings: Any) -> Any:
    """Return an amount in units of the last decimal that the readings use: 5.123 m³ is like 5,123 litres."""
    whole = (scale for scale in _SCALES if all((value * scale + 1e-3) % 1 < 2e-3 for value in readings))
    return amount * next(whole, _SCALES[-1])


def has_odd_rise(values: Sequence[Any]) -> bool:
    """Return whether `is_odd_rise` holds for any step of ascending readings. Most need no call for each."""
    first = values[0]
    rise = values[-1] - first
    if rise < WORD and values[-1] <= first * (1 + STEEP):
        return False
    if _has_steep(values, values[1:]):
        return True
    if _MARKERS.isdisjoint(values) and (rise < WORD or max(map(sub, values[1:], values)) < WORD):
        return False
    return any(map(is_leap, values, values[1:]))


def are_small_rises(before: Sequence[Any], after: Sequence[Any]) -> bool:
    """Return True only if none of several counters dropped or rose oddly. Most need no call for each."""
    return (
        all(map(le, before, after))
        and sum(after) - sum(before) < WORD
        and _MARKERS.isdisjoint(after)
        and not _has_steep(before, after)
    )


def _has_steep(before: Sequence[Any], after: Sequence[Any]) -> bool:
    return any(map(gt, after, map(mul, before, repeat(1 + STEEP)))) and any(map(is_steep, before, after))


def is_marker(reading: Any) -> bool:
    """Return whether a reading is the largest of an integer type, which may mean "not available"."""
    return reading in _MARKERS


def has_marker(readings: Iterable[Any]) -> bool:
    """Return whether `is_marker` is true for any reading. It needs no call for each."""
    return not _MARKERS.isdisjoint(readings)


def wrapped_increase(before: Any, after: Any) -> int | None:
    """Return what was counted if a drop is the overflow of an integer, or else None."""
    if isinstance(before, int) and isinstance(after, int):
        for low, end in _RANGES:
            wrapped = after - before + end - low
            if low <= after and before < end and wrapped <= (end - low) // WRAP_PART:
                return int(wrapped)
    return None
