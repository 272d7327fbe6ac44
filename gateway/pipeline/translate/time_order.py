"""Compare two times of a document, for the `$later` condition of map bodies."""

from __future__ import annotations

import re
from datetime import datetime
from typing import Final

_TIME: Final = re.compile(
    r"(\d{4})(?:-?(\d\d)(?:-?(\d\d)(?:T?(\d\d)(?::?(\d\d)(?::?(\d\d)(?:\.\d+)?)?)?)?)?)?(Z|[+-]\d\d:?\d\d)?",
    re.ASCII,
)


def is_later(first: str, second: str) -> bool:
    """Return whether both are times, in ISO 8601 or as YYYYMMDDHHMMSS, and the first is later.

    Unless both have an hour and a zone, only the parts of the date that both have are compared.
    """
    match, other = _TIME.fullmatch(first), _TIME.fullmatch(second)
    if match is None or other is None:
        return False
    instant, other_instant = _instant(match), _instant(other)
    if instant and other_instant:
        return instant > other_instant
    common = [number for number in (1, 2, 3) if match[number] and other[number]]
    return [match[number] for number in common] > [other[number] for number in common]


def _instant(time: re.Match[str]) -> datetime | None:
    year, month, day, hour, minute, second, zone = time.groups()
    if not hour or not zone:
        return None
    try:
        return datetime.fromisoformat(f"{year}-{month}-{day}T{hour}:{minute or '00'}:{second or '00'}{zone}")
    except ValueError:  # a leap second, for example; the dates are compared instead
        return None
