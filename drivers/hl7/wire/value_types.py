"""The HL7 v2 data types whose values are validated: numbers and times (chapter 2A, "Data types")."""

from __future__ import annotations

import calendar
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

_NUMBER: Final = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)", re.ASCII)
_DATE: Final = re.compile(r"(\d{4})(?:(\d\d)(?:(\d\d))?)?", re.ASCII)
_CLOCK: Final = r"([01]\d|2[0-3])(?:[0-5]\d(?:[0-5]\d(?:\.\d{1,4})?)?)?"
_ZONE: Final = r"(?:[+-](?:0\d|1[0-4])[0-5]\d)?"
_TIME: Final = re.compile(_CLOCK + _ZONE, re.ASCII)
_MOMENT: Final = re.compile(rf"(\d{{4,8}})(?:(?<=\d{{8}}){_CLOCK})?{_ZONE}", re.ASCII)


class ValueType(NamedTuple):
    """A data type: its validity predicate and its description."""

    is_valid: Callable[[str], bool]
    expected: str  # the description used in messages


def is_number(text: str) -> bool:
    """Return whether text is a valid NM: digits with an optional sign and decimal point."""
    return _NUMBER.fullmatch(text) is not None


def is_date(text: str) -> bool:
    """Return whether text is a valid DT: YYYY[MM[DD]], and an existing date."""
    match = _DATE.fullmatch(text)
    if match is None:
        return False
    year, month, day = (int(part) if part else 1 for part in match.groups())
    return year > 0 and 1 <= month <= 12 and 1 <= day <= calendar.monthrange(year, month)[1]


def is_time(text: str) -> bool:
    """Return whether text is a valid TM: HH[MM[SS[.SSSS]]][+/-ZZZZ]."""
    return _TIME.fullmatch(text) is not None


def is_timestamp(text: str) -> bool:
    """Return whether text is a valid TS or DTM: YYYY[MM[DD[HH[MM[SS[.S[S[S[S]]]]]]]]][+/-ZZZZ]."""
    match = _MOMENT.fullmatch(text)
    return match is not None and is_date(match[1])


def is_count(text: str) -> bool:
    """Return whether text is a valid SI: an integer from 0 to 9999."""
    return text.isascii() and text.isdigit() and len(text) <= 4


_MOMENT_TYPE: Final = ValueType(is_timestamp, "a time such as 20260131 or 20260131080500+0100")
VALUE_TYPES: Final[Mapping[str, ValueType]] = {
    "NM": ValueType(is_number, "a number such as 4.1"),
    "DT": ValueType(is_date, "a date such as 20260131"),
    "TM": ValueType(is_time, "a time of day such as 0805"),
    "TS": _MOMENT_TYPE,
    "DTM": _MOMENT_TYPE,
    "SI": ValueType(is_count, "an integer from 0 to 9999"),
}
