"""Distinguishes messages that have the same PGN but different destinations (J1939-21 §5.1.2)."""

from __future__ import annotations

from collections.abc import Iterable

from drivers.can.database.model import Message
from drivers.can.wire.frame import EXTENDED
from drivers.can.wire.j1939.identifier import GLOBAL, NULL, has_destination, split


def destination_of(message: Message, messages: Iterable[Message], source: int | None) -> int | None:
    """Return the destination that frames of a database message must have, or None for any.

    `messages` are all messages in the database. `source` is the device's address, if it is fixed.

    Many databases use a placeholder destination (0x00, 0xFE or 0xFF). The destination therefore applies only
    if another message from the same sender has a different one, or if the identifier names this device as
    source and a real node as destination.
    """
    if not message.identifier & EXTENDED or not has_destination(message.pgn):
        return None
    header = split(message.identifier)
    if header.destination == NULL:
        return None
    if destinations_of_others(message, messages):
        return header.destination
    is_specific = header.source == source and header.destination not in {0, GLOBAL, source}
    return header.destination if is_specific else None


def destinations_of_others(message: Message, messages: Iterable[Message]) -> frozenset[int]:
    """Return the other destinations that the database defines for this PGN and sender."""
    header = split(message.identifier)
    others = [
        split(other.identifier)
        for other in messages
        if other.identifier & EXTENDED and other.pgn == message.pgn
    ]
    return frozenset(
        other.destination
        for other in others
        if other.destination != header.destination
        and (other.source == header.source or NULL in {other.source, header.source})
    )
