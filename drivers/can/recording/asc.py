"""Reader and writer for CANalyzer and CANoe text recordings (.asc), which many loggers also write."""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Sequence
from typing import Final, TextIO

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

LOOKS_LIKE: Final = re.compile(r"\s*(date\s+\S+\s.*\d|base\s+(hex|dec)|begin\s+triggerblock)", re.IGNORECASE)
_EXPECTED: Final = "TIME CHANNEL IDENTIFIER Rx d LENGTH DATA"

_CLASSIC: Final = re.compile(
    r"\s*(\d+)[.,](\d+)\s+(\d+)\s+([0-9A-Fa-f]+)([xX]?)\s+([RrTt])[Xx]\s+[dD]\s+([0-9A-Fa-f]+)\s*(.*)"
)
_EVENT: Final = re.compile(r"\s*(\d+)[.,](\d+)\s+(.*)")
_TRAILING_ID: Final = re.compile(r"\bID\s*=\s*(\d+)([xX]?)")
_DATE: Final = re.compile(r"\s*(date|begin\s+triggerblock)\s+(.*)", re.IGNORECASE)
_BASE: Final = re.compile(r"\s*base\s+(hex|dec)(?:\s+timestamps\s+(absolute|relative))?", re.IGNORECASE)
_TOLERANCE_S: Final = 2


class _LengthError(ValueError):
    """A frame has the wrong number of data bytes. The message is the expected number."""


class _Start:
    """Determines the start of the measurement, in ns since 1970, from the dates in the file
    (0 if unknown).
    """

    def __init__(self, notes: ReaderNotes, zone: datetime.tzinfo) -> None:
        self._notes: Final = notes
        self._zone: Final = zone
        self._head_ns: int = 0
        self._block_ns: int = 0

    def set_date(self, keyword: str, text: str) -> None:
        """Record the date in a `date` header line or a `Begin Triggerblock` line."""
        date = parse_date(text)
        ns = 0 if date is None else wall_ns(date.replace(tzinfo=self._zone))
        if keyword.lower() == "date":
            self._head_ns = ns
        else:
            self._block_ns = ns

    def start_ns(self, offset_ns: int) -> int:
        """Return the start of the measurement, given the time offset of a block's first event.

        A block's date is its trigger time, which may be long after the start. Converters, however, put the
        time of the conversion in the header and the start of the recording in the block.
        """
        head_ns, block_ns = self._head_ns, self._block_ns
        start_ns = head_ns or block_ns
        if head_ns and block_ns and abs(head_ns + offset_ns - block_ns) > _TOLERANCE_S * 1_000_000_000:
            start_ns = block_ns
        if start_ns:
            self._notes.uses_zone = True
        else:
            self._notes.has_date = False
        return start_ns


def read(lines: Iterable[str], notes: ReaderNotes, zone: datetime.tzinfo) -> FrameReader:
    """Yield the frames in file order, skipping other events."""
    start, start_ns, previous_ns = _Start(notes, zone), None, 0
    base, is_relative = 16, False
    for number, line in enumerate(lines, 1):
        classic = _CLASSIC.match(line)
        if classic is not None:
            seconds, fraction, channel, digits, mark, direction, length_text, rest = classic.groups()
        elif (event := _EVENT.match(line)) is not None:
            seconds, fraction, rest = event.groups()
        else:
            if (date := _DATE.match(line)) is not None:
                start.set_date(date[1], date[2])
                start_ns = None
            elif (base_line := _BASE.match(line)) is not None:
                base = 10 if base_line[1].lower() == "dec" else 16
                is_relative = (base_line[2] or "").lower() == "relative"
            continue
        time_ns = int(seconds + fraction.ljust(9, "0")[:9])
        if is_relative:
            time_ns = previous_ns = previous_ns + time_ns
        if start_ns is None:
            start_ns = start.start_ns(time_ns)
        try:
            if classic is None:
                recorded = _event(rest.split(), rest, base, start_ns + time_ns)
                if recorded is not None:
                    yield recorded
                continue
            length = min(int(length_text, base), 8)
            data = _data(rest.split(None, length)[:length], length, base)
            identifier = _identifier(digits + mark, rest, base)
        except ValueError as error:
            notes.skip(number, line.strip(), str(error) if isinstance(error, _LengthError) else _EXPECTED)
            continue
        yield Recorded((identifier, data, start_ns + time_ns), channel, direction in "Tt")


def _data(tokens: Sequence[str], length: int, base: int) -> bytes:
    """Parse the data bytes. Raises ValueError if they are invalid or there are not `length` of them."""
    data = bytes.fromhex("".join(tokens)) if base == 16 else bytes(map(int, tokens))
    if len(data) != length:
        raise _LengthError(f"{length} bytes")
    return data


def _event(tokens: Sequence[str], rest: str, base: int, time_ns: int) -> Recorded | None:
    """Parse a remote, error or CAN FD frame, or a message given by name.

    Return None for other events. Raises ValueError if the line is malformed.
    """
    if len(tokens) < 2:
        return None
    if tokens[0].upper() == "CANFD":
        return _fd_frame(tokens[1:], base, time_ns)
    if not tokens[0].isdecimal():
        return None
    channel, name = tokens[0], tokens[1]
    if name.lower() == "errorframe":
        return Recorded((ERROR, b"", time_ns), channel)
    if len(tokens) < 4 or tokens[2].lower() not in {"rx", "tx"}:
        if name.upper() != "J1939TP" and {"rx", "tx"} & {token.lower() for token in tokens[2:5]}:
            raise ValueError("no frame")  # has a direction, so it is a malformed frame
        return None
    identifier = _identifier(name, rest, base)
    is_sent = tokens[2].lower() == "tx"
    if tokens[3].lower() == "r":
        return Recorded((identifier | REMOTE, b"", time_ns), channel, is_sent)
    if tokens[3].lower() != "d" or len(tokens) < 5:
        return None
    length = min(int(tokens[4], base), 8)
    return Recorded((identifier, _data(tokens[5 : 5 + length], length, base), time_ns), channel, is_sent)


def _fd_frame(tokens: Sequence[str], base: int, time_ns: int) -> Recorded | None:
    """Parse the fields after `CANFD`: `1 Rx 123x [name] BRS ESI DLC LENGTH DATA… DURATION LENGTH FLAGS …`."""
    channel, direction, identifier, *rest = tokens
    is_sent = direction.lower() == "tx"
    if identifier.lower() == "errorframe":
        return Recorded((ERROR, b"", time_ns), channel)
    if not (rest and rest[0] in {"0", "1"} and len(rest) > 3 and rest[1] in {"0", "1"}):
        rest = rest[1:]  # skip the message name
    switch, state, code, length_text, *data = rest
    length = int(length_text)
    can_id = _identifier(identifier, "", base)
    if length > 64:
        raise _LengthError("at most 64 bytes")
    content = _data(data[:length], length, base)
    # After the data come duration, bit count and flags. Flag bit 4 marks remote frames, bit 12 CAN FD.
    flags = int(data[length + 2], 16) if len(data) > length + 2 else 0
    if flags & 1 << 4 or (not length and int(code, 16)):
        return Recorded((can_id | REMOTE, b"", time_ns), channel, is_sent)
    if flags & 1 << 12 or not flags or length > 8 or "1" in (switch, state):
        can_id |= FD | (BIT_RATE_SWITCH if switch == "1" else 0) | (ERROR_STATE if state == "1" else 0)
    return Recorded((can_id, content, time_ns), channel, is_sent)


def _identifier(text: str, rest: str, base: int) -> int:
    """Parse an identifier such as `123` or `18F00400x`. Raises ValueError if it is invalid.

    If `text` is a message name such as ACC, use the `ID = 291` that follows the data.
    """
    is_extended = text[-1] in "xX"
    try:
        return make_identifier(int(text[:-1] if is_extended else text, base), is_extended=is_extended)
    except ValueError:
        named = _TRAILING_ID.search(rest)
        if named is None:
            raise
    return make_identifier(int(named[1]), is_extended=bool(named[2]))


class AscWriter:
    """Writes `.asc` files for CANalyzer, with dates in local time, English names and
    millisecond precision.
    """

    def __init__(self, file: TextIO, zone: datetime.tzinfo) -> None:
        self._file: Final = file
        self._zone: Final = zone
        self._start_ns: int | None = None

    def write(self, recorded: Recorded) -> None:
        """Write one frame."""
        (identifier, data, time_ns), channel, is_sent = recorded
        if self._start_ns is None:
            self._start_ns = self._write_header(time_ns)
        seconds, rest = divmod(max(time_ns - self._start_ns, 0), 1_000_000_000)
        number = channel_number(channel)
        direction = "Tx" if is_sent else "Rx"
        mark = "x" if identifier & EXTENDED else ""
        id_text = f"{identifier & (EXTENDED_MASK if mark else STANDARD_MASK):X}{mark}"
        if identifier & ERROR:
            text = f"{number}  ErrorFrame"
        elif identifier & REMOTE:
            text = f"{number}  {id_text:<15} {direction}   r"
        elif identifier & FD:
            switch, state = int(bool(identifier & BIT_RATE_SWITCH)), int(bool(identifier & ERROR_STATE))
            flags = 1 << 12 | switch << 13 | state << 14
            code = LENGTH_CODES[len(data)]
            padded = data.ljust(FD_LENGTHS[code], b"\0").hex(" ").upper()
            text = (
                f"CANFD {number:>3} {direction}   {id_text:>9} {switch} {state} {code:x} "
                f"{FD_LENGTHS[code]:>2} {padded} 0 0 {flags:>8X} 0 0 0 0 0"
            )
        else:
            text = f"{number}  {id_text:<15} {direction}   d {len(data)} {data.hex(' ').upper()}"
        self._file.write(f"{seconds:>4}.{rest // 1000:06d} {text.rstrip()}\n")

    def _write_header(self, time_ns: int) -> int:
        """Write the header with the time of the first frame.

        Return that time, rounded down to milliseconds.
        """
        start_ns = time_ns // 1_000_000 * 1_000_000
        moment = datetime.datetime.fromtimestamp(start_ns // 1_000_000_000, self._zone)
        weekday = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")[moment.weekday()]
        month = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split()[moment.month - 1]  # noqa: SIM905
        clock = f"{moment:%H:%M:%S}.{start_ns // 1_000_000 % 1000:03d}"
        date = f"{weekday} {month} {moment.day:02d} {clock} {moment.year}"
        self._file.write(
            f"date {date}\nbase hex  timestamps absolute\nno internal events logged\n"
            f"Begin Triggerblock {date}\n   0.000000 Start of measurement\n"
        )
        return start_ns

    def flush(self) -> None:
        """Flush the written frames to the file."""
        self._file.flush()

    def close(self) -> None:
        """End the trigger block and close the file."""
        if self._start_ns is not None:
            self._file.write("End TriggerBlock\n")
        self._file.close()
