"""Bus traffic statistics: each message's rate, latest data and changing bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from drivers.can.database.model import Database, Message
from drivers.can.routing import EXTENDED_BITS, STANDARD_BITS, STUFFING
from drivers.can.signals.decoding import compile_decoder
from drivers.can.tools.protocol_messages import MESSAGES
from drivers.can.wire.frame import ERROR, EXTENDED, MESSAGE_MASK, REMOTE, Frame, format_identifier
from drivers.can.wire.j1939.identifier import GLOBAL, address_text, join, split
from drivers.can.wire.j1939.receiving import Message as LongMessage
from drivers.can.wire.j1939.transport import PGNS as TRANSPORT_PGNS
from drivers.can.wire.j1939.transport import Transport

# Limit (CAN): Identifiers in the command-line traffic table.
# Beyond: Frames with other identifiers are only counted.
ROWS_MAX: Final = 5_000
"""The maximum number of distinct messages. A bus has a few hundred, but a faulty node could send 2²⁹."""
GONE_AFTER: Final = 4  # a message has stopped after this many intervals plus one second
_SMOOTHED_OVER: Final = 8  # number of intervals in the moving average
_EXTENDED_BIT: Final = EXTENDED.bit_length() - 1

Decoded = Iterator[tuple[str, str]]


class Row(msgspec.Struct):
    """The statistics of one message. Times are frame timestamps."""

    identifier: int
    name: str  # name in the database, or empty
    values: Callable[[bytes], Decoded]
    data: bytes = b""
    count: int = 0
    first_ns: int = 0
    last_ns: int = 0
    interval_ns: float = 0.0  # smoothed
    changed_ns: list[int] = msgspec.field(default_factory=list)  # time of each byte's last change; 0 if never

    def record(self, data: bytes, time_ns: int) -> None:
        """Record a frame of this message."""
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

    def has_stopped(self, now_ns: int) -> bool:
        """Return whether the message was periodic and has stopped."""
        return self.count > 1 and now_ns - self.last_ns > GONE_AFTER * self.interval_ns + 1_000_000_000


class Traffic:
    """Collects frames into one row per message."""

    def __init__(self, database: Database, *, by_pgn: bool, only: Sequence[str] = ()) -> None:
        """`by_pgn` groups messages by J1939 source and PGN.

        `only` holds glob patterns of the messages to show.
        """
        self.by_pgn: Final = by_pgn
        self.rows: Final[dict[int, Row]] = {}
        self.frames: int = 0
        self.octets: int = 0
        self.extended: int = 0  # frames with 29-bit identifiers
        self.errors: int = 0
        self.left_out: int = 0  # frames of messages beyond ROWS_MAX
        self._database: Final = database
        self._only: Final = tuple(pattern.lower() for pattern in only)
        self._by_identifier: Final[dict[int, Row | None]] = {}
        self._transport: Final = Transport()  # has no address, so it only listens

    def record(self, frames: Iterable[Frame]) -> None:
        """Record frames, which must be in order of arrival."""
        rows = self._by_identifier
        for identifier, data, time_ns in frames:
            self.frames += 1
            self.octets += len(data)
            self.extended += identifier >> _EXTENDED_BIT & 1
            key = identifier & MESSAGE_MASK
            row = rows.get(key, self)
            if row is self:
                row = self._row(key)
            if isinstance(row, Row):
                row.record(data, time_ns)
            if self.by_pgn and split(key).pgn in TRANSPORT_PGNS:
                self._on_transport_packet(key, data, time_ns)

    def bits(self) -> int:
        """Estimate the total number of bits that the frames took on the wire."""
        overhead = self.extended * EXTENDED_BITS + (self.frames - self.extended) * STANDARD_BITS
        return int(STUFFING * (overhead + 8 * self.octets))

    def _on_transport_packet(self, identifier: int, data: bytes, time_ns: int) -> None:
        """Handle a transport protocol packet. The reassembled message gets its own row."""
        if self._transport.deadline_ns() is not None:
            self._transport.on_deadline(time_ns)
        for message in self._transport.receive(split(identifier), data, time_ns, time_ns):
            if isinstance(message, LongMessage):
                key = join(message.pgn, source=message.source, destination=message.destination)
                row = self._by_identifier.get(key) or self._row(key)
                if row is not None:
                    row.record(message.data, time_ns)

    def sorted_rows(self) -> list[Row]:
        """Return the rows sorted by identifier, or by source and PGN on J1939."""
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
            name, values = self._describe(key, is_j1939=is_j1939)
            if not self._matches_filter(key, name):
                self._by_identifier[key] = None
                return None
            row = self.rows[shared] = Row(key, name, values)
        self._by_identifier[key] = row
        return row

    def _describe(self, key: int, *, is_j1939: bool) -> tuple[str, Callable[[bytes], Decoded]]:
        """Return a message's name and the function that formats its values."""
        if is_j1939:
            pgn = split(key).pgn
            message = self._database.j1939_message(key)
            if message is None and pgn in MESSAGES:
                return MESSAGES[pgn]
        else:
            message = self._database.by_identifier.get(key & ~REMOTE)
        if message is None:
            return "", _no_values
        return message.name, _no_values if key & REMOTE else value_texts(message)

    def signals(self, row: Row) -> dict[str, dict[str, object]]:
        """Return the value and unit of each signal in a row's latest data. An unavailable value is None.

        A message that only the protocol defines has descriptions as values.
        """
        key = row.identifier
        if self.by_pgn and key & EXTENDED:
            message = self._database.j1939_message(key)
        else:
            message = self._database.by_identifier.get(key & ~REMOTE)
        if message is None or key & REMOTE:
            return {name: {"value": text, "unit": ""} for name, text in row.values(row.data)}
        values, quality = compile_decoder(message, [signal.name for signal in message.signals])(row.data)
        qualities = [quality] * len(values) if isinstance(quality, int) else quality
        return {
            signal.name: {"value": None if is_unavailable else value, "unit": signal.unit}
            for signal, value, is_unavailable in zip(message.signals, values, qualities, strict=True)
        }

    def _matches_filter(self, key: int, name: str) -> bool:
        if not self._only:
            return True
        header = split(key)
        texts = [format_identifier(key).lower(), name.lower()]
        if self.by_pgn and key & EXTENDED:
            texts += [f"pgn:{header.pgn}", f"@{address_text(header.source).lower()}"]
        return any(fnmatchcase(text, pattern) for text in texts for pattern in self._only)


def _j1939_key(identifier: int) -> int:
    """Return a key made of source, PGN and destination. The priority does not distinguish messages."""
    header = split(identifier)
    return header.source << 32 | header.pgn << 8 | header.destination


def identifier_texts(identifier: int, *, by_pgn: bool) -> tuple[str, str]:
    """Return the display texts for a message's identifier or PGN and, on J1939, its source
    and destination.
    """
    if not by_pgn or not identifier & EXTENDED:
        return format_identifier(identifier), ""
    header = split(identifier)
    to = "" if header.destination == GLOBAL else f" → {header.destination:02X}"
    return f"{header.pgn} ({header.pgn:04X})", f"{header.source:02X}{to}"


def _no_values(_data: bytes) -> Decoded:
    return iter(())


def value_texts(message: Message) -> Callable[[bytes], Decoded]:
    """Return a function that yields each signal's name and formatted value, skipping unavailable signals."""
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
            # The value table is keyed by raw value.
            label = (
                labels[index].get(round((value - signal.offset) / signal.scale)) if labels[index] else None
            )
            text = f"{value_text(value)} {label or signal.unit}".rstrip()
            yield signal.name, text

    return texts


def value_text(value: float) -> str:
    """Format a number without floating-point noise."""
    return str(int(value)) if value % 1 == 0 else f"{value:.6g}"
