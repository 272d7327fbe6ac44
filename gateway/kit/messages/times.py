"""Parses the time field of a message."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, tzinfo
from decimal import Decimal
from typing import Any, Final

from gateway.kit.messages.values import describe

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_NUMBER: Final = re.compile(r"[0-9]{1,19}(\.[0-9]{1,18})?")
_DATE_AND_TIME: Final = re.compile(r"\d{4}-?\d\d-?\d\d[T ]\d\d:?\d\d(?::?\d\d(?:[.,]\d{6}(\d{1,3}))?)?")
_TIME_END_NS: Final = 1 << 63  # in the year 2262
# (upper bound, nanoseconds per unit). The ranges do not overlap for times from 1973 on.
_UNITS: Final = ((10**11, 10**9), (10**14, 10**6), (10**17, 10**3), (_TIME_END_NS, 1))
_EPOCH_MIN_S: Final = 10**8  # March 1973; a smaller number is an uptime or a counter


def parse_time(value: Any, zone: tzinfo, near_ns: int) -> int:
    """Return a time in nanoseconds since 1970. Raises ValueError.

    `value` is ISO 8601 text, a CBOR or MessagePack timestamp, or s, ms, µs or ns since 1970 as a number or
    text. A time without an offset is in `zone`. If it occurs twice there, `near_ns` decides.
    """
    time_ns = -1
    if value.__class__ is int or value.__class__ is float:
        time_ns = _from_number(value)
    elif isinstance(value, str):
        time_ns = _from_text(value.strip().upper(), zone, near_ns)
    elif isinstance(value, datetime):
        time_ns = _from_datetime(value, zone, near_ns)
    if not 0 < time_ns < _TIME_END_NS:
        raise ValueError(
            f"found {describe(value)}, expected a time such as 2026-05-01T12:00:00Z, or s, ms, µs or ns "
            "since 1970"
        )
    return time_ns


def _from_number(number: float | Decimal) -> int:
    if number >= _EPOCH_MIN_S:
        for bound, unit_ns in _UNITS:
            if number < bound:
                return int((Decimal(repr(number)) if isinstance(number, float) else number) * unit_ns)
    return -1


def _from_text(text: str, zone: tzinfo, near_ns: int) -> int:
    if match := _DATE_AND_TIME.match(text):
        try:
            moment = datetime.fromisoformat(text.replace(" UTC", "Z"))
        except ValueError:
            return -1
        return _from_datetime(moment, zone, near_ns) + (int(match[1].ljust(3, "0")) if match[1] else 0)
    return _from_number(Decimal(text)) if _NUMBER.fullmatch(text) else -1


def _from_datetime(moment: datetime, zone: tzinfo, near_ns: int) -> int:
    if moment.tzinfo is not None:
        return (moment - _EPOCH) // _MICROSECOND * 1000
    first, second = (_from_datetime(moment.replace(tzinfo=zone, fold=fold), zone, 0) for fold in (0, 1))
    return first if abs(first - near_ns) <= abs(second - near_ns) else second
