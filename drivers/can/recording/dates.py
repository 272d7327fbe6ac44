"""Parses the localised dates in the headers of recordings."""

from __future__ import annotations

import datetime
import re
from typing import Final

_TIME: Final = re.compile(r"\b(\d{1,2}):(\d{2}):(\d{2})(?:[.,](\d+))?")
_YEAR: Final = re.compile(r"\b(\d{4})\b")
_NUMERIC: Final = re.compile(r"\b(\d{1,4})([./-])(\d{1,2})\2(\d{1,4})\b")
_AFTERNOON: Final = re.compile(r"\b[ap]\.?m\b", re.IGNORECASE)

_MONTHS: Final = (
    "jan gen ene",
    "feb fév fev",
    "mar mär mrz mars maa",
    "apr avr abr",
    "may mai mag mei maj",
    "jun juin giu",
    "jul juil lug",
    "aug aoû aou ago",
    "sep set",
    "oct okt ott out",
    "nov",
    "dec dez déc dic",
)
_MONTH_BY_NAME: Final = {name: index + 1 for index, names in enumerate(_MONTHS) for name in names.split()}
_LONGEST: Final = max(map(len, _MONTH_BY_NAME))


def parse_date(text: str) -> datetime.datetime | None:
    """Parse a date such as `Tue Jun 01 11:43:50.084 am 2021` into a naive datetime, or return None.

    A fraction of one or two digits is read as milliseconds, because python-can writes 84 ms as `.84`.
    """
    text = _fix_encoding(text)
    time = _TIME.search(text)
    if time is None:
        return None
    hour, minute, second = int(time[1]), int(time[2]), int(time[3])
    if (half := _AFTERNOON.search(text)) is not None:
        hour = hour % 12 + (12 if half[0][0] in "pP" else 0)
    fraction = time[4] or "0"
    microsecond = int(fraction) * 1000 if len(fraction) < 3 else int(fraction.ljust(6, "0")[:6])
    day = _day(text[: time.start()] + " " + text[time.end() :])
    if day is None:
        return None
    try:
        return datetime.datetime(*day, hour, minute, second, microsecond)  # noqa: DTZ001 - zone is unknown
    except ValueError:
        return None


def _day(text: str) -> tuple[int, int, int] | None:
    if (numeric := _NUMERIC.search(text)) is not None:
        first, mark, second, third = int(numeric[1]), numeric[2], int(numeric[3]), int(numeric[4])
        if first > 31:
            return first, second, third
        # Read 11.09.2002 as European and 9/11/2002 as American, unless the month would exceed 12.
        day, month_number = (second, first) if mark == "/" and first <= 12 else (first, second)
        return third, month_number, day
    year = _YEAR.search(text)
    # Use the last month name: `mar` is also Tuesday in French and Italian.
    months = [
        candidate
        for token in re.findall(r"[^\W\d_]+|\d+月", text)
        if (candidate := _month(token)) is not None
    ]
    month = months[-1] if months else None
    if year is None or month is None:
        return None
    rest = re.sub(r"\d+月", " ", text[: year.start()] + " " + text[year.end() :])
    day_text = re.search(r"\d{1,2}", rest)
    return None if day_text is None else (int(year[1]), month, int(day_text[0]))


def _month(token: str) -> int | None:
    if token.endswith("月") and token[:-1].isdecimal():
        return int(token[:-1])
    token = token.lower()
    lengths = range(min(_LONGEST, len(token)), 2, -1)
    return next((_MONTH_BY_NAME[token[:size]] for size in lengths if token[:size] in _MONTH_BY_NAME), None)


def _fix_encoding(text: str) -> str:
    """Decode surrogate-escaped bytes as Latin-1 if they are not valid UTF-8, as in `Mär`."""
    try:
        return text.encode("utf-8", "surrogateescape").decode()
    except UnicodeError:
        return text.encode("utf-8", "surrogateescape").decode("latin-1")
