"""The messages and signals of a CAN database, independent of the file format."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from typing import Final

import msgspec

from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK, format_identifier
from gateway.core.point import ValueType

PDU2_FIRST: Final = 240  # J1939-21, 5.1.2: messages with this PDU format or higher have no destination
_PLACEHOLDER_FIRST: Final = 0xFE  # databases use the null and global addresses for "any sender"
_WITHOUT_PRIORITY: Final = 0x3FFFFFF


class Selection(msgspec.Struct, frozen=True):
    """The raw multiplexer values for which a multiplexed signal is present in the frame."""

    multiplexer: str
    ranges: tuple[range, ...]

    def __contains__(self, value: object) -> bool:
        return any(value in value_range for value_range in self.ranges)

    @property
    def first(self) -> int:
        """The multiplexer value used to send the signal when several values select it."""
        return self.ranges[0].start


class Signal(msgspec.Struct, frozen=True, kw_only=True):
    """A signal in a CAN message.

    `start` follows the DBC convention: it is the least significant bit, or the most significant bit if the
    signal is big-endian. Bit 0 is the least significant bit of the first byte, bit 8 that of the second.
    """

    name: str
    start: int
    length: int
    is_big_endian: bool = False
    is_signed: bool = False
    is_float: bool = False  # IEEE 754 with 16, 32 or 64 bits
    scale: int | float = 1
    offset: int | float = 0
    unit: str = ""
    low: float | None = None  # minimum, after scaling
    high: float | None = None
    labels: tuple[tuple[int, str], ...] = ()  # the value table: raw value → text
    selection: Selection | None = None  # None if the signal is in every frame
    is_multiplexer: bool = False
    start_value: int | float | None = None  # initial raw value
    invalid: tuple[int, ...] = ()  # raw values that mean "no value available"
    spn: int | None = None  # J1939: suspect parameter number
    short_name: str = ""  # the name in the DBC file if `name` is the long name
    has_reserved: bool = True  # if False, only the raw values in `invalid` are treated as invalid
    comment: str = ""

    @property
    def type(self) -> ValueType:
        """The type of the scaled value: integer unless the signal, its scale or its offset is a float."""
        is_integer = not self.is_float and isinstance(self.scale, int) and isinstance(self.offset, int)
        return ValueType.INT if is_integer else ValueType.FLOAT

    @property
    def end(self) -> int:
        """The minimum frame length in bytes that contains the whole signal."""
        if not self.is_big_endian:
            return (self.start + self.length + 7) // 8
        return (self.first_bit + self.length + 7) // 8

    @property
    def first_bit(self) -> int:
        """The position of a big-endian signal's most significant bit, counted in transmission order."""
        return self.start ^ 7


class Message(msgspec.Struct, frozen=True, kw_only=True, dict=True):
    """A CAN message. A 29-bit `identifier` includes the `EXTENDED` flag of `drivers.can.wire.frame`."""

    name: str
    identifier: int
    length: int  # in bytes; exceeds 64 only for J1939 messages sent with a transport protocol
    signals: tuple[Signal, ...] = ()
    is_j1939: bool = False
    is_fd: bool = False
    has_bit_rate_switch: bool = True  # CAN FD: the data phase uses the higher bit rate
    cycle_ns: int = 0  # 0 if the message is not cyclic or the database gives no cycle time
    event_type: str = ""  # the send type, if it causes the cycle time to be ignored
    senders: tuple[str, ...] = ()
    comment: str = ""
    place: str = ""  # location in the file, such as `engine.dbc:12`
    short_name: str = ""  # the name in the DBC file if `name` is the long name
    is_partial: bool = False  # not in any database: its signals are the bit fields that tags address

    @property
    def pgn(self) -> int:
        """The parameter group number in the identifier (J1939-21)."""
        return pgn_of(self.identifier)

    @property
    def source(self) -> int | None:
        """The J1939 source address in the identifier, or None for a placeholder or an 11-bit identifier."""
        source = self.identifier & 0xFF
        return source if self.identifier & EXTENDED and source < _PLACEHOLDER_FIRST else None

    @cached_property
    def by_name(self) -> dict[str, Signal]:
        """The message's signals by name."""
        return {signal.name: signal for signal in self.signals}

    def __str__(self) -> str:
        if self.is_partial:
            return self.name
        return f"{self.name} ({f'PGN {self.pgn}' if self.is_j1939 else format_identifier(self.identifier)})"


class DatabaseProblem(msgspec.Struct, frozen=True):
    """A problem in a database file. If `is_warning` is set, the database remains fully usable."""

    place: str  # location, such as `engine.dbc:12`, or just the file name
    found: str
    expected: str
    about: str = ""  # the skipped message or signal: `EEC1`, `EEC1.EngineSpeed`
    is_warning: bool = False
    guess: str = ""  # the property that was guessed so that `about` could be kept: `multiplexer`

    def __str__(self) -> str:
        return f"{self.place}: found {self.found}, expected {self.expected}"


class Database:
    """The messages of one or more files. If two share a name or identifier, the first is used."""

    def __init__(self, messages: Iterable[Message] = (), problems: Iterable[DatabaseProblem] = ()) -> None:
        self.messages: Final = tuple(messages)
        self.problems: Final = tuple(problems)
        self.by_name: Final[dict[str, Message]] = {}
        self.by_identifier: Final[dict[int, Message]] = {}
        self.by_pgn: Final[dict[int, Message]] = {}  # J1939 messages only
        for message in self.messages:
            self.by_name.setdefault(message.name, message)
            self.by_identifier.setdefault(message.identifier, message)
            if message.is_j1939:
                self.by_pgn.setdefault(message.pgn, message)

    @cached_property
    def _all_by_pgn(self) -> dict[int, list[Message]]:
        messages: dict[int, list[Message]] = {}
        for message in self.messages:
            if message.identifier & EXTENDED:
                messages.setdefault(message.pgn, []).append(message)
        return messages

    @cached_property
    def senders(self) -> dict[int, frozenset[int]]:
        """The source addresses of each PGN that has messages of several senders."""
        sources = {
            pgn: frozenset(message.source for message in messages if message.source is not None)
            for pgn, messages in self._all_by_pgn.items()
        }
        return {pgn: addresses for pgn, addresses in sources.items() if len(addresses) > 1}

    def is_sent_by(self, message: Message, source: int) -> bool:
        """Return whether a J1939 message describes the frames from an address.

        The address in its identifier counts only if the PGN has several senders. Otherwise it is an example.
        """
        return message.source in {None, source} or message.pgn not in self.senders

    def messages_from(self, pgn: int, source: int) -> list[Message]:
        """Return the messages that describe a PGN from an address, those that name the address first."""
        messages = [message for message in self._all_by_pgn.get(pgn, ()) if self.is_sent_by(message, source)]
        if pgn in self.senders:
            messages.sort(key=lambda message: message.source != source)
        return messages

    def j1939_message(self, identifier: int) -> Message | None:
        """Return the J1939 message of a frame, by its PGN and sender, and if possible its destination."""
        candidates = self.messages_from(pgn_of(identifier), identifier & 0xFF)
        messages = [message for message in candidates if message.is_j1939]
        exact = [message for message in messages if not (message.identifier ^ identifier) & _WITHOUT_PRIORITY]
        return next(iter(exact or messages), None)

    @cached_property
    def by_spn(self) -> dict[int, tuple[Message, Signal]]:
        """The first message and signal for each SPN that the files define."""
        return {spn: entries[0] for spn, entries in self.all_by_spn.items()}

    @cached_property
    def all_by_spn(self) -> dict[int, list[tuple[Message, Signal]]]:
        """All messages and signals for each SPN that the files define."""
        signals: dict[int, list[tuple[Message, Signal]]] = {}
        for message in self.messages:
            for signal in message.signals:
                if signal.spn is not None:
                    signals.setdefault(signal.spn, []).append((message, signal))
        return signals

    @property
    def is_j1939(self) -> bool:
        """Whether the files mark any message as J1939."""
        return bool(self.by_pgn)


def pgn_of(identifier: int) -> int:
    """Return the PGN of an identifier, without priority, source and destination (J1939-21, 5.1.2)."""
    number = (identifier & EXTENDED_MASK) >> 8 & 0x3FFFF
    return number if number >> 8 & 0xFF >= PDU2_FIRST else number & 0x3FF00
