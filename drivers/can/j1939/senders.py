"""Applies `Database.is_sent_by` to a device's tags, for databases that list a PGN once for each sender."""

from __future__ import annotations

from drivers.can.database.model import Database, Message
from drivers.can.models import CanDevice
from drivers.can.protocol import ProtocolDevice
from drivers.can.signals.address import NamedSignal
from drivers.can.signals.lookup import message_named
from drivers.can.signals.plan import tag_model
from drivers.can.wire.j1939.identifier import address_text
from gateway.core.errors import Problem


def usual_source(device: ProtocolDevice) -> int | None:
    """Return a device's fixed or usual address, or None if only its NAME is known."""
    model = device.spec.model
    assert isinstance(model, CanDevice)
    return model.source if model.source is not None or model.name is None else model.name.expected_at


def seen_from(database: Database, source: int | None) -> Database:
    """Return the database with the messages of one sender first, so that a PGN or SPN leads to its own."""
    if source is None:
        return database

    def is_other(message: Message) -> bool:
        is_own = message.source == source and message.pgn in database.senders
        return not (is_own and database.by_name[message.name] is message)

    return Database(sorted(database.messages, key=is_other), database.problems)


def foreign_tags(device: ProtocolDevice, database: Database) -> dict[int, Problem]:
    """Return the columns that name another sender's message, each with its remedy.

    A message that the gateway writes is exempt, because the device is its destination.
    """
    if not database.senders:
        return {}
    tags = {column: device.spec.tags[device.layout.points[column].tag] for column in device.columns}
    named: dict[int, Message] = {}
    for column, tag in tags.items():
        address = tag_model(tag).at.place
        if isinstance(address, NamedSignal) and (message := message_named(database, address.message)):
            named[column] = message
    written = {message.name for column, message in named.items() if tags[column].model.write is not None}
    named = {column: message for column, message in named.items() if message.name not in written}
    problems = {}
    for column, message in named.items():
        if (expected := _expected(message, database, usual_source(device), [*named.values()])) is not None:
            found = f"{message.name}, the message of the sender {address_text(message.source or 0)}"
            problems[column] = Problem((*tags[column].path, "at"), found, expected)
    return problems


def _expected(message: Message, database: Database, source: int | None, named: list[Message]) -> str | None:
    """Return what a device with this address needs instead of a message, or None if it sends it."""
    if message.source is None:
        return None
    remedy = f"a separate device with source: {address_text(message.source)}"
    if source is None:  # it can be any one of the senders
        others = (other for other in named if other.pgn == message.pgn)
        return None if all(database.is_sent_by(other, message.source) for other in others) else remedy
    if database.is_sent_by(message, source):
        return None
    own = next(iter(database.messages_from(message.pgn, source)), None)
    alternative = own.name if own else f"bits such as pgn:{message.pgn}:0|8@1+"
    return f"{remedy}, or {alternative} to read {address_text(source)}; the tag stays bad"
