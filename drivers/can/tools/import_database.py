"""`gateway import dbc FILE`: converts a CAN database into device maps, one for each sender.

On J1939, a sender gets one map per source address. The tags use bit-field addresses, so the maps need no
database. KCD, SYM and ARXML files are also supported.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Sequence
from functools import partial
from itertools import count
from pathlib import PurePath
from typing import Any, Final, NamedTuple

import click

from drivers.can.database.load import FORMATS as SUFFIXES
from drivers.can.database.load import read_database
from drivers.can.database.model import Database, Message
from drivers.can.j1939.destinations import destination_of
from drivers.can.signals.framing import uses_fast_packets
from drivers.can.signals.multiplexing import multiplexers_above
from drivers.can.tools.import_signals import signal_keys
from drivers.can.wire.j1939.fast_packet import is_fast_packet
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark, flow, scalar
from gateway.config.parsing.tree import FilePosition
from gateway.core.errors import ConfigError
from gateway.core.matching.pattern import glob
from gateway.core.plugin import ImportFormat


class _Group(NamedTuple):
    """The messages that become one map."""

    source: int | None  # J1939 source address
    messages: list[Message]


def read_messages(
    data: bytes, file: str, *, kind: str, messages: str = "*", encoding: str | None = None
) -> Draft:
    """Convert a database file into draft device maps. Raises `ConfigError`.

    `messages` is a comma-separated list of glob patterns that select messages by name.
    """
    name = PurePath(file).name
    database = read_database(data, name if name.lower().endswith(f".{kind}") else f"{name}.{kind}", encoding)
    patterns = [glob(pattern.strip()) for pattern in messages.split(",")]
    chosen = [
        message
        for message in database.messages
        if any(pattern.fullmatch(message.name) for pattern in patterns)
    ]
    if not chosen and database.messages:
        raise ConfigError(
            f"{file}: found no message matching '{messages}', expected a name such "
            f"as {database.messages[0].name}"
        )
    importer = _Importer(database, file)
    importer.add_maps(chosen)
    importer.propose_devices()
    return importer.draft


class _Importer:
    """Builds the device maps for one database. Each guess is recorded on the tag's row and in the remarks."""

    def __init__(self, database: Database, file: str) -> None:
        self.draft: Final = Draft(f"the CAN database {PurePath(file).name}")
        self._database: Final = database
        self._file: Final = file
        self._guesses: Final = {
            problem.about: problem.guess for problem in database.problems if problem.guess
        }
        for problem in database.problems:
            text = f"found {problem.found}, expected {problem.expected}"
            if problem.guess:
                text = f"{problem.about}: guessed the {problem.guess}: {text}"
            elif problem.about and not problem.is_warning:
                text = f"{problem.about} is skipped: {text}"
            self._remark(problem.place, text)

    def add_maps(self, messages: Sequence[Message]) -> None:
        """Add a map for each sender, and on J1939 for each of its source addresses."""
        senders: dict[str, list[Message]] = {}
        for message in messages:
            if message.signals:
                sender = _name(message.senders[0] if message.senders else PurePath(self._file).stem)
                senders.setdefault(sender, []).append(message)
        for sender, its_messages in senders.items():
            groups = _by_source(its_messages)
            for group in groups:
                is_split = len(groups) > 1 and group.source is not None
                base_name = f"{sender}_{group.source:02X}" if is_split else sender
                name = _unique_name(base_name, self.draft.templates)
                if is_split:
                    text = (
                        f"{sender} has several source addresses: the map {name} is for 0x{group.source:02X}"
                    )
                    self._remark(group.messages[0].place, text)
                self.draft.templates[name] = self._template(name, group)

    def propose_devices(self) -> None:
        """Propose a device for each map. The file does not say which senders exist, or on which bus."""
        self.draft.proposal += [
            "Add a device for each sender that is on your bus, in the console or in gateway.yaml:",
            "  links:",
            "    bus: {driver: can, channel: can0}",
            "  devices:",
        ]
        for name, template in self.draft.templates.items():
            source = f"  # source 0x{template.keys['source']:02X}" if "source" in template.keys else ""
            self.draft.proposal.append(f"    {scalar(name)}: {flow({'link': 'bus', 'use': name})}{source}")

    def _template(self, name: str, group: _Group) -> DraftDevice:
        template = DraftDevice(name, {} if group.source is None else {"source": group.source})
        counts = Counter(_name(signal.name) for message in group.messages for signal in message.signals)
        for message in group.messages:
            message_keys, message_guesses = self._message_keys(message, group)
            if message.event_type:
                self._remark(
                    message.place,
                    f"{message.name} has the send type {message.event_type}: its cycle time is not used; "
                    "set `cycle` if it is periodic, or `on_change` if it repeats and then pauses",
                )
            for signal in message.signals:
                keys, signal_guesses = signal_keys(message, signal)
                about = f"{message.name}.{signal.name}"
                for guess, reason in signal_guesses.items():
                    self._remark(message.place, f"{about}: guessed the {guess}: {reason}")
                deciding = (signal, *multiplexers_above(message, signal))
                inherited = [self._guesses.get(f"{message.name}.{above.name}") for above in deciding]
                guessed = tuple(dict.fromkeys([*message_guesses, *signal_guesses, *filter(None, inherited)]))
                tag = _name(signal.name)
                tag = _unique_name(f"{_name(message.name)}.{tag}" if counts[tag] > 1 else tag, template.tags)
                template.tags[tag] = DraftTag(tag, keys | message_keys, comment=str(message), guessed=guessed)
        return template

    def _message_keys(self, message: Message, group: _Group) -> tuple[dict[str, Any], list[str]]:
        """Return the keys shared by all tags of a message, and the names of the guessed properties."""
        keys: dict[str, Any] = {}
        guesses: dict[str, str] = {}
        if message.is_j1939:
            assert group.source is not None  # `_by_source` assigns one to every J1939 message
            if message.source is None:
                reason = f"its identifier has the placeholder 0x{message.identifier & 0xFF:02X}"
                guesses["source address"] = f"0x{group.source:02X}, because {reason}; check `source`"
            destination = destination_of(message, self._database.messages, group.source)
            if destination is not None:
                keys["destination"] = destination
        if uses_fast_packets(message) or (message.is_j1939 and is_fast_packet(message.pgn, message.length)):
            keys["fast_packet"] = uses_fast_packets(message)
        first = self._database.by_identifier[message.identifier]
        if first.signals != message.signals:
            guesses["layout"] = f"{first.name} has the same identifier but different signals"
        for guess, reason in guesses.items():
            self._remark(message.place, f"{message.name}: guessed the {guess}: {reason}")
        return keys, [*guesses]

    def _remark(self, location: str, text: str) -> None:
        line = location.rpartition(":")[2]
        self.draft.remarks.append(
            Remark(FilePosition(self._file, int(line) if line.isdigit() else 1, 1), text)
        )


def _by_source(messages: Sequence[Message]) -> list[_Group]:
    """Group a sender's messages by source address.

    Messages without a source address go to the sender's first address, or to 0 (the engine) if there is none.
    """
    sources = [message.source for message in messages if message.is_j1939]
    if not sources:
        return [_Group(None, list(messages))]
    default = next((source for source in sources if source is not None), 0)
    groups: dict[int, _Group] = {}
    for message in messages:
        message_source = message.source if message.is_j1939 else None
        source = default if message_source is None else message_source
        groups.setdefault(source, _Group(source, [])).messages.append(message)
    return list(groups.values())


def _unique_name(name: str, used: Container[str]) -> str:
    candidates = (name if number == 1 else f"{name}_{number}" for number in count(1))
    return next(candidate for candidate in candidates if candidate not in used)


def _name(text: str) -> str:
    """Convert a database name into a valid device or tag name."""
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
                help="For CAN databases: import only these messages, such as 'EEC1,ACC_*'.",
            ),
            click.Option(["--encoding"], metavar="NAME", help="For CAN databases: the code page."),
        ],
    )
    for kind in SUFFIXES
)
