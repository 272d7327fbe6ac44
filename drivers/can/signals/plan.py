"""Resolves a link's tags against its databases, groups them by message and reports invalid tags."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from drivers.can.database.model import Database, Message, Signal
from drivers.can.missing import UNKNOWN_CYCLE_NS, Timing
from drivers.can.models import CanDevice, CanTag
from drivers.can.protocol import ProtocolDevice
from drivers.can.signals.address import BitField, NamedSignal, parse_bits, parse_identifier
from drivers.can.signals.framing import is_diagnostic, uses_fast_packets
from drivers.can.signals.keys import MessageKeys
from drivers.can.signals.lookup import find_signal, message_named, signal_named, type_mismatch, with_bits
from drivers.can.signals.protection import NIBBLE_PROFILES, Protection
from drivers.can.signals.reading import TagSignal
from drivers.can.signals.sending import Repetition, WritableSignal
from gateway.config.scalars import choice
from gateway.config.site import DeviceSpec, TagSpec
from gateway.core.errors import Problem

_OCTET, _NIBBLE = 8, 4
_PGN: Final = re.compile(r"pgn\s*:\s*(?:0x([0-9a-f]{1,5})|([0-9]{1,6}))", re.IGNORECASE)


class ProtectionPlan(msgspec.Struct, frozen=True):
    """A message's counter and checksum."""

    keys: MessageKeys
    counter: Signal | None
    checksum: Signal | None

    def make(self, message: Message) -> Protection:
        """Create a `Protection`. Sending and receiving each need their own instance."""
        return Protection(message, self.keys, self.counter, self.checksum)


class MessagePlan(msgspec.Struct, frozen=True, kw_only=True):
    """A message and the tags that one device has in it."""

    device: str
    message: Message
    tags: tuple[TagSignal, ...]
    signals: Mapping[str, Signal]  # by tag
    writable: Mapping[str, WritableSignal]
    timing: Timing
    protection: ProtectionPlan | None = None
    is_fast_packet: bool = False
    priority: int | None = None  # J1939: priority for sending commands
    destination: int | None = None  # J1939: accept only frames to this address
    other_destinations: frozenset[int] = frozenset()  # J1939: destinations of other messages


def signal_address(tag: TagSpec) -> NamedSignal | BitField:
    """Return the signal address of a raw CAN tag."""
    address = _model(tag).at.place
    assert isinstance(address, NamedSignal | BitField)  # other address types belong to other protocols
    return address


def plan_messages(
    devices: Sequence[ProtocolDevice],
    database: Database,
    find: Callable[[TagSpec], NamedSignal | BitField] = signal_address,
) -> tuple[list[MessagePlan], list[Problem]]:
    """Return a plan for each message of each device, and a problem for each invalid tag, which is skipped.

    `find` returns the signal address of a tag.
    """
    plans: list[MessagePlan] = []
    problems: list[Problem] = []
    addresses = [find(tag) for device in devices for tag, _ in _tags(device)]
    database = with_bits(database, [address for address in addresses if isinstance(address, BitField)])
    for device in devices:
        by_message: dict[tuple[str, int | None], list[tuple[TagSpec, TagSignal]]] = {}
        for tag, column in _tags(device):
            model = _model(tag)
            resolved = find_signal(database, find(tag))
            if isinstance(resolved[0], str):
                problems.append(Problem((*tag.path, "at"), resolved[0], str(resolved[1])))
                continue
            message, signal = resolved
            assert isinstance(signal, Signal)  # guaranteed by `find_signal`
            mismatch = type_mismatch(signal, model.value_type())
            if mismatch is not None:
                problems.append(Problem((*tag.path, "type"), *mismatch))
                continue
            entry = tag, TagSignal(column, _as_configured(signal, message, model), model.value_type())
            by_message.setdefault((message.name, model.destination), []).append(entry)
        protections = _protections(device.spec, database, problems)
        plans += [
            _message_plan(device.spec.name, database.by_name[name], entries, protections.get(name))
            for (name, _), entries in by_message.items()
        ]
    return plans, problems


def _as_configured(signal: Signal, message: Message, model: CanTag) -> Signal:
    """Return the signal with the tag's settings for invalid and reserved raw values applied."""
    if message.is_j1939 and model.labels and not model.is_calculated:  # treat `enum` as a value table
        named = {round((value - signal.offset) / signal.scale): text for value, text in model.labels.items()}
        signal = replace(signal, labels=tuple((named | dict(signal.labels)).items()))
    return replace(signal, invalid=(*signal.invalid, *model.invalid), has_reserved=model.has_reserved)


def _tags(device: ProtocolDevice) -> Iterator[tuple[TagSpec, int]]:
    for column in device.columns:
        yield device.spec.tags[device.layout.points[column].tag], column


def _model(tag: TagSpec) -> CanTag:
    assert isinstance(tag.model, CanTag)
    return tag.model


def _message_plan(
    device: str,
    message: Message,
    entries: Sequence[tuple[TagSpec, TagSignal]],
    protection: ProtectionPlan | None,
) -> MessagePlan:
    writable = {}
    same_message_tags = {None, *(tag.name for tag, _ in entries)}
    for tag, tag_signal in entries:
        write = _model(tag).write
        if write is not None:
            repetition = None if write.every_ns is None else Repetition(write.every_ns, write.for_ns)
            # The gateway's own frame must not count as the device's readback.
            shows_sent_value = write.verify == "none" or write.answer not in same_message_tags
            writable[tag.name] = WritableSignal(tag_signal.signal, repetition, shows_sent_value)
    models = [_model(tag) for tag, _ in entries]
    configured = [model.fast_packet for model in models if model.fast_packet is not None]
    return MessagePlan(
        device=device,
        message=message,
        tags=tuple(tag_signal for _, tag_signal in entries),
        signals={tag.name: tag_signal.signal for tag, tag_signal in entries},
        writable=writable,
        timing=_timing(message, models),
        protection=protection
        if protection is not None and (protection.counter or protection.checksum)
        else None,
        is_fast_packet=any(configured) if configured else uses_fast_packets(message),
        priority=None if protection is None else protection.keys.priority,
        destination=models[0].destination,
    )


def _timing(message: Message, models: Sequence[CanTag]) -> Timing:
    cycles = [model.cycle_ns for model in models if model.cycle_ns is not None]
    if not cycles and any(model.on_change for model in models):
        return Timing(is_on_change=True)
    return Timing(
        cycle_ns=min(cycles, default=message.cycle_ns),
        assumed_ns=UNKNOWN_CYCLE_NS if is_diagnostic(message) else 0,
        is_optional=any(model.write is not None for model in models),  # the gateway may be its only sender
    )


def _protections(
    device: DeviceSpec, database: Database, problems: list[Problem]
) -> dict[str, ProtectionPlan]:
    """Return the device's protection plans by message name, and append errors to `problems`."""
    assert isinstance(device.model, CanDevice)
    plans = {}
    for name, keys in device.model.messages.items():
        path = (*device.path, "messages", name)
        message = _message_of_key(database, name)
        if message is None:
            problems.append(Problem(path, f"the message '{name}'", choice(name, database.by_name)))
            continue
        signals: dict[str, Signal | None] = {}
        for key in ("counter", "checksum"):
            text = getattr(keys, key)
            signal = None if text is None else signal_named(message, text) or parse_bits(text)
            if text is not None and signal is None:
                expected = f"{choice(text, message.by_name)}, or bits such as 0|8@1+"
                problems.append(Problem((*path, key), f"the signal '{text}'", expected))
            signals[key] = signal
        checksum = signals["checksum"]
        error = None if checksum is None else _checksum_error(checksum, keys)
        if checksum is not None and error:
            text = f"{keys.checksum} of {checksum.length} bits from bit {checksum.start}"
            problems.append(Problem((*path, "checksum"), text, error))
            continue
        if keys.priority is not None and not message.is_j1939:
            problems.append(Problem((*path, "priority"), f"a priority for {message}", "a J1939 message"))
        plans[message.name] = ProtectionPlan(keys, signals["counter"], checksum)
    return plans


def _message_of_key(database: Database, key: str) -> Message | None:
    """Return the message for a key of `messages`, which is a name, an identifier or a PGN."""
    if match := _PGN.fullmatch(key.strip()):
        return database.by_pgn.get(int(match[1], 16) if match[1] else int(match[2]))
    identifier = parse_identifier(key)
    return message_named(database, key) or database.by_identifier.get(
        -1 if identifier is None else identifier
    )


def _checksum_error(checksum: Signal, keys: MessageKeys) -> str:
    """Return what the profile expects if the checksum signal does not fit it, otherwise an empty string."""
    if keys.profile in NIBBLE_PROFILES:
        return "" if checksum.length == _NIBBLE else f"4 bits with profile: {keys.profile}"
    if checksum.length == _OCTET and checksum.start & 7 in {0, 7}:
        return ""
    hint = f", or profile: {' or '.join(NIBBLE_PROFILES)}" if checksum.length == _NIBBLE else ""
    return f"one complete byte{hint}"
