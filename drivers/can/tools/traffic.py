"""What is on a bus: each message with its rate, its last data, and which bytes change."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from drivers.can.database.model import Database, Message
from drivers.can.routing import EXTENDED_BITS, STANDARD_BITS, STUFFING
from drivers.can.signals.decoding import compile_decoder
from drivers.can.tools.protocol_messages import MESSAGES
from drivers.can.wire.frame import ERROR, EXTENDED, MESSAGE_MASK, REMOTE, Frame, named
from drivers.can.wire.j1939.identifier import GLOBAL, address_text, join, split
from drivers.can.wire.j1939.receiving import Message as LongMessage
from drivers.can.wire.j1939.transport import PGNS as TRANSPORT_PGNS
from drivers.can.wire.j1939.transport import Transport

# Limit (CAN): Identifiers in the traffic table of the command line.
# Beyond: Frames with other identifiers are only counted.
ROWS_MAX: Final = 5_000
"""Messages that are told apart. A bus has some hundred; a node that sends nonsense could name 2²⁹."""
GONE_AFTER: Final = 4  # intervals without a frame, and a second
_SMOOTHED_OVER: Final = 8  # intervals
_EXTENDED_BIT: Final = EXTENDED.bit_length() - 1

Decoded = Iterator[tuple[str, str]]


class Row(msgspec.Struct):
    """One message. Times are those of its frames."""

    identifier: int
    name: str  # in the database; empty if it is not there
    values: Callable[[bytes], Decoded]
    data: bytes = b""
    count: int = 0
    first_ns: int = 0
    last_ns: int = 0
    interval_ns: float = 0.0  # smoothed
    changed_ns: list[int] = msgspec.field(default_factory=list)  # for each byte; 0: it never did

    def take(self, data: bytes, time_ns: int) -> None:
        """A frame of this message."""
        self.count += 1
        if self.count == 1:
            self.first_ns = time_ns
            self.changed_ns = [0] * len(data)
        else:
            gap_ns = time_ns - self.last_ns
            self.interval_ns += (gap_ns - self.interval_ns) / min(self.count - 1, _SMOOTHED_OVER)
            if data != self.data:
                self._mark(data, time_ns)
        self.data = data
        self.last_ns = time_ns

    def _mark(self, data: bytes, time_ns: int) -> None:
        before, changed = self.data, self.changed_ns
        changed += [0] * (len(data) - len(changed))
        for index, byte in enumerate(data):
            if index >= len(before) or before[index] != byte:
                changed[index] = time_ns

    def is_gone(self, now_ns: int) -> bool:
        """Whether it came regularly, and does not any more."""
        return self.count > 1 and now_ns - self.last_ns > GONE_AFTER * self.interval_ns + 1_000_000_000


class Traffic:
    """Takes frames, and has a row for each message."""

    def __init__(self, database: Database, *, by_pgn: bool, only: Sequence[str] = ()) -> None:
        """`by_pgn`: J1939, where source and PGN tell messages apart. `only`: patterns of what is shown."""
        self.by_pgn: Final = by_pgn
        self.rows: Final[dict[int, Row]] = {}
        self.frames: int = 0
        self.octets: int = 0
        self.extended: int = 0  # frames with 29 bits
        self.errors: int = 0
        self.left_out: int = 0  # frames of further messages than there is room for
        self._database: Final = database
        self._only: Final = tuple(pattern.lower() for pattern in only)
        self._by_identifier: Final[dict[int, Row | None]] = {}
        self._transport: Final = Transport()  # it has no address, so it only listens

    def take(self, frames: Iterable[Frame]) -> None:
        """Frames in the order in which they came."""
        known = self._by_identifier
        for identifier, data, time_ns in frames:
            self.frames += 1
            self.octets += len(data)
            self.extended += identifier >> _EXTENDED_BIT & 1
            key = identifier & MESSAGE_MASK
            row = known.get(key, self)
            if row is self:
                row = self._row(key)
            if isinstance(row, Row):
                row.take(data, time_ns)
            if self.by_pgn and split(key).pgn in TRANSPORT_PGNS:
                self._take_packet(key, data, time_ns)

    def bits(self) -> int:
        """About how many bits all frames had on the wire."""
        heads = self.extended * EXTENDED_BITS + (self.frames - self.extended) * STANDARD_BITS
        return int(STUFFING * (heads + 8 * self.octets))

    def _take_packet(self, identifier: int, data: bytes, time_ns: int) -> None:
        """A part of a long message, which has a row of its own once it is whole."""
        if self._transport.deadline_ns() is not None:
            self._transport.on_deadline(time_ns)
        for message in self._transport.receive(split(identifier), data, time_ns, time_ns):
            if isinstance(message, LongMessage):
                key = join(message.pgn, source=message.source, destination=message.destination)
                row = self._by_identifier.get(key) or self._row(key)
                if row is not None:
                    row.take(message.data, time_ns)

    def sorted_rows(self) -> list[Row]:
        """In the order of identifiers; on J1939 by source, then PGN."""
        if self.by_pgn:
            return sorted(self.rows.values(), key=lambda row: _j1939_key(row.identifier))
        return sorted(self.rows.values(), key=lambda row: (row.identifier & EXTENDED, row.identifier))

    def _row(self, key: int) -> Row | None:
        if key & ERROR:
            self.errors += 1
            return None
        if len(self._by_identifier) >= ROWS_MAX:
            self.left_out += 1
            return None
        is_j1939 = self.by_pgn and bool(key & EXTENDED)
        shared = _j1939_key(key) if is_j1939 else key
        row = self.rows.get(shared)
        if row is None:
            name, values = self._described(key, is_j1939=is_j1939)
            if not self._is_wanted(key, name):
                self._by_identifier[key] = None
                return None
            row = self.rows[shared] = Row(key, name, values)
        self._by_identifier[key] = row
        return row

    def _described(self, key: int, *, is_j1939: bool) -> tuple[str, Callable[[bytes], Decoded]]:
        """Its name, and what makes texts of its data."""
        if is_j1939:
            pgn = split(key).pgn
            message = self._database.by_pgn.get(pgn)
            if message is None and pgn in MESSAGES:
                return MESSAGES[pgn]
        else:
            message = self._database.by_identifier.get(key & ~REMOTE)
        if message is None:
            return "", _nothing
        return message.name, _nothing if key & REMOTE else value_texts(message)

    def _is_wanted(self, key: int, name: str) -> bool:
        if not self._only:
            return True
        header = split(key)
        texts = [named(key).lower(), name.lower()]
        if self.by_pgn and key & EXTENDED:
            texts += [f"pgn:{header.pgn}", f"@{address_text(header.source).lower()}"]
        return any(fnmatchcase(text, pattern) for text in texts for pattern in self._only)


def _j1939_key(identifier: int) -> int:
    """Source, PGN and destination: the priority does not tell messages apart."""
    header = split(identifier)
    return header.source << 32 | header.pgn << 8 | header.destination


def place_of(identifier: int, *, by_pgn: bool) -> tuple[str, str]:
    """What names a message, and on J1939 who sends it and to whom."""
    if not by_pgn or not identifier & EXTENDED:
        return named(identifier), ""
    header = split(identifier)
    to = "" if header.destination == GLOBAL else f" → {header.destination:02X}"
    return f"{header.pgn} ({header.pgn:04X})", f"{header.source:02X}{to}"


def _nothing(_data: bytes) -> Decoded:
    return iter(())


def value_texts(message: Message) -> Callable[[bytes], Decoded]:
    """Signals with their values, for people. What the sender does not have is left out."""
    decode = compile_decoder(message, [signal.name for signal in message.signals])
    labels = [dict(signal.labels) for signal in message.signals]

    def texts(data: bytes) -> Decoded:
        values, quality = decode(data)
        for index, signal in enumerate(message.signals):
            if quality and (quality if isinstance(quality, int) else quality[index]):
                continue
            value = values[index]
            if not isinstance(value, int | float):
                yield signal.name, str(value)
                continue
            # The value table is that of raw values.
            label = (
                labels[index].get(round((value - signal.offset) / signal.scale)) if labels[index] else None
            )
            text = f"{value_text(value)} {label or signal.unit}".rstrip()
            yield signal.name, text

    return texts


def value_text(value: float) -> str:
    """A number without the digits that only rounding made."""
    return str(int(value)) if value % 1 == 0 else f"{value:.6g}"
