"""Maps the tags of J1939 devices to the messages that carry them. Does no I/O."""

from __future__ import annotations

import functools
import operator
from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from drivers.can.database.checks import bit_mask
from drivers.can.database.model import Database, Message
from drivers.can.j1939.address import ClearAddress, FaultAddress, IdentityAddress, ParameterAddress
from drivers.can.j1939.destinations import destination_of, destinations_of_others
from drivers.can.j1939.parameters import common_parameters
from drivers.can.j1939.senders import foreign_tags, seen_from, usual_source
from drivers.can.j1939.spn_lookup import choose_signal, is_known
from drivers.can.models import CanDevice, CanTag
from drivers.can.protocol import ProtocolDevice
from drivers.can.signals.address import BitField, NamedSignal
from drivers.can.signals.lookup import message_named
from drivers.can.signals.plan import MessagePlan, plan_messages, tag_model
from drivers.can.wire.frame import EXTENDED
from drivers.can.wire.j1939.identifier import NULL, has_destination, join
from gateway.core.errors import Problem

REQUEST_NS: Final = 60_000_000_000
"""The default polling interval for messages that a device sends only on request."""
DEFAULT_CYCLE_MIN_NS: Final = 1_500_000_000
"""The minimum cycle time assumed for common messages.

Many devices and gateways are slower than the standard's rates in the table.
"""


FRAME_BYTES: Final = 8
"""The length of every frame. Unused bytes are "not available" (J1939-71 §5.1.4)."""

_NonSignalAddress: TypeAlias = FaultAddress | IdentityAddress | ClearAddress


class DevicePlan(msgspec.Struct, frozen=True, kw_only=True):
    """The messages and other tags of one J1939 device. Column numbers refer to the device's layout."""

    name: str
    model: CanDevice
    tags: tuple[str, ...]  # tag names, by column
    columns: tuple[int, ...]
    messages: tuple[MessagePlan, ...] = ()
    faults: tuple[tuple[int, FaultAddress], ...] = ()
    identity: tuple[tuple[int, IdentityAddress], ...] = ()
    clears: Mapping[str, ClearAddress] = {}  # commands that clear faults, by tag
    fault_texts: frozenset[int] = frozenset()  # the columns of `faults` that list texts
    request_ns: Mapping[int, int] = {}  # configured request intervals, by column
    foreign: Mapping[int, Problem] = {}  # tags that stay bad: another sender's message, or an unclear SPN


def plan_devices(
    devices: Sequence[ProtocolDevice], database: Database, *, has_address: bool
) -> tuple[list[DevicePlan], list[Problem]]:
    """Return the plans for the devices of one bus, and a problem for each invalid tag, which is skipped.

    `has_address` is true if the gateway can send on this bus.
    """
    listed = frozenset[int]().union(*database.senders.values())
    by_source: dict[int | None, list[ProtocolDevice]] = {}
    for device in devices:
        source = usual_source(device)
        by_source.setdefault(source if source in listed else None, []).append(device)
    plans: dict[str, DevicePlan] = {}
    problems: list[Problem] = []
    for source, group in by_source.items():
        group_plans, group_problems = _plan_group(group, seen_from(database, source), has_address=has_address)
        plans |= {plan.name: plan for plan in group_plans}
        problems += group_problems
    return [plans[device.spec.name] for device in devices], problems


def _plan_group(
    devices: Sequence[ProtocolDevice], database: Database, *, has_address: bool
) -> tuple[list[DevicePlan], list[Problem]]:
    merged = _with_common(database, _fields(devices))
    foreign = {
        device.spec.name: foreign_tags(device, database) | _unclear_parameters(device, database, merged)
        for device in devices
    }
    problems: list[Problem] = []
    readable: list[ProtocolDevice] = []
    others: list[dict[int, _NonSignalAddress]] = []
    for device in devices:
        signals: list[int] = []
        other: dict[int, _NonSignalAddress] = {}
        for column in device.columns:
            tag = device.spec.tags[device.layout.points[column].tag]
            model = tag_model(tag)
            problem = _tag_error(model, merged, has_address=has_address) or _identifier_error(model, database)
            if problem is not None:
                key, found, expected = problem
                problems.append(Problem((*tag.path, key), found, expected))
            elif isinstance(model.at.place, _NonSignalAddress):
                other[column] = model.at.place
            elif column not in foreign[device.spec.name]:
                signals.append(column)
        readable.append(msgspec.structs.replace(device, columns=tuple(signals)))
        others.append(other)
    messages, message_problems = plan_messages(
        readable, merged, lambda tag: _signal_of(tag_model(tag).at.place, database, merged)
    )
    plans = [
        _device_plan(device, other, [plan for plan in messages if plan.device == device.spec.name], merged)
        for device, other in zip(devices, others, strict=True)
    ]
    plans = [msgspec.structs.replace(plan, foreign=foreign[plan.name]) for plan in plans]
    return plans, problems + message_problems


def _device_plan(
    device: ProtocolDevice,
    others: Mapping[int, _NonSignalAddress],
    messages: Sequence[MessagePlan],
    database: Database,
) -> DevicePlan:
    assert isinstance(device.spec.model, CanDevice)
    tags = [point.tag for point in device.layout.points]
    models = {column: tag_model(device.spec.tags[tags[column]]) for column in device.columns}
    request_ns = {column: model.request_ns for column, model in models.items() if model.request_ns}
    return DevicePlan(
        name=device.spec.name,
        model=device.spec.model,
        tags=tuple(tags),
        columns=device.columns,
        messages=tuple(_with_destination(plan, database, device.spec.model.source) for plan in messages),
        faults=tuple(
            (column, address) for column, address in others.items() if isinstance(address, FaultAddress)
        ),
        identity=tuple(
            (column, address) for column, address in others.items() if isinstance(address, IdentityAddress)
        ),
        clears={
            tags[column]: address for column, address in others.items() if isinstance(address, ClearAddress)
        },
        fault_texts=frozenset(column for column, model in models.items() if model.lists_fault_texts),
        request_ns=request_ns,
    )


def _with_destination(plan: MessagePlan, database: Database, source: int | None) -> MessagePlan:
    """Set the destination by which the message's frames are selected, unless its tags already specify one."""
    if not has_destination(plan.message.pgn):
        return msgspec.structs.replace(plan, destination=None)
    if plan.destination is not None:
        return plan
    return msgspec.structs.replace(
        plan,
        destination=destination_of(plan.message, database.messages, source),
        other_destinations=destinations_of_others(plan.message, database.messages),
    )


def is_sent_on_request(message: Message) -> bool:
    """Return whether devices usually send this message only on request."""
    common = common_parameters().by_pgn.get(message.pgn)
    return common is not None and not common.cycle_ns and not message.cycle_ns


def _tag_error(model: CanTag, database: Database, *, has_address: bool) -> tuple[str, str, str] | None:
    """Return (key, found, expected) if the tag's configuration is invalid, otherwise None."""
    address, is_written = model.at.place, model.write is not None
    if is_written and isinstance(address, FaultAddress | IdentityAddress):
        return "write", f"a writable tag at {address}", "no write: this address is read-only"
    if isinstance(address, ClearAddress) and not is_written:
        return "at", f"{address} without write", "write: {} on the tag, because it is a command"
    if not has_address and (is_written or model.request_ns is not None):
        key, feature = ("write", "a writable tag") if is_written else ("request", "request")
        return (
            key,
            f"{feature} on a bus where the gateway has no address",
            "an address on the link, such as address: 0xF9",
        )
    if isinstance(address, ParameterAddress) and not is_known(address.spn, database):
        found = f"the parameter {address}, which is in no database and is not built in"
        return (
            "at",
            found,
            "a database on the link that defines it, or its bits, such as pgn:61444:24|16@1+ (0.125,0)",
        )
    return None


def _identifier_error(model: CanTag, database: Database) -> tuple[str, str, str] | None:
    """Return (key, found, expected) if the tag's database message has an 11-bit identifier,
    otherwise None.
    """
    address = model.at.place
    message = message_named(database, address.message) if isinstance(address, NamedSignal) else None
    if message is None or message.identifier & EXTENDED:
        return None
    found = f"{message}, which has an 11-bit identifier, on a J1939 device"
    return "at", found, "a 29-bit identifier, or a device without source and name"


def _unclear_parameters(device: ProtocolDevice, database: Database, merged: Database) -> dict[int, Problem]:
    """Return the columns whose SPN does not determine one live signal, each with its remedy."""
    problems = {}
    for column in device.columns:
        tag = device.spec.tags[device.layout.points[column].tag]
        address = tag_model(tag).at.place
        if not (isinstance(address, ParameterAddress) and is_known(address.spn, merged)):
            continue
        if isinstance(reason := choose_signal(address.spn, database, merged), str):
            expected = "the name of one signal, or its bits; the tag stays bad"
            problems[column] = Problem((*tag.path, "at"), f"{address}, {reason}", expected)
    return problems


def _signal_of(address: object, database: Database, merged: Database) -> NamedSignal | BitField:
    if isinstance(address, ParameterAddress):
        entry = choose_signal(address.spn, database, merged)
        assert not isinstance(entry, str)  # checked by `_unclear_parameters`
        return NamedSignal(entry[0].name, entry[1].name)
    assert isinstance(address, NamedSignal | BitField)  # other address types have no signal
    return address


def _fields(devices: Sequence[ProtocolDevice]) -> list[BitField]:
    addresses = [tag_model(tag).at.place for device in devices for tag in device.spec.tags.values()]
    return [address for address in addresses if isinstance(address, BitField) and address.is_pgn]


def _with_common(database: Database, fields: Sequence[BitField]) -> Database:
    """Merge the user's databases, the built-in common messages, and placeholder messages for bit-field tags.

    All 29-bit messages are treated as J1939. Many databases are not marked as J1939, but configuring a node
    address implies it.
    """
    messages = [
        msgspec.structs.replace(source, is_j1939=True, cycle_ns=source.cycle_ns or _default_cycle_ns(source))
        for source in database.messages
        if source.identifier & EXTENDED
    ]
    index_by_pgn = {message.pgn: index for index, message in reversed([*enumerate(messages)])}
    for common in common_parameters().messages:
        index = index_by_pgn.get(common.pgn)
        if index is not None:
            messages[index] = _with_signals_of(common, messages[index])
            continue
        name = common.name if common.name not in database.by_name else f"PGN{common.pgn}"
        messages.append(msgspec.structs.replace(common, name=name, cycle_ns=_default_cycle_ns(common)))
    ends: dict[int, int] = {}
    for field in fields:
        ends[field.identifier] = max(ends.get(field.identifier, FRAME_BYTES), field.signal.end)
    defined_pgns = {defined.pgn for defined in messages}
    messages += [
        Message(name=f"pgn:{pgn}", identifier=join(pgn, source=NULL), length=end, is_j1939=True)
        for pgn, end in ends.items()
        if pgn not in defined_pgns
    ]
    return Database(messages, database.problems)


def _with_signals_of(common: Message, message: Message) -> Message:
    """Complete a user's message from the built-in one: add missing SPNs, and signals for unused bits."""
    spns = {signal.spn for signal in message.signals}
    missing_spns = {bit_mask(signal): signal.spn for signal in common.signals if signal.spn not in spns}
    signals = [
        msgspec.structs.replace(signal, spn=missing_spns.get(bit_mask(signal)))
        if signal.spn is None
        else signal
        for signal in message.signals
    ]
    used = functools.reduce(operator.or_, map(bit_mask, signals), 0)
    signals += [
        signal
        for signal in common.signals
        if not bit_mask(signal) & used and signal.name not in message.by_name
    ]
    return msgspec.structs.replace(message, signals=tuple(signals))


def _default_cycle_ns(message: Message) -> int:
    common = common_parameters().by_pgn.get(message.pgn)
    return 0 if common is None or not common.cycle_ns else max(5 * common.cycle_ns, DEFAULT_CYCLE_MIN_NS)
