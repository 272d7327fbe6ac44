"""Reader and writer for can-utils `candump` logs (-l or -L).

The reader also accepts its human-readable output.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable
from typing import Final, TextIO

from drivers.can.recording.recorded import FrameReader, ReaderNotes, Recorded, wall_ns
from drivers.can.wire.frame import (
    BIT_RATE_SWITCH,
    ERROR,
    ERROR_STATE,
    EXTENDED,
    EXTENDED_MASK,
    FD,
    REMOTE,
    STANDARD_MASK,
)

LOOKS_LIKE: Final = re.compile(
    r"\s*(\([\d .:,-]+\)\s+\S+\s+[0-9A-F]+(#|\s+\[)|\S*can\S*\s+([RT]X\b.*?)?[0-9A-F]+\s+\[\d+\])",
    re.IGNORECASE,
)
_EXPECTED: Final = "(TIME) INTERFACE IDENTIFIER#DATA"

_LINE: Final = re.compile(
    r"\s*\(\s*(\d+)[.,](\d+)\s*\)\s+(\S+)\s+([0-9A-Fa-f]+)#(#[0-9A-Fa-f])?([0-9A-Fa-f.]*)(_[0-9A-Fa-f])?\s*([RrTt]?)\s*$"
)
_REMOTE: Final = re.compile(
    r"\s*\(\s*(\d+)[.,](\d+)\s*\)\s+(\S+)\s+([0-9A-Fa-f]+)#[Rr][0-9A-Fa-f]?(?:_[0-9A-Fa-f])?(?:\s+([RrTt]))?\s*$"
)
_PRINTED: Final = re.compile(
    r"\s*(?:\(\s*([\d :.,-]+)\s*\)\s+)?(\S+)\s+(?:([RT])X\s+[-BE ]*\s)?\s*([0-9A-Fa-f]+)\s+\[(\d+)\]\s*(.*)$"
)
_HEX_BYTES: Final = re.compile(r"(?:[0-9A-Fa-f]{2}(?:\s+|$))*")

_IDENTIFIER_MASK: Final = EXTENDED_MASK | ERROR
_BUS_ERROR: Final = 0x80  # CAN_ERR_BUSERROR of linux/can/error.h


def read(lines: Iterable[str], notes: ReaderNotes, zone: datetime.tzinfo) -> FrameReader:
    """Yield the frames in file order. `zone` applies only to timestamps that are printed as dates."""
    match = _LINE.match
    from_hex = bytes.fromhex
    for number, line in enumerate(lines, 1):
        matched = match(line)
        if matched is None:
            if not line.isspace():
                try:
                    recorded = _parse_uncommon(line, notes, zone)
                except ValueError:  # invalid timestamp
                    recorded = None
                if recorded is None:
                    notes.skip(number, line.strip(), _EXPECTED)
                else:
                    yield recorded
            continue
        seconds, fraction, channel, digits, fd_flags, data, _, direction = matched.groups()
        identifier = int(digits, 16)
        if len(digits) > 3:
            identifier = identifier & _IDENTIFIER_MASK
            if not identifier & ERROR:
                identifier |= EXTENDED
        if fd_flags:
            flags = int(fd_flags[1], 16)
            identifier |= FD | (BIT_RATE_SWITCH if flags & 1 else 0) | (ERROR_STATE if flags & 2 else 0)
        try:
            content = from_hex(data.replace(".", ""))
        except ValueError:  # odd number of digits: the line is truncated
            notes.skip(number, line.strip(), "two digits for each byte")
            continue
        time_ns = int(seconds + fraction.ljust(9, "0")[:9])
        yield Recorded((identifier, content, time_ns), channel, direction in {"T", "t"})


def _parse_uncommon(line: str, notes: ReaderNotes, zone: datetime.tzinfo) -> Recorded | None:
    """Parse the less common lines: remote frames and the human-readable format.

    Return None for anything else.
    """
    if (remote := _REMOTE.match(line)) is not None:
        seconds, fraction, channel, digits, direction = remote.groups()
        identifier = _identifier(digits) | REMOTE
        time_ns = int(seconds + fraction.ljust(9, "0")[:9])
        return Recorded((identifier, b"", time_ns), channel, direction in {"T", "t"})
    printed = _PRINTED.match(line)
    if printed is None:
        return None
    time, channel, direction, digits, length, rest = printed.groups()
    identifier = _identifier(digits)
    if rest.startswith("remote request"):
        return Recorded((identifier | REMOTE, b"", _time(time, notes, zone)), channel, direction == "T")
    content = _HEX_BYTES.match(rest)
    size = int(length)
    data = bytes.fromhex(content[0]) if content is not None else b""
    if len(data) < size:
        return None  # truncated line
    if len(length) == 2:  # candump writes [08] for CAN FD, and [8] for classic frames
        identifier |= FD
    return Recorded((identifier, data[:size], _time(time, notes, zone)), channel, direction == "T")


def _identifier(digits: str) -> int:
    identifier = int(digits, 16)
    if identifier & ERROR and len(digits) > 3:
        return identifier & _IDENTIFIER_MASK
    return identifier & EXTENDED_MASK | EXTENDED if len(digits) > 3 else identifier & STANDARD_MASK


def _time(text: str | None, notes: ReaderNotes, zone: datetime.tzinfo) -> int:
    if text is None:
        notes.has_date = False
        return 0
    day, _, clock = text.strip().replace(",", ".").rpartition(" ")
    if not day:
        seconds, _, fraction = clock.partition(".")
        notes.has_date = notes.has_date and int(seconds) > 1_000_000
        return int(seconds + fraction.ljust(9, "0")[:9])
    notes.uses_zone = True
    return wall_ns(datetime.datetime.fromisoformat(f"{day} {clock}").replace(tzinfo=zone))


class CandumpWriter:
    """Writes the `candump -L` log format, which `canplayer` can replay."""

    def __init__(self, file: TextIO) -> None:
        self._file: Final = file

    def write(self, recorded: Recorded) -> None:
        """Write one frame."""
        (identifier, data, time_ns), channel, is_sent = recorded
        name = f"can{int(channel) - 1}" if channel.isdecimal() else channel
        seconds, rest = divmod(time_ns, 1_000_000_000)
        if identifier & ERROR and not identifier & EXTENDED_MASK:
            identifier |= _BUS_ERROR  # other tools read an error with no class as a data frame
        if identifier & (EXTENDED | ERROR):
            id_text = f"{identifier & _IDENTIFIER_MASK:08X}"
        else:
            id_text = f"{identifier & STANDARD_MASK:03X}"
        if identifier & REMOTE:
            content = "#R"
        elif identifier & FD:
            flags = bool(identifier & BIT_RATE_SWITCH) + 2 * bool(identifier & ERROR_STATE)
            content = f"##{flags}{data.hex().upper()}"
        else:
            content = f"#{data.hex().upper()}"
        direction = "T" if is_sent else "R"
        self._file.write(f"({seconds}.{rest // 1000:06d}) {name} {id_text}{content} {direction}\n")

    def flush(self) -> None:
        """Flush the written frames to the file."""
        self._file.flush()

    def close(self) -> None:
        """Close the file."""
        self._file.close()
