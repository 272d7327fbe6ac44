"""`gateway import dbc FILE`: the messages of a CAN database as device maps, one for each sender.

The tags have their bits, so that the maps need no database. KCD, SYM and ARXML files are read, too.
"""

from __future__ import annotations

import re
from collections import Counter
from functools import partial
from pathlib import PurePath
from typing import Any, Final

import click

from drivers.can.database.load import FORMATS as SUFFIXES
from drivers.can.database.load import read_database
from drivers.can.database.model import Message, Signal
from drivers.can.signals.multiplexing import multiplexers_above
from drivers.can.signals.reserved import reserved_of
from drivers.can.wire.frame import named
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.tree import FilePosition
from gateway.config.values import duration_text
from gateway.core.errors import ConfigError
from gateway.core.pattern import glob
from gateway.core.plugin import ImportFormat
from gateway.core.point import ValueType

UNIT_MAX: Final = 32
LABEL_MAX: Final = 128
TEXT_MAX: Final = 250


def read_messages(data: bytes, file: str, *, kind: str, messages: str = "*") -> Draft:
    """`messages`: patterns of their names, with commas between them. Raises `ConfigError`."""
    name = PurePath(file).name
    database = read_database(data, name if name.lower().endswith(f".{kind}") else f"{name}.{kind}")
    patterns = [glob(one.strip()) for one in messages.split(",")]
    draft = Draft(f"the CAN database {name}")
    for problem in database.problems:
        line = problem.place.rpartition(":")[2]
        text = f"found {problem.found}, expected {problem.expected}"
        draft.remarks.append(Remark(FilePosition(file, int(line) if line.isdigit() else 1, 1), text))
    chosen = [one for one in database.messages if any(each.fullmatch(one.name) for each in patterns)]
    if not chosen and database.messages:
        raise ConfigError(
            f"{file}: found no message like '{messages}', expected a name such as {database.messages[0].name}"
        )
    for sender, found in _by_sender(chosen, _name(PurePath(file).stem)).items():
        draft.templates[sender] = _template(sender, found)
    return draft


def _by_sender(messages: list[Message], otherwise: str) -> dict[str, list[Message]]:
    found: dict[str, list[Message]] = {}
    for message in messages:
        found.setdefault(_name(message.senders[0]) if message.senders else otherwise, []).append(message)
    return found


def _template(sender: str, messages: list[Message]) -> DraftDevice:
    is_j1939 = any(message.is_j1939 for message in messages)
    keys: dict[str, Any] = {"source": _source(messages)} if is_j1939 else {}
    template = DraftDevice(sender, keys)
    names = Counter(_name(signal.name) for message in messages for signal in message.signals)
    for message in messages:
        for signal in message.signals:
            name = _name(signal.name)
            if names[name] > 1:
                name = f"{_name(message.name)}.{name}"
            template.tags[name] = DraftTag(name, _keys(message, signal), comment=str(message))
    return template


def _source(messages: list[Message]) -> int:
    """The address in the identifiers, where they have one; 0 is the engine."""
    source = messages[0].identifier & 0xFF
    return 0 if source >= 0xFE else source


def _keys(message: Message, signal: Signal) -> dict[str, Any]:
    keys: dict[str, Any] = {"at": address_of(message, signal)}
    kind = signal.type
    is_switch = signal.length == 1 and kind is ValueType.INT and signal.scale == 1 and not signal.offset
    if kind is ValueType.INT:
        keys["type"] = "bool" if is_switch else "int"
    if signal.unit.strip():
        keys["unit"] = " ".join(signal.unit.split())[:UNIT_MAX]
    reserved = reserved_of(signal, is_j1939=False)
    invalid = sorted({raw for span, _ in reserved for raw in span})
    if invalid and not message.is_j1939:
        keys["invalid"] = invalid
    labels = {
        int(raw * signal.scale + signal.offset): " ".join(text.split())[:LABEL_MAX]
        for raw, text in signal.labels
        if raw not in invalid and text.strip()
    }
    if labels and kind is ValueType.INT:
        keys["enum"] = labels
    if message.cycle_ns:
        keys["cycle"] = duration_text(message.cycle_ns)
    if signal.comment.strip():
        keys["description"] = " ".join(signal.comment.split())[:TEXT_MAX]
    return keys


def address_of(message: Message, signal: Signal) -> str:
    """Its bits, with those of its multiplexers in front, as a tag's `at` has them."""
    pages, below = "", signal
    for multiplexer in multiplexers_above(message, signal):
        assert below.selection is not None  # else there is no multiplexer above it
        pages = f"{_bits(multiplexer)}={below.selection.first}:{pages}"
        below = multiplexer
    scaled = "" if signal.scale == 1 and not signal.offset else f" ({signal.scale!r},{signal.offset!r})"
    place = f"pgn:{message.pgn}" if message.is_j1939 else named(message.identifier)
    return f"{place}:{pages}{_bits(signal)}{scaled}"


def _bits(signal: Signal) -> str:
    kind = "f" if signal.is_float else "-" if signal.is_signed else "+"
    return f"{signal.start}|{signal.length}@{0 if signal.is_big_endian else 1}{kind}"


def _name(text: str) -> str:
    """A name for a device or a tag that is like the database's."""
    return re.sub(r"[^\w.\-]+", "_", text).strip("_.-") or "unnamed"


FORMATS: Final = tuple(
    ImportFormat(
        name=kind,
        note="CAN database",
        read=partial(read_messages, kind=kind),
        options=[
            click.Option(
                ["--messages"],
                metavar="NAMES",
                help="For CAN databases: only these messages, such as 'EEC1,ACC_*'.",
            )
        ],
    )
    for kind in SUFFIXES
)
