"""Converts DNP3 timestamps, which are UTC milliseconds since 1970, as in Wireshark and opendnp3.

An absolute time carries no quality. An unreliable clock is indicated for the whole outstation (IIN1.4,
NEED_TIME), or by an unsynchronised common time of occurrence (g51v2).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.core import quality as q
from gateway.core.quality import Quality

UNSYNCHRONISED_TIME: Final[Quality] = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
TIME_MS_MAX: Final = (1 << 48) - 1
_MS_NS: Final = 1_000_000
_BEYOND_MS: Final = (1 << 63) // _MS_NS


def time_ns(ms: int) -> int | None:
    """Convert a DNP3 time to ns since 1970 UTC. Return None for 0, which means that the time is unknown.

    Also return None from the year 2262 on, which does not fit in 64-bit nanoseconds and cannot be correct.
    """
    return ms * _MS_NS if 0 < ms < _BEYOND_MS else None


def times_ns(times_ms: Iterable[int]) -> list[int | None]:
    """Convert a column of times as `time_ns` does."""
    return [ms * _MS_NS if 0 < ms < _BEYOND_MS else None for ms in times_ms]


def time_ms(ns: int) -> int:
    """Convert ns since 1970 to a DNP3 time, clamped to its 48-bit range."""
    return min(max(ns // _MS_NS, 0), TIME_MS_MAX)
