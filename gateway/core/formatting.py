"""Formatting of sizes, durations, times, counts and long texts."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from datetime import UTC, datetime, tzinfo


def duration(seconds: float) -> str:
    """Format a duration, such as `0.2 s`, `59 s`, `12 min`, `3.5 h` or `9 d`."""
    if seconds < 9.95:
        return f"{max(seconds, 0.0):.1f} s"
    if seconds < 120:
        return f"{seconds:.0f} s"
    if seconds < 7200:
        return f"{seconds / 60:.0f} min"
    if seconds < 172_800:
        return f"{seconds / 3600:.1f} h"
    return f"{seconds / 86_400:.0f} d"


def rate(per_second: float) -> str:
    """Format a rate, such as `0.4`, `12` or `12.3 k`."""
    if per_second < 9.95:
        return f"{per_second:.1f}"
    return count(round(per_second))


def count(number: int) -> str:
    """Format a count, such as `999`, `12.3 k` or `4.5 M`."""
    if number < 10_000:
        return str(number)
    if number < 1_000_000:
        return f"{number / 1000:.1f} k"
    return f"{number / 1_000_000:.1f} M"


def size(size_bytes: float, *, is_estimate: bool = False) -> str:
    """Format a size in decimal units, such as `0 B` or `1.2 MB`.

    An estimate has at most three significant digits.
    """
    for unit in ("B", "kB", "MB", "GB", "TB"):
        if size_bytes < 1000 or unit == "TB":
            break
        size_bytes /= 1000
    digits = ".3g" if is_estimate else ".0f" if unit == "B" else ".1f"
    return f"{size_bytes:{digits}} {unit}"


def rfc3339(wall_ns: int) -> str:
    """Return nanoseconds since 1970 as `2026-05-01T12:00:00.123Z`. Programs read this format."""
    seconds, rest_ns = divmod(wall_ns, 1_000_000_000)
    return f"{_format_seconds(seconds)}.{rest_ns // 1_000_000:03d}Z"


@functools.lru_cache(maxsize=1024)  # thousands of rows have few different seconds
def _format_seconds(seconds: int) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}"


def zoned_time(moment: datetime | str, zone: tzinfo) -> str:
    """Return a time as `2026-05-01 14:00:00+02:00`. Raises `ValueError` for a text that is not RFC 3339."""
    parsed = datetime.fromisoformat(moment) if isinstance(moment, str) else moment
    return parsed.astimezone(zone).isoformat(sep=" ", timespec="seconds")


def local_minute(time_ms: int) -> str:
    """Return milliseconds since 1970 as `2026-05-01 14:00`, in this machine's time zone."""
    return f"{datetime.fromtimestamp(time_ms / 1000).astimezone():%Y-%m-%d %H:%M}"


def range_text(low: float | None, high: float | None) -> str:
    """Format a range as `0 to 10`, `at most 10` or `at least 0`."""
    if low is None:
        return "any number" if high is None else f"at most {exact(high)}"
    return f"at least {exact(low)}" if high is None else f"{exact(low)} to {exact(high)}"


def format_count(number: int, noun: str) -> str:
    """Format a count with a noun whose plural ends in s: `1 frame`, `12 frames`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def truncate(text: str, characters: int) -> str:
    """Truncate a text to `characters`, appending `…` if anything was cut."""
    return text if len(text) <= characters else f"{text[:characters]}…"


def first_few(names: Sequence[str], names_max: int) -> str:
    """List the first names and count the rest: `a, b, c and 4 more`."""
    more = len(names) - names_max
    return ", ".join(names[:names_max]) + (f" and {more} more" if more > 0 else "")


def exact(number: float) -> str:
    """Format a number with all its digits, such as a limit: 1234567, where `:g` gives 1.23457e+06."""
    if isinstance(number, int) or (number.is_integer() and abs(number) <= 2**53):
        return str(int(number))
    return f"{number:.15g}"  # 15 digits survive any float


def rounded(number: float, *, digits: int = 6) -> str:
    """Format a value with `digits` significant digits, or with two decimals if that is more precise."""
    if isinstance(number, int) or abs(number) >= 2**52:  # larger floats are integers
        return exact(number)
    if abs(number) >= 10 ** (digits - 3):
        return f"{number:.2f}".rstrip("0").rstrip(".")
    return f"{number:.{digits}g}"
