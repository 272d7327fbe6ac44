"""Converts HL7 v2 timestamps (DTM) such as `200808151030-0700`.

Their length gives their precision, which is preserved.
"""

from __future__ import annotations

import re
from calendar import monthrange
from functools import lru_cache
from typing import Final

_DTM: Final = re.compile(
    r"(\d{4})(?:(\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(\.\d{1,4})?)?)?)?)?)?(?:([+-]\d{4}|Z)|\+)?",
    re.ASCII,
)
_ISO: Final = re.compile(
    r"(\d{4})(?:-(\d\d)(?:-(\d\d)(?:T(\d\d)(?::(\d\d)(?::(\d\d)(\.\d+)?)?)?(Z|[+-]\d\d:\d\d)?)?)?)?", re.ASCII
)
_LIMITS: Final = ((1, 12), (1, 31), (0, 23), (0, 59), (0, 59))


@lru_cache(maxsize=16)  # the results of a message usually have the same time
def to_iso(text: str) -> str:
    """Convert a timestamp to ISO 8601, such as `2008-08-15T10:30-07:00`.

    Also accept `Z` for UTC and a `+` without an offset, which some senders write.
    Raises ValueError with a message for the user.
    """
    match = _DTM.fullmatch(text)
    if match is None or not _is_valid_time(match[1], match.groups()[1:6]):
        raise ValueError("expected a time such as 20080815 or 20080815103000-0700")
    year, month, day, hour, minute, second, fraction, zone = match.groups()
    date = "-".join(filter(None, (year, month, day)))
    if hour is None:
        return date
    zone = "+0000" if zone == "Z" else zone
    time = ":".join(filter(None, (hour, minute, second)))
    return f"{date}T{time}{fraction or ''}{f'{zone[:3]}:{zone[3:]}' if zone else ''}"


def from_iso(text: str) -> str:
    """Convert an ISO 8601 time to a timestamp such as `200808151030-0700`, with at most four fractional
    digits.

    Raises ValueError with a message for the user.
    """
    match = _ISO.fullmatch(text)
    if match is None or not _is_valid_time(match[1], match.groups()[1:6]):
        raise ValueError("expected a time such as 2008-08-15 or 2008-08-15T10:30:00-07:00")
    *digits, fraction, zone = match.groups()
    offset = "+0000" if zone == "Z" else (zone or "").replace(":", "")
    return "".join(filter(None, digits)) + (fraction or "")[:5] + offset


def _is_valid_time(year: str, numbers: tuple[str | None, ...]) -> bool:
    pairs = zip(numbers, _LIMITS, strict=True)
    if year == "0000" or not all(
        number is None or low <= int(number) <= high for number, (low, high) in pairs
    ):
        return False
    month, day = numbers[:2]
    return day is None or int(day) <= monthrange(int(year), int(month or 1))[1]
