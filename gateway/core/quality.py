"""Quality of a value: a level and its reasons, as one integer.

Good is 0, so that one comparison shows whether a whole block is good. The level is in bits 16 and 17, the
reasons are in the others. A plain integer is much faster than an `enum.IntFlag`, and every value has one.
"""

from __future__ import annotations

import functools
from typing import Final, TypeAlias

from gateway.core.errors import FoundExpectedError

Quality: TypeAlias = int
"""`level | reason | reason …`; 0 is good."""

GOOD: Final = 0
UNCERTAIN: Final = 1 << 16
BAD: Final = 2 << 16
LEVEL_MASK: Final = 3 << 16

# Reasons. Names as in IEC 60870-5-101 §7.2.6 and OPC UA Part 8, if these have one.
COMM_LOST: Final = 1 << 0  # the device, or the connection to it, is lost
OUT_OF_RANGE: Final = 1 << 1  # the value is outside the tag's `range`
INVALID: Final = 1 << 2  # the device says that it has no value (NaN, a value in `invalid`)
SUBSTITUTED: Final = 1 << 3
BLOCKED: Final = 1 << 4
OVERFLOW: Final = 1 << 5
STALE: Final = 1 << 6  # the last reading is too old, or with NOT_YET_READ the first is overdue
CLOCK_NOT_SYNCHRONISED: Final = 1 << 7
NO_SUCH_ADDRESS: Final = 1 << 8  # the device responds, but has no such address
DEVICE_FAILURE: Final = 1 << 9  # the device reports a fault of its own
CONFIG_FAULT: Final = 1 << 10  # the device always rejects the request: wrong type or table
NOT_YET_READ: Final = 1 << 11  # nothing was read since the start
# time quality: the timestamp was corrected after the gateway's clock was synchronised
DATED_LATER: Final = 1 << 12
DISAGREE: Final = 1 << 13  # redundant sensors report different values
PARTIAL: Final = 1 << 14  # an aggregate's interval is only partly covered by data
SPAN_START: Final = 1 << 15  # time quality: the timestamp is the start of the value's aggregation interval
POSSIBLE_REPEAT: Final = 1 << 18  # the value is correct, but its event may have been delivered before

DISABLED: Final = BAD | COMM_LOST | BLOCKED  # the quality of a disabled device's tags
OVERDUE: Final = BAD | STALE | NOT_YET_READ  # the first reading has not come in time
REPLACED: Final = UNCERTAIN | SUBSTITUTED | PARTIAL  # an expression has replaced or omitted an input

REASON_NAMES: Final[dict[int, str]] = {
    COMM_LOST: "comm-lost",
    OUT_OF_RANGE: "out-of-range",
    INVALID: "invalid",
    SUBSTITUTED: "substituted",
    BLOCKED: "blocked",
    OVERFLOW: "overflow",
    STALE: "stale",
    CLOCK_NOT_SYNCHRONISED: "clock-not-synchronised",
    NO_SUCH_ADDRESS: "no-such-address",
    DEVICE_FAILURE: "device-failure",
    CONFIG_FAULT: "config-fault",
    NOT_YET_READ: "not-yet-read",
    DATED_LATER: "dated-later",
    DISAGREE: "disagree",
    PARTIAL: "partial",
    SPAN_START: "span-start",
    POSSIBLE_REPEAT: "possible-repeat",
}
_LEVEL_NAMES: Final[dict[int, str]] = {GOOD: "good", UNCERTAIN: "uncertain", BAD: "bad"}
_NOT_OF_VALUE: Final = CLOCK_NOT_SYNCHRONISED | POSSIBLE_REPEAT


def level(quality: Quality) -> Quality:
    """Return the level of a quality: GOOD, UNCERTAIN or BAD."""
    return quality & LEVEL_MASK


def of_value(quality: Quality) -> Quality:
    """Return the quality of the value alone, for receivers that get no timestamp.

    An unsynchronised device clock makes only the time uncertain, and a possible repeat only the event.
    """
    if not quality & _NOT_OF_VALUE:
        return quality
    rest = quality & ~_NOT_OF_VALUE
    return GOOD if rest == UNCERTAIN else rest


def as_possible_repeat(quality: Quality) -> Quality:
    """Return the quality of a value that may have been delivered before.

    Plain `UNCERTAIN` is unchanged, because `of_value` would make it good.
    """
    return quality if quality == UNCERTAIN else worst(quality, UNCERTAIN | POSSIBLE_REPEAT)


def is_good(quality: Quality) -> bool:
    """Return whether the level is good."""
    return not quality & LEVEL_MASK


def is_bad(quality: Quality) -> bool:
    """Return whether the level is bad, which means that there is no value."""
    return bool(quality & BAD)


def is_awaited(quality: Quality) -> bool:
    """Return whether the first reading is missing, but not overdue yet."""
    return quality & (NOT_YET_READ | STALE) == NOT_YET_READ


def worst(first: Quality, second: Quality) -> Quality:
    """Return the worse of two levels, combined with the reasons of both."""
    return max(first & LEVEL_MASK, second & LEVEL_MASK) | ((first | second) & ~LEVEL_MASK)


@functools.lru_cache(maxsize=1024)
def describe(quality: Quality) -> str:
    """Format a quality for users: `good`, `bad/comm-lost`, `uncertain/out-of-range+substituted`."""
    reasons = "+".join(name for bit, name in REASON_NAMES.items() if quality & bit)
    name = _LEVEL_NAMES[quality & LEVEL_MASK]
    return f"{name}/{reasons}" if reasons else name


def parse(text: str) -> Quality:
    """Parse a quality as formatted by `describe`. Raises ValueError."""
    name, _, reasons = text.partition("/")
    levels = {label: bits for bits, label in _LEVEL_NAMES.items()}
    if name not in levels:
        raise FoundExpectedError(repr(text), f"{', '.join(levels)}, with optional reasons after a '/'")
    reason_bits = {label: bits for bits, label in REASON_NAMES.items()}
    quality = levels[name]
    for reason in reasons.split("+") if reasons else ():
        if reason not in reason_bits:
            raise FoundExpectedError(f"the reason {reason!r}", f"one of {', '.join(reason_bits)}")
        quality |= reason_bits[reason]
    return quality
