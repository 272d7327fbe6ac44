"""Decodes the application layer of a response (EN 13757-3): the header and the data records."""

from __future__ import annotations

import math
import struct
from datetime import date, time
from typing import Final, NamedTuple

from drivers.mbus.wire.codes import PLAIN_TEXT, Kind, Meaning, meaning_of
from gateway.kit.driver import GatewayError, Quality, Value, quality, shortest_singles

CI_ERROR, CI_VARIABLE, CI_FIXED = 0x70, 0x72, 0x73
MORE_RECORDS: Final = 0x1F
INVALID: Final = quality.BAD | quality.INVALID
FAILED: Final = quality.BAD | quality.DEVICE_FAILURE
_MANUFACTURER_DATA, _FILLER = 0x0F, 0x2F
_EXTENSIONS_MAX: Final = 10
_REAL, _VARIABLE = 5, 13  # data fields of a DIF
_SIZES: Final = (0, 1, 2, 3, 4, 4, 6, 8, 0, 1, 2, 3, 4, 0, 6)
_EXACT_MAX: Final = 2**53
_APPLICATION_ERRORS: Final = {
    1: "unimplemented CI field", 2: "buffer too long", 3: "too many records", 4: "premature end of record",
    5: "more than 10 DIFEs", 6: "more than 10 VIFEs", 8: "it is busy", 9: "too many readouts",
}  # fmt: skip
# The units of the fixed structure, as the VIBs that mean the same. Its codes ascend by decades, and the
# VIFE FD multiplies by 1000.
_FIXED_UNITS: Final = {
    first + n: bytes((0x80 | vif + n % 3, *[0xFD] * (n // 3), 0))
    for first, vif in ((0x02, 0x03), (0x0B, 0x0B), (0x14, 0x2B), (0x1D, 0x33), (0x26, 0x10), (0x2F, 0x38))
    for n in range(9)
} | {0x38: b"\x64", 0x39: b"\x6e", 0x3F: b"\xfd\x3a"}


class TelegramError(GatewayError):
    """An intact frame gives no values. `quality` is that of the meter's tags."""

    def __init__(self, reason: str, tag_quality: Quality = INVALID) -> None:
        super().__init__(reason)
        self.quality: Final = tag_quality


class Record(NamedTuple):
    """A value under the name of its meaning. `reason` explains a quality that is not good."""

    name: str
    value: Value
    quality: Quality = quality.GOOD
    reason: str = ""


class Telegram(NamedTuple):
    """One response. `secondary` has 16 hexadecimal digits: number, manufacturer, version and medium."""

    address: int
    secondary: str
    status: int
    records: list[Record]
    has_more: bool = False
    vendor_data: bytes = b""

    @property
    def number(self) -> str:
        """The identification number, which is usually printed on the meter."""
        return self.secondary[:8]

    @property
    def manufacturer(self) -> str:
        """The three letters of the manufacturer, or an empty string."""
        code = int.from_bytes(bytes.fromhex(self.secondary[8:12]), "little")
        letters = "".join(chr(64 + (code >> shift & 31)) for shift in (10, 5, 0))
        return letters if letters.isalpha() else ""

    @property
    def medium(self) -> int:
        """The device type."""
        return int(self.secondary[14:], 16)


def parse_telegram(body: bytes) -> Telegram:
    """Decode the result of `find_response`. Raises `TelegramError`, also if just one record is malformed."""
    address, ci, data = body[1], body[2], body[3:]
    if ci == CI_ERROR:
        cause = _APPLICATION_ERRORS.get(data[0] if data else 0, "unspecified")
        raise TelegramError(f"the meter reports an application error: {cause}", FAILED)
    if ci == CI_FIXED:
        return _parse_fixed(address, data)
    if ci != CI_VARIABLE:
        raise TelegramError(f"found a response with the CI field {ci:02X}h, expected 72h or 73h")
    if len(data) < 12:
        raise TelegramError(f"found a header of {len(data)} bytes, expected 12")
    # Older meters put anything into this field, and converters leave it when they decrypt.
    if 2 <= data[11] & 0x1F <= 15 and data[12:14] != b"\x2f\x2f":
        raise TelegramError(f"found data in security mode {data[11] & 0x1F}, expected it without encryption")
    try:
        records, rest = _parse_records(data, 12)
    except IndexError:
        raise TelegramError("the telegram ends within a record") from None
    secondary = (data[3::-1] + data[4:8]).hex().upper()
    return Telegram(address, secondary, data[9], records, rest[:1] == b"\x1f", rest[1:])


def _parse_fixed(address: int, data: bytes) -> Telegram:
    """Decode the two counters of the fixed structure, which EN 1434-3 defined."""
    if len(data) != 16:
        raise TelegramError(f"found a fixed structure of {len(data)} bytes, expected 16")
    status, medium = data[5], data[6] >> 6 | data[7] >> 6 << 2
    if medium > 9:
        raise TelegramError("found counters with the most significant byte first, expected the opposite")
    dif, records = (0x04 if status & 1 else 0x0C) | (0x40 if status & 2 else 0), []
    first, second = data[6] & 0x3F, data[7] & 0x3F
    later = (dif | 0x40, first) if second == 0x3E else (dif, second)  # "the same, but historic"
    for field, unit, raw in ((dif, first, data[8:12]), (*later, data[12:])):
        records += _parse_records(bytes((field,)) + _FIXED_UNITS.get(unit, bytes((0xFF, unit))) + raw, 0)[0]
    return Telegram(address, f"{data[3::-1].hex().upper()}000000{medium:02X}", status & 0xFC, records)


def _end_of_block(data: bytes, start: int, extensions_max: int = _EXTENSIONS_MAX) -> int:
    """Return the position after a DIF or VIF and its extensions."""
    end = start
    while data[end] & 0x80:
        end += 1
    if end - start > extensions_max:
        raise TelegramError(
            f"found a record with {end - start} extensions, expected at most {extensions_max}"
        )
    return end + 1


def _read_vib(data: bytes, start: int) -> tuple[bytes, bytes, int]:
    """Return a VIB, its plain text, and the position after both."""
    if data[start] == 0x80 | PLAIN_TEXT:
        # The standard puts the text after the VIFEs, but many meters put it before them.
        after = start + 2 + data[start + 1]
        text = data[start + 2 : after]
        if after < len(data) and text and text.decode("latin-1").isprintable():
            end = _end_of_block(data, after, _EXTENSIONS_MAX - 1)
            return data[start : start + 1] + data[after:end], text, end
    end = _end_of_block(data, start)
    if data[start] & 0x7F != PLAIN_TEXT:
        return data[start:end], b"", end
    after = end + 1 + data[end]
    return data[start:end], data[end + 1 : after], after


def _variable_size(lvar: int) -> int:
    if lvar < 0xC0:
        return lvar
    if 0xE0 <= lvar < 0xF0 or (lvar < 0xE0 and lvar & 0x0F <= 9):
        return lvar & 0x0F
    if not 0xF0 <= lvar <= 0xF6:
        raise TelegramError(f"found the reserved length {lvar:02X}h in a record")
    return (16, 20, 24, 28, 32, 48, 64)[lvar - 0xF0]


def _parse_records(data: bytes, position: int) -> tuple[list[Record], bytes]:
    """Return the records, and the manufacturer's data with its DIF. Raises `IndexError` if one is cut off."""
    records = []
    while position < len(data):
        dif = data[position]
        field = dif & 0x0F
        if field == 0x0F:
            if dif in {_MANUFACTURER_DATA, MORE_RECORDS}:
                break
            if dif != _FILLER:
                raise TelegramError(f"found the reserved DIF {dif:02X}h")
            position += 1
            continue
        middle = _end_of_block(data, position)
        vib, text, start = _read_vib(data, middle)
        size, lvar = _SIZES[field], None
        if field == _VARIABLE:
            lvar = data[start]
            size, start = _variable_size(lvar), start + 1
        if start + size > len(data):
            raise IndexError
        is_text = lvar is not None and (lvar < 0xC0 or (lvar >= 0xE0 and size > 8))
        meaning = meaning_of(data[position:middle], vib, text, is_text)
        position = start + size
        records.append(_record(meaning, field, lvar, data[start:position]))
    return records, data[position:]


def _record(meaning: Meaning, field: int, lvar: int | None, raw: bytes) -> Record:
    if meaning.error:
        return Record(meaning.name, None, FAILED, meaning.error)
    if (value := _value(meaning, field, lvar, raw)) is None:
        return Record(
            meaning.name, None, INVALID, f"the meter has no valid value: {raw[::-1].hex() or 'empty'}"
        )
    if meaning.is_standard:
        return Record(meaning.name, value)
    return Record(meaning.name, value, quality.UNCERTAIN, "only the manufacturer knows what it means")


def _value(meaning: Meaning, field: int, lvar: int | None, raw: bytes) -> Value:
    """Return the value, or None if the data marks it as invalid or does not fit the meaning."""
    kind, is_bcd = meaning.kind, field > 8 if lvar is None else 0xC0 <= lvar < 0xE0
    if lvar is not None and lvar < 0xC0:
        return raw[::-1].decode("latin-1").strip("\0 ")
    if not raw:
        return None
    if kind is Kind.DATE:
        return None if is_bcd or field == _REAL else _date(raw)
    if kind is Kind.TEXT and field != _REAL:
        return raw[::-1].hex().upper() if is_bcd or len(raw) > 8 else str(int.from_bytes(raw, "little"))
    if field == _REAL:
        is_scaled = kind is Kind.MEASUREMENT or kind is Kind.DURATION
        single: float = struct.unpack("<f", raw)[0]
        if not (is_scaled and math.isfinite(single)):
            return None
        return float(f"{shortest_singles([single])[0] * meaning.numerator / meaning.denominator:.12g}")
    if is_bcd:
        digits = raw[::-1].hex()
        is_negative = digits[0] == "f" if lvar is None else lvar >= 0xD0
        if not (digits := digits[1:] if is_negative and lvar is None else digits).isdecimal():
            return None
        number = -int(digits) if is_negative else int(digits)
    else:
        number = int.from_bytes(raw, "little", signed=kind is not Kind.INTEGER)
        if number == -1 << 8 * len(raw) - 1:  # "invalid" of type B
            return None
    if kind is Kind.INTEGER:
        return number if number < 2**63 else None
    return number * meaning.numerator / meaning.denominator if abs(number) <= _EXACT_MAX else None


def _date(raw: bytes) -> str | None:
    """Return the types G, J, F and I of annex A in ISO 8601. They are in the meter's own time."""
    try:
        match len(raw):
            case 2:
                return _day(raw, 0)
            case 3:
                return time(raw[2] & 0x1F, raw[1] & 0x3F, raw[0] & 0x3F).isoformat()
            case 4 if not raw[0] & 0x80:
                return f"{_day(raw[2:], raw[1] >> 5 & 3)}T{time(raw[1] & 0x1F, raw[0] & 0x3F)}"
            case 6 if not raw[1] & 0x80:
                return f"{_day(raw[3:], 0)}T{time(raw[2] & 0x1F, raw[1] & 0x3F, raw[0] & 0x3F)}"
    except ValueError:  # not set yet, or "every year"
        return None
    return None


def _day(raw: bytes, century: int) -> str:
    year = raw[0] >> 5 | raw[1] >> 4 << 3
    if year > 99:
        raise ValueError(year)
    century = century or int(year <= 80)
    return date(1900 + 100 * century + year, raw[1] & 0x0F, raw[0] & 0x1F).isoformat()
