"""Parses times entered by users: `now`, `-2h`, RFC 3339, or a date and time in the machine's zone."""

from __future__ import annotations

import datetime
import re
from typing import Final

from pydantic_core import PydanticCustomError

from gateway.config.parsing.scalars import format_value
from gateway.config.values import duration_ns

_LOST_PLUS: Final = re.compile(r"(.*\d) (\d\d:?\d\d)")  # an unescaped + in a URL is decoded as a space
_EPOCH: Final = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


def parse_time_ns(text: str, now_ns: int, zone: datetime.tzinfo | None = None) -> int:
    """Parse a time into nanoseconds since 1970, or 0 for earlier times. Raises `ValueError`.

    `zone` overrides the machine's time zone.
    """
    time_text = text.strip()
    if time_text == "now":
        return now_ns
    if time_text.startswith("-"):
        return max(now_ns - parse_length_ns(time_text[1:]), 0)
    try:
        moment = _parse_utc(time_text, zone)
    except (ValueError, OverflowError, OSError):
        raise ValueError(
            f"found {format_value(text)}, expected a time such as now, -2h, 2026-05-01, "
            "2026-05-01T12:00 (local "
            "time) or 2026-05-01T12:00:00Z"
        ) from None
    since = moment - _EPOCH
    return max((since.days * 86_400 + since.seconds) * 1_000_000_000 + since.microseconds * 1000, 0)


def parse_length_ns(text: str) -> int:
    """Parse a duration such as `90s` into nanoseconds. Raises `ValueError`."""
    try:
        return duration_ns(text.strip())
    except PydanticCustomError as error:
        raise ValueError(error.message()) from None


def _parse_utc(time_text: str, zone: datetime.tzinfo | None) -> datetime.datetime:
    try:
        moment = datetime.datetime.fromisoformat(time_text)
    except ValueError:
        lost = _LOST_PLUS.fullmatch(time_text)
        if lost is None:
            raise
        moment = datetime.datetime.fromisoformat(f"{lost[1]}+{lost[2]}")
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=zone)
    return moment.astimezone(datetime.UTC)  # a naive time is interpreted in the machine's zone
