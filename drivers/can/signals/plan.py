"""Resolves a link's tags against its databases, groups them by message and reports invalid tags."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from drivers.can.database.model import Database, Message, Signal
from drivers.can.missing import UNKNOWN_CYCLE_NS, Timing
from drivers.can.models import CanDevice, CanTag, CanWrite
from drivers.can.protocol import NEVER_NS, ProtocolDevice, ProtocolHost
from drivers.can.signals.address import BitField, NamedSignal, parse_bits
from drivers.can.signals.encoding import UNDECLARED, StartValues
from drivers.can.signals.framing import is_diagnostic, uses_fast_packets
from drivers.can.signals.keys import MessageKeys
from drivers.can.signals.lookup import (
    find_signal,
    is_selected,
    signal_named,
    type_mismatch,
    with_bits,
    with_selected,
)
from drivers.can.signals.outgoing import (
    Declaration,
    declarations_of,
    message_of_key,
    plan_start_values,
    with_declared,
)
from drivers.can.signals.outputs import frame_address, signal_outputs
from drivers.can.signals.protection import NIBBLE_PROFILES, Protection
from drivers.can.signals.reading import MessageReader, TagSignal
from drivers.can.signals.sending import MessageSender, Repetition, WritableSignal
from drivers.can.wire.j1939.identifier import has_destination
from gateway.config.parsing.scalars import choice
from gateway.config.site import DeviceSpec, TagSpec
from gateway.core.errors import Problem

_PROPRIETARY_A: Final = 0xEF00  # devices use this PGN in both directions

_OCTET, _NIBBLE = 8, 4


class ProtectionPlan(msgspec.Struct, frozen=True):
    """A message's counter and checksum."""

    keys: MessageKeys
    counter: Signal | None
    checksum: Signal | None

    def make(self) -> Protection:
        """Create a `Protection`. Sending and receiving each need their own instance."""
        return Protection(self.keys, self.counter, self.checksum)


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
    address: str = ""  # from `frame_address`
    declaration: Declaration | None = None
    starts: StartValues = UNDECLARED
    is_unsolicited: bool = False  # it has a period and no writable tag, so it is sent without a command

    @property
    def is_sent(self) -> bool:
        """Whether the gateway sends this message."""
        return bool(self.writable) or self.is_unsolicited

    @property
    def is_only_sent(self) -> bool:
        """Whether the device does not send this message: it is declared, or a standard command to it."""
        pgn = self.message.pgn
        is_command = self.message.is_j1939 and has_destination(pgn) and pgn & 0xFF00 != _PROPRIETARY_A
        return self.declaration is not None or is_command

    def make_sender(self, reader: MessageReader, host: ProtocolHost) -> MessageSender:
        """Create the sender of this message."""
        sender = MessageSender(
            self.message,
            None if self.protection is None else self.protection.make(),
            starts=self.starts,
            period_ns=_period_ns(self.declaration),
            is_unsolicited=self.is_unsolicited,
            address=self.address,
            inhibits=host.inhibits,
            has_partner=host.has_partner,
        )
        sender.add_device(reader, self.writable.values())
        return sender


def written_bits(plans: Iterable[MessagePlan]) -> dict[str, tuple[str, ...]]:
    """Return the outputs of each writable signal, by `device/tag`."""
    return {
        f"{plan.device}/{tag}": signal_outputs(plan.message, writable.signal, plan.address)
        for plan in plans
        for tag, writable in plan.writable.items()
    }


def signal_address(tag: TagSpec) -> NamedSignal | BitField:
    """Return the signal address of a raw CAN tag."""
    address = tag_model(tag).at.place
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
    problems: list[Problem] = []
    addresses = [find(tag) for device in devices for tag, _ in _tags(device)]
    database = with_bits(database, [address for address in addresses if isinstance(address, BitField)])
    database = with_selected(database, [item for item in addresses if isinstance(item, NamedSignal)])
    ignored = [device for device in devices if device.is_ignored]
    devices = [device for device in devices if not device.is_ignored]
    declarations = [*declarations_of(device.spec for device in devices)]
    database = with_declared(database, declarations)
    by_message: dict[tuple[str, str, int | None], list[tuple[TagSpec, TagSignal]]] = {}
    by_frame: dict[_FrameKey, list[tuple[TagSpec, Signal]]] = {}
    protections: dict[str, dict[str, ProtectionPlan]] = {}
    for device in devices:
        for tag, column in _tags(device):
            model = tag_model(tag)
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
            by_message.setdefault((device.spec.name, message.name, model.destination), []).append(entry)
            by_frame.setdefault(_frame_key(device.spec.name, message), []).append((tag, signal))
        protections[device.spec.name] = _protections(device.spec, database, problems)
    declared = _by_frame(declarations, database, problems)
    unsolicited = set()
    for key, entry_keys in declared.items():
        is_plain = find is signal_address and not database.by_name[key.message].is_j1939
        if (
            is_plain
            and _period_ns(entry_keys)
            and not any(tag.point.writable for tag, _ in by_frame.get(key, ()))
        ):
            unsolicited.add((entry_keys.device, key.message))
            by_message.setdefault((entry_keys.device, key.message, None), [])
    starts = {
        key: plan_start_values(
            database.by_name[key.message], by_frame.get(key, ()), declared.get(key), problems
        )
        for key in dict.fromkeys([*by_frame, *declared])
    }
    _add_ignored(starts, ignored, database, by_frame, declared)
    plans, specs = [], {device.spec.name: device.spec for device in devices}
    for (device_name, name, _), entries in by_message.items():
        key = _frame_key(device_name, database.by_name[name])
        plan = _message_plan(
            device_name,
            database.by_name[name],
            entries,
            protections[device_name].get(name),
            declared.get(key),
        )
        plan = replace(plan, starts=starts[key], address=frame_address(plan.message, specs[device_name]))
        plans.append(replace(plan, is_unsolicited=(device_name, name) in unsolicited))
        for tag, _ in by_frame.get(key, ()) if plans[-1].is_sent else ():
            if is_selected(database, find(tag)):
                found = f"a selection by name in {name}, which the gateway sends"
                problems.append(Problem((*tag.path, "at"), found, "bits, as in 0x183:0|8@1+=1:8|16@1+"))
    return plans, problems


class _FrameKey(NamedTuple):
    """The identity of an outgoing frame. Devices share a plain message, but each gets its own with J1939."""

    message: str
    device: str


def _frame_key(device: str, message: Message) -> _FrameKey:
    return _FrameKey(message.name, device if message.is_j1939 else "")


def _add_ignored(
    starts: dict[_FrameKey, StartValues],
    ignored: Sequence[ProtocolDevice],
    database: Database,
    by_frame: Mapping[_FrameKey, Sequence[tuple[TagSpec, Signal]]],
    declared: Mapping[_FrameKey, Declaration],
) -> None:
    """Add the limits and start values of disabled devices to `starts`.

    Their errors are reported when they are compiled on their own. A conflict with an enabled device is no
    error: a start value outside the limits is a warning, and is never sent.
    """
    tags: dict[_FrameKey, list[tuple[TagSpec, Signal]]] = {}
    for device in ignored:
        for tag, _ in _tags(device):
            message, signal = find_signal(database, signal_address(tag))
            if isinstance(message, Message) and isinstance(signal, Signal):
                tags.setdefault(_frame_key(device.spec.name, message), []).append((tag, signal))
    theirs = _by_frame([*declarations_of(device.spec for device in ignored)], database, [])
    for key in starts.keys() & {*tags, *theirs}:
        all_tags = [*by_frame.get(key, ()), *tags.get(key, ())]
        declaration = declared.get(key) or theirs.get(key)
        starts[key] = plan_start_values(database.by_name[key.message], all_tags, declaration, [])


def _by_frame(
    declarations: Sequence[Declaration], database: Database, problems: list[Problem]
) -> dict[_FrameKey, Declaration]:
    """Return the declarations of known messages, and append an error to `problems` for each duplicate."""
    declared: dict[_FrameKey, Declaration] = {}
    for declaration in declarations:
        if (message := message_of_key(database, declaration.key)) is not None:
            first = declared.setdefault(_frame_key(declaration.device, message), declaration)
            if first is not declaration:
                found = f"{message}, which {first.device} already declares"
                problems.append(Problem(declaration.path, found, "one declaration of an outgoing message"))
    return declared


def _period_ns(declaration: Declaration | None) -> int:
    return 0 if declaration is None else declaration.keys.every_ns or 0


def _repetition(write: CanWrite, period_ns: int) -> Repetition | None:
    if write.every_ns is not None:
        return Repetition(write.every_ns, write.for_ns)
    return Repetition(period_ns, write.for_ns if write.has_for else NEVER_NS) if period_ns else None


def _as_configured(signal: Signal, message: Message, model: CanTag) -> Signal:
    """Return the signal with the tag's settings for invalid and reserved raw values applied."""
    if message.is_j1939 and model.labels and not model.is_calculated:  # treat `enum` as a value table
        named = {round((value - signal.offset) / signal.scale): text for value, text in model.labels.items()}
        signal = replace(signal, labels=tuple((named | dict(signal.labels)).items()))
    return replace(signal, invalid=(*signal.invalid, *model.invalid), has_reserved=model.has_reserved)


def _tags(device: ProtocolDevice) -> Iterator[tuple[TagSpec, int]]:
    for column in device.columns:
        yield device.spec.tags[device.layout.points[column].tag], column


def tag_model(tag: TagSpec) -> CanTag:
    """Return the CAN settings of a tag."""
    assert isinstance(tag.model, CanTag)
    return tag.model


def _message_plan(
    device: str,
    message: Message,
    entries: Sequence[tuple[TagSpec, TagSignal]],
    protection: ProtectionPlan | None,
    declaration: Declaration | None,
) -> MessagePlan:
    writable = {}
    same_message_tags = {None, *(tag.name for tag, _ in entries)}
    for tag, tag_signal in entries:
        write = tag_model(tag).write
        if write is not None:
            repetition = _repetition(write, _period_ns(declaration))
            # The gateway's own frame must not count as the device's readback.
            shows_sent_value = write.verify == "none" or write.answer not in same_message_tags
            writable[tag.name] = WritableSignal(tag_signal.signal, repetition, shows_sent_value)
    models = [tag_model(tag) for tag, _ in entries]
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
        destination=models[0].destination if models else None,
        declaration=declaration,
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
        message = message_of_key(database, name)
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


def _checksum_error(checksum: Signal, keys: MessageKeys) -> str:
    """Return what the profile expects if the checksum signal does not fit it, otherwise an empty string."""
    if keys.profile in NIBBLE_PROFILES:
        return "" if checksum.length == _NIBBLE else f"4 bits with profile: {keys.profile}"
    if checksum.length == _OCTET and checksum.start & 7 in {0, 7}:
        return ""
    hint = f", or profile: {' or '.join(NIBBLE_PROFILES)}" if checksum.length == _NIBBLE else ""
    return f"one complete byte{hint}"
