"""Binary time 2a: CP56Time2a, CP24Time2a and CP16Time2a (IEC 60870-5-101 §7.2.6.18 to §7.2.6.20).

A time tag holds civil time in a zone that only the station's configuration specifies. This module does not
assume one.
"""

from __future__ import annotations

import datetime
import struct
from typing import Final, NamedTuple

CP24_SIZE: Final = 3
MILLISECONDS_MAX: Final = 59_999
CENTURY: Final = 2000  # a time tag has a two-digit year

_CP56: Final = struct.Struct("<HBBBBB")
_CP24: Final = struct.Struct("<HB")
_EPOCH_DAY: Final = datetime.date(1970, 1, 1).toordinal()
_DAY_MS: Final = 86_400_000


class Cp56Time2a(NamedTuple):
    """The raw fields of a seven-octet time tag, which need not form a valid date.

    `reserved` holds the unused bits.
    """

    millisecond: int  # 0..59999, including the seconds; 16 bits
    minute: int
    hour: int
    day: int
    month: int
    year: int  # two digits, 0..99
    day_of_week: int = 0  # 1 Monday to 7 Sunday; 0 not used
    invalid: bool = False  # IV
    substituted: bool = False  # GEN: not genuine
    summer: bool = False  # SU
    reserved: int = 0  # hour octet bits 5..6, month octet bits 4..7, year octet bit 7: 7 bits in this order

    def civil_ms(self) -> int | None:
        """Return the civil time in milliseconds since 1970-01-01, or None if the fields are not a valid date
        and time.

        SU is ignored, because summer time is handled by the time zone. `invalid` is ignored too.
        """
        if self.millisecond > MILLISECONDS_MAX or self.minute > 59 or self.hour > 23 or self.year > 99:
            return None
        try:
            day = datetime.date(CENTURY + self.year, self.month, self.day).toordinal() - _EPOCH_DAY
        except ValueError:
            return None
        return day * _DAY_MS + self.hour * 3_600_000 + self.minute * 60_000 + self.millisecond


class Cp24Time2a(NamedTuple):
    """A three-octet time tag: minutes and milliseconds within an hour that must be inferred from context."""

    millisecond: int  # 0..59999, including the seconds; 16 bits
    minute: int
    invalid: bool = False
    substituted: bool = False


def decode_cp56(octets: bytes) -> Cp56Time2a:
    """Decode a CP56Time2a. Any seven octets are accepted."""
    millisecond, minute, hour, day, month, year = _CP56.unpack(octets)
    return Cp56Time2a(
        millisecond,
        minute & 0x3F,
        hour & 0x1F,
        day & 0x1F,
        month & 0x0F,
        year & 0x7F,
        day >> 5,
        bool(minute & 0x80),
        bool(minute & 0x40),
        bool(hour & 0x80),
        (hour & 0x60) >> 5 | (month & 0xF0) >> 2 | (year & 0x80) >> 1,
    )


def encode_cp56(tag: Cp56Time2a) -> bytes:
    """Encode a CP56Time2a as seven octets. Raises ValueError if a field does not fit its bits."""
    for name, value, limit in (
        ("millisecond", tag.millisecond, 0xFFFF), ("minute", tag.minute, 0x3F), ("hour", tag.hour, 0x1F),
        ("day", tag.day, 0x1F), ("month", tag.month, 0x0F), ("year", tag.year, 0x7F),
        ("day of week", tag.day_of_week, 7), ("reserved", tag.reserved, 0x7F),
    ):  # fmt: skip
        if not 0 <= value <= limit:
            raise ValueError(f"CP56Time2a {name}: found {value}, expected 0..{limit}")
    reserved = tag.reserved
    return _CP56.pack(
        tag.millisecond,
        tag.minute | tag.invalid << 7 | tag.substituted << 6,
        tag.hour | tag.summer << 7 | (reserved & 0x03) << 5,
        tag.day | tag.day_of_week << 5,
        tag.month | (reserved & 0x3C) << 2,
        tag.year | (reserved & 0x40) << 1,
    )


def cp56_of_civil_ms(
    civil_ms: int, *, invalid: bool = False, substituted: bool = False, summer: bool = False
) -> Cp56Time2a:
    """Return the time tag, including the day of the week, for a civil time in milliseconds since 1970-01-01.

    Raises ValueError for a time outside 2000 to 2099.
    """
    days, rest = divmod(civil_ms, _DAY_MS)
    date = datetime.date.fromordinal(_EPOCH_DAY + days)
    if not CENTURY <= date.year < CENTURY + 100:
        raise ValueError(f"CP56Time2a: found the year {date.year}, expected {CENTURY} to {CENTURY + 99}")
    hour, rest = divmod(rest, 3_600_000)
    minute, millisecond = divmod(rest, 60_000)
    return Cp56Time2a(
        millisecond, minute, hour, date.day, date.month, date.year - CENTURY, date.isoweekday(),
        invalid, substituted, summer,
    )  # fmt: skip


def decode_cp24(octets: bytes) -> Cp24Time2a:
    """Decode a CP24Time2a. Any three octets are accepted."""
    millisecond, minute = _CP24.unpack(octets)
    return Cp24Time2a(millisecond, minute & 0x3F, bool(minute & 0x80), bool(minute & 0x40))
