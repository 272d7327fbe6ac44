"""Resolves tag addresses to messages and signals, with helpful errors for those that do not resolve."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import msgspec

from drivers.can.database.model import Database, Message, Selection, Signal
from drivers.can.signals.address import BitField, NamedSignal, SignalAddress
from drivers.can.wire.frame import EXTENDED
from gateway.config.parsing.scalars import closest_match, format_choices
from gateway.core.point import ValueType

_PGN_LOW: Final = 8  # the PGN is shifted past the 8-bit source address
_SELECTOR: Final = re.compile(r"([^=:]+)=\s*([0-9]{1,20})\s*:")


def with_bits(database: Database, fields: Iterable[BitField]) -> Database:
    """Return the database with the tags' bit fields added as signals of their messages.

    Messages that the database lacks are added with `is_partial` set.
    """
    added: dict[int, list[BitField]] = {}
    for field in dict.fromkeys(fields):
        message = _find_message(database, field)
        key = message.identifier if message else _identifier(field)
        added.setdefault(key, []).append(field)
    if not added:
        return database
    messages = []
    for message in database.messages:
        extra = added.pop(message.identifier, None)
        messages.append(message if extra is None else _add_fields(message, extra))
    for identifier, message_fields in added.items():
        name = str(message_fields[0]).partition(":" + message_fields[0].signal.name)[0]
        partial = Message(
            name=name, identifier=identifier, length=0, is_j1939=message_fields[0].is_pgn, is_partial=True
        )
        messages.append(_add_fields(partial, message_fields))
    return Database(messages, database.problems)


def with_selected(database: Database, addresses: Iterable[NamedSignal]) -> Database:
    """Return the database with a multiplexed signal for each address such as `Tank.instance=1:level`."""
    changed: dict[int, Message] = {}  # by identity of the original
    for address in addresses:
        original = message_named(database, address.message) if "=" in address.signal else None
        if original is not None and (chain := _selected(original, address.signal)):
            message = changed.get(id(original), original)
            added = [signal for signal in chain if signal.name not in message.by_name]
            changed[id(original)] = msgspec.structs.replace(message, signals=(*message.signals, *added))
    if not changed:
        return database
    return Database([changed.get(id(message), message) for message in database.messages], database.problems)


def is_selected(database: Database, address: SignalAddress) -> bool:
    """Return whether a named address selects its signal by the values of other signals."""
    if isinstance(address, BitField) or (message := message_named(database, address.message)) is None:
        return False
    return bool(_selected(message, address.signal))


def _selected(message: Message, text: str) -> list[Signal]:
    """Return the selecting signals and then the selected one, or nothing if `text` is no valid selection."""
    chain: list[Signal] = []
    selection, start = None, 0
    while match := _SELECTOR.match(text, start):
        selector = signal_named(message, match[1])
        if selector is None or selector.is_float or selector.selection is not None:
            return []
        chain.append(_copy(selector, f"{text[: match.end(1)]}=", selection))
        selection, start = Selection(chain[-1].name, (range(int(match[2]), int(match[2]) + 1),)), match.end()
    signal = signal_named(message, text[start:]) if chain else None
    return [] if signal is None or signal.selection is not None else [*chain, _copy(signal, text, selection)]


def _copy(signal: Signal, name: str, selection: Selection | None) -> Signal:
    return msgspec.structs.replace(signal, name=name, short_name="", selection=selection)


def find_signal(database: Database, address: SignalAddress) -> tuple[Message, Signal] | tuple[str, str]:
    """Return (message, signal) for an address, or (found, expected) if it does not resolve.

    Bit fields must already have been added to `database` by `with_bits`.
    """
    if isinstance(address, BitField):
        message = _find_message(database, address)
        assert message is not None  # added by `with_bits`
        return message, message.by_name[address.signal.name]
    message = message_named(database, address.message)
    if message is None:
        named = [candidate.name for candidate in database.messages if not candidate.is_partial]
        return _missing(database, f"the message '{address.message}'", address.message, named)
    signal = signal_named(message, address.signal)
    if signal is None:
        found = f"the signal '{address.signal}', which is not in {message.name}"
        return _missing(database, found, str(address), message.by_name, address.signal)
    return message, signal


def message_named(database: Database, name: str) -> Message | None:
    """Return the message with this long or short name."""
    return database.by_name.get(name) or next(
        (message for message in database.messages if message.short_name == name), None
    )


def signal_named(message: Message, name: str) -> Signal | None:
    """Return the signal with this long or short name, ignoring differences in whitespace."""
    name_parts = name.split()
    return message.by_name.get(name) or next(
        (
            signal
            for signal in message.signals
            if name == signal.short_name or name_parts == signal.name.split()
        ),
        None,
    )


def named_signal(database: Database, address: NamedSignal) -> Signal | None:
    """Return the signal at an address, or None if it is not in the database."""
    message = message_named(database, address.message)
    if message is None:
        return None
    return signal_named(message, address.signal) or next(reversed(_selected(message, address.signal)), None)


def type_mismatch(signal: Signal, kind: ValueType) -> tuple[str, str] | None:
    """Return (found, expected) if a tag of this type cannot represent the signal, otherwise None."""
    is_integer = signal.type is ValueType.INT
    is_octets = signal.length % 8 == 0 and is_integer
    match kind:
        case ValueType.INT if not is_integer:
            return f"type: int for {signal.name}, which can have fractional values", "type: float"
        case ValueType.BOOL if not is_integer:
            return f"type: bool for {signal.name}, which is a number", "type: float"
        case ValueType.STRING if not signal.labels and not is_octets:
            return f"type: string for {signal.name}, which has no value table", "type: float or int"
        case ValueType.BYTES if not is_octets:
            return f"type: bytes for {signal.name} of {signal.length} bits", "whole bytes, or type: int"
        case ValueType.STRUCTURE:
            return f"type: structure for {signal.name}", "type: float, int, bool or string"
    return None


def _missing(
    database: Database, found: str, name: str, choices: Iterable[str], short_name: str = ""
) -> tuple[str, str]:
    """Return (found, expected) for an unknown name, pointing to the database error if it was skipped as
    invalid.
    """
    problem = next((candidate for candidate in database.problems if candidate.about == name), None)
    if problem is not None:
        return f"{found}: it was skipped as invalid", f"a corrected database: {problem}"
    names = {candidate.lower(): candidate for candidate in choices}
    if not names:
        return found, "a database on the link that defines it"
    closest = closest_match(short_name or name, names)
    hint = f" — did you mean '{names[closest]}'?" if closest and len(names) > 1 else ""
    return found, format_choices(names.values()) + hint


def _find_message(database: Database, field: BitField) -> Message | None:
    if field.is_pgn:
        return database.by_pgn.get(field.identifier)
    return database.by_identifier.get(field.identifier)


def _identifier(field: BitField) -> int:
    return field.identifier << _PGN_LOW | 0xFE | EXTENDED if field.is_pgn else field.identifier


def _add_fields(message: Message, fields: Iterable[BitField]) -> Message:
    signals = dict(message.by_name)
    for field in fields:
        for signal in (*field.multiplexers, field.signal):
            signals.setdefault(signal.name, signal)
    end = max(signal.end for signal in signals.values())
    length = max(message.length, end) if message.is_partial else message.length
    return msgspec.structs.replace(message, signals=tuple(signals.values()), length=length)
