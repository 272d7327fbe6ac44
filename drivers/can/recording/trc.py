"""Reader and writer for PCAN-View, PCAN-Explorer and PCAN-Trace text recordings (.trc), versions 1.0 to 2.1.

The columns follow PEAK's "CAN TRC File Format" of 2020-07-27.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Sequence
from decimal import Decimal, InvalidOperation
from typing import Final, TextIO

import msgspec

from drivers.can.recording.dates import parse_date
from drivers.can.recording.recorded import (
    LENGTH_CODES,
    FrameReader,
    ReaderNotes,
    Recorded,
    channel_number,
    make_identifier,
    wall_ns,
)
from drivers.can.wire.frame import (
    BIT_RATE_SWITCH,
    ERROR,
    ERROR_STATE,
    EXTENDED,
    EXTENDED_MASK,
    FD,
    FD_LENGTHS,
    REMOTE,
    STANDARD_MASK,
)

LOOKS_LIKE: Final = re.compile(r"\s*;(\$FILEVERSION|\$STARTTIME|#{10}|---)|\s*\d+\)\s+\d+", re.IGNORECASE)

_START: Final = re.compile(r"\s*;\s*\$STARTTIME\s*=\s*(\d{1,6}(?:[.,]\d*)?)\s*$", re.IGNORECASE)
_START_TEXT: Final = re.compile(r"\s*;\s*Start time:\s*(.+)", re.IGNORECASE)
_VERSION: Final = re.compile(r"\s*;\s*\$FILEVERSION\s*=\s*([\d.]+)", re.IGNORECASE)
_COLUMNS: Final = re.compile(r"\s*;\s*\$COLUMNS\s*=\s*([\w,]+)", re.IGNORECASE)

_DAYS_FROM: Final = datetime.datetime(1899, 12, 30, tzinfo=datetime.UTC)
_DAYS_TO_1970: Final = (datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC) - _DAYS_FROM).days
_NS_A_DAY: Final = 86_400 * 1_000_000_000

_FIXED_COLUMNS: Final = {
    "1.0": "NOILD",
    "1.1": "NOdILD",
    "1.2": "NOBdILD",
    "1.3": "NOBdIRLD",
    "2.0": "NOTIdlD",
}
"""The columns of each file version: N number, O offset in ms, B bus, d direction, T type, I identifier, R
reserved, L length code, l length, D data.
"""

_FLAGS: Final = {
    "DT": 0,
    "RR": REMOTE,
    "FD": FD,
    "FB": FD | BIT_RATE_SWITCH,
    "FE": FD | BIT_RATE_SWITCH | ERROR_STATE,
    "BI": FD | ERROR_STATE,
}


class _Columns(msgspec.Struct, frozen=True):
    """The index of each column in a line, or -1 if the file version lacks it."""

    offset: int
    identifier: int
    length: int
    data: int
    bus: int
    direction: int
    type: int
    has_length_code: bool

    @classmethod
    def from_letters(cls, letters: str) -> _Columns:
        """Build the indexes from column letters. Raises ValueError if a mandatory column is missing."""
        return cls(
            offset=letters.index("O"),
            identifier=letters.index("I"),
            length=max(letters.find("L"), letters.find("l")),
            data=letters.index("D"),
            bus=letters.find("B"),
            direction=letters.find("d"),
            type=letters.find("T"),
            has_length_code="L" in letters,
        )


def read(lines: Iterable[str], notes: ReaderNotes, zone: datetime.tzinfo) -> FrameReader:
    """Yield the frames in file order, skipping status lines and error counters."""
    start_ns, columns = 0, _Columns.from_letters(_FIXED_COLUMNS["1.0"])
    for number, line in enumerate(lines, 1):
        tokens = line.split()
        if not tokens:
            continue
        if tokens[0].startswith(";"):
            if (version := _VERSION.match(line)) is not None:
                columns = _Columns.from_letters(_FIXED_COLUMNS.get(version[1], _FIXED_COLUMNS["2.0"]))
            elif (declared := _COLUMNS.match(line)) is not None:
                try:
                    columns = _Columns.from_letters(declared[1].replace(",", ""))
                except ValueError:
                    notes.skip(number, line.strip(), "at least the columns O, I, L and D")
            elif not start_ns:
                start_ns = _start(line, zone)
            continue
        try:
            recorded = _frame(tokens, columns, start_ns)
        except (ValueError, IndexError, InvalidOperation):
            notes.skip(number, line.strip(), "the columns declared in the header")
            continue
        if recorded is not None:
            notes.uses_zone, notes.has_date = bool(start_ns), bool(start_ns)
            yield recorded


def _start(line: str, zone: datetime.tzinfo) -> int:
    """Return the start time in a header comment in ns since 1970, or 0 if it has none.

    `$STARTTIME` counts days since 1899-12-30 in local time.
    """
    if (days := _START.match(line)) is not None:
        local_ns = int(round((Decimal(days[1].replace(",", ".")) - _DAYS_TO_1970) * _NS_A_DAY, -3))
        seconds, rest_ns = divmod(local_ns, 1_000_000_000)
        local = datetime.datetime(1970, 1, 1, tzinfo=zone) + datetime.timedelta(seconds=seconds)
        return wall_ns(local) + rest_ns
    if (start_text := _START_TEXT.match(line)) is not None and (
        date := parse_date(start_text[1])
    ) is not None:
        return wall_ns(date.replace(tzinfo=zone))
    return 0


def _frame(tokens: Sequence[str], columns: _Columns, start_ns: int) -> Recorded | None:
    """Parse a frame, or return None for a status line.

    Raises ValueError, IndexError or `InvalidOperation` if the line is malformed.
    """
    digits = tokens[columns.identifier]
    flags = 0
    if columns.type >= 0:
        kind = tokens[columns.type]
        if kind not in _FLAGS:
            return None
        flags = _FLAGS[kind]
    direction = tokens[columns.direction].lower() if columns.direction >= 0 else "rx"
    if direction not in {"rx", "tx"} or digits == "FFFFFFFF":
        return None
    milliseconds, _, fraction = tokens[columns.offset].replace(",", ".").partition(".")
    time_ns = start_ns + int(milliseconds) * 1_000_000 + int(fraction[:6].ljust(6, "0"))
    length = int(tokens[columns.length])
    if columns.has_length_code and flags & FD:
        length = FD_LENGTHS[length]
    data = tokens[columns.data : columns.data + length]
    if data and data[0] == "ERROR":
        return None
    if data and data[0] == "RTR":
        flags |= REMOTE
    content = b"" if flags & REMOTE else bytes.fromhex("".join(data))
    if not flags & REMOTE and len(content) != length:
        raise ValueError(length)
    identifier = make_identifier(int(digits, 16), is_extended=len(digits) > 4) | flags
    channel = tokens[columns.bus] if columns.bus >= 0 else "1"
    return Recorded((identifier, content, time_ns), channel, direction == "tx")


class TrcWriter:
    """Writes `.trc` files of version 2.1, which PCAN-View and PCAN-Explorer read."""

    def __init__(self, file: TextIO, zone: datetime.tzinfo) -> None:
        self._file: Final = file
        self._zone: Final = zone
        self._start_ns: int | None = None
        self._count: int = 0

    def write(self, recorded: Recorded) -> None:
        """Write one frame. Error frames are skipped because this format has no identifier for them."""
        (identifier, data, time_ns), channel, is_sent = recorded
        if self._start_ns is None:
            self._start_ns = self._write_header(time_ns)
        if identifier & ERROR:
            return
        self._count += 1
        is_extended = bool(identifier & EXTENDED)
        id_text = f"{identifier & EXTENDED_MASK:08X}" if is_extended else f"{identifier & STANDARD_MASK:04X}"
        flags = identifier & (REMOTE | FD | BIT_RATE_SWITCH | ERROR_STATE)
        kind = next((name for name, bits in _FLAGS.items() if bits == flags), "DT")
        milliseconds, rest = divmod(max(time_ns - self._start_ns, 0), 1_000_000)
        offset = f"{milliseconds}.{rest // 1000:03d}"
        self._file.write(
            f"{self._count:>7} {offset:>13} {kind} {channel_number(channel):>2} {id_text:>8} "
            f"{'Tx' if is_sent else 'Rx'} -  {LENGTH_CODES[len(data)]:<4} {data.hex(' ').upper()}".rstrip()
            + "\r\n"
        )

    def _write_header(self, time_ns: int) -> int:
        start_ns = time_ns // 1000 * 1000
        moment = datetime.datetime.fromtimestamp(start_ns // 1_000_000_000, self._zone)
        local = moment.replace(tzinfo=datetime.UTC) - _DAYS_FROM
        ns = (local.days * 86_400 + local.seconds) * 1_000_000_000 + start_ns % 1_000_000_000
        self._file.write(
            f";$FILEVERSION=2.1\r\n;$STARTTIME={Decimal(ns) / _NS_A_DAY:.14f}\r\n"
            ";$COLUMNS=N,O,T,B,I,d,R,L,D\r\n;\r\n"
            f";   Start time: {moment:%d.%m.%Y %H:%M:%S}.{start_ns % 1_000_000_000 // 1_000_000:03d}\r\n"
            ";   Number, offset in ms, type, bus, identifier, direction, reserved, length code, data\r\n"
            ";---+-- ------+------ +- +- --+----- +- +- +--- +- -- -- -- -- -- -- --\r\n"
        )
        return start_ns

    def flush(self) -> None:
        """Flush the written frames to the file."""
        self._file.flush()

    def close(self) -> None:
        """Close the file."""
        self._file.close()
