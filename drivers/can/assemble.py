"""Compiles the configuration of one bus and its devices into the plan for a CAN driver."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from drivers.can.database.model import Database, Signal
from drivers.can.j1939.address import ParameterAddress
from drivers.can.link_plan import J1939, SIGNALS, LinkPlan
from drivers.can.models import CanDevice, CanLink
from drivers.can.protocol import CompiledProtocol, CompileProtocol, ProtocolDevice
from drivers.can.signals.address import BitField, NamedSignal
from drivers.can.signals.limits import tag_limits
from drivers.can.signals.lookup import message_named, named_signal
from drivers.can.signals.outgoing import declarations_of
from drivers.can.signals.plan import MessagePlan, tag_model, written_bits
from drivers.can.signals.send_checks import declaration_problems, first_command_problem
from drivers.can.signals.tag_warnings import HasMessages, tag_warnings
from gateway.config.parsing.scalars import choice
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Layout, Point, ValueType
from gateway.core.ports import Sink

if TYPE_CHECKING:
    from drivers.can.driver import CanDriver


class LinkParts(LinkPlan, frozen=True):
    """A compiled CAN link. Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> CanDriver:
        """Create the driver for this link."""
        from drivers.can.driver import CanDriver

        return CanDriver(self, sink=sink, clock=clock)

    def ignoring(self, devices: Sequence[DeviceSpec]) -> LinkParts:
        """Return a link whose frames keep the limits of these disabled devices. Implements `IgnoringLink`."""
        scans = {name: ScanClass(name=name, every_ns=every_ns) for name, every_ns in self.periods_ns.items()}
        return compile_link(self.link, self.devices, scans, disabled=devices)


def _compile_protocol_of(name: str) -> CompileProtocol | None:
    """Import a protocol on demand and return its compile function, or None if its package does not exist."""
    module = f"drivers.can.{name}.protocol"
    compile_protocol: CompileProtocol | None = (
        None if find_spec(module) is None else import_module(module).compile_protocol
    )
    return compile_protocol


def compile_link(
    link: LinkSpec,
    devices: Sequence[DeviceSpec],
    scans: Mapping[str, ScanClass],
    *,
    find: Callable[[str], CompileProtocol | None] = _compile_protocol_of,
    disabled: Sequence[DeviceSpec] = (),
) -> LinkParts:
    """Compile a link, assigning each tag to its device's protocol.

    `find` returns a protocol's compile function.
    """
    layouts: list[Layout] = []
    parts: dict[str, list[ProtocolDevice]] = {}
    tags: dict[tuple[str, str], str] = {}
    database, problems = _load_database(link)
    periods_ns = {name: scan.every_ns for name, scan in scans.items()}
    for device in devices:
        classes: dict[str, list[Point]] = {}
        columns: dict[str, list[int]] = {}
        for column, tag in enumerate(device.tags.values()):
            protocol = tags[device.name, tag.name] = protocol_of(link, device, tag, database)
            classes.setdefault(tag_model(tag).scan, []).append(_build_point(tag, database, protocol))
            columns.setdefault(protocol, []).append(column)
        layouts += [
            Layout(device=device.name, scan=name, points=points, attributes=device.attributes)
            for name, points in classes.items()
        ]
        if J1939 not in columns and any(declarations_of([device])):
            columns.setdefault(SIGNALS, [])
        full_layout = Layout(device=device.name, scan="", points=[tag.point for tag in device.tags.values()])
        for protocol, protocol_columns in columns.items():
            parts.setdefault(protocol, []).append(
                ProtocolDevice(device, full_layout, tuple(protocol_columns), periods_ns)
            )
    if SIGNALS in parts:  # in the other protocols, devices share no frames
        parts[SIGNALS] += [_ignored_device(link, device, database) for device in disabled]
    protocols: dict[str, CompiledProtocol] = {}
    for name, found_devices in parts.items():
        compile_protocol = find(name)
        if compile_protocol is None:
            problems.append(
                Problem(link.path, f"tags of {name}", "none, because this version does not support it")
            )
            continue
        protocols[name] = compile_protocol(link, found_devices, database)
        problems += protocols[name].problems
    plans = [plan for part in protocols.values() if isinstance(part, HasMessages) for plan in part.messages]
    problems += _send_problems(link, devices, plans)
    warnings, sendable = _check_messages(link, devices, plans)
    warnings += getattr(protocols.get(J1939), "warnings", ())
    return LinkParts(
        link,
        tuple(devices),
        tuple(layouts),
        protocols,
        tags,
        periods_ns,
        tuple(problems),
        warnings=tuple(map(str, [*database.problems, *warnings])),
        database=database,
        sendable=sendable,
        unsupervised=_unsupervised(devices, plans),
        outputs=written_bits(plans),
        write_only=frozenset(
            (plan.device, tag) for plan in plans if plan.is_only_sent for tag in plan.writable
        ),
    )


def _ignored_device(link: LinkSpec, device: DeviceSpec, database: Database) -> ProtocolDevice:
    """Return a disabled device without its unlimited bit fields, which would need start values."""
    columns = [
        column
        for column, tag in enumerate(device.tags.values())
        if protocol_of(link, device, tag, database) == SIGNALS
        if isinstance(tag_model(tag).at.place, NamedSignal) or tag_limits(tag) is not None
    ]
    layout = Layout(device=device.name, scan="", points=[tag.point for tag in device.tags.values()])
    return ProtocolDevice(device, layout, tuple(columns), is_ignored=True)


def _unsupervised(devices: Sequence[DeviceSpec], plans: Sequence[MessagePlan]) -> tuple[str, ...]:
    """Return the received messages for which only the traffic can show whether they are periodic."""
    tags = {device.name: device.tags for device in devices}
    names = [
        str(plan.message)
        for plan in plans
        if not (plan.timing.cycle_ns or plan.timing.assumed_ns or plan.timing.is_on_change)
        if not (plan.is_sent or plan.message.event_type)
        if all(tag_model(tags[plan.device][name]).request_ns is None for name in plan.signals)
    ]
    return tuple(dict.fromkeys(names))


def _check_messages(
    link: LinkSpec, devices: Sequence[DeviceSpec], plans: Sequence[MessagePlan]
) -> tuple[list[Problem], tuple[str, ...]]:
    """Return the warnings about the messages, and the names of those that are ready to be sent."""
    assert isinstance(link.model, CanLink)
    specs = {device.name: device for device in devices}
    warnings: list[Problem] = []
    sendable = dict.fromkeys(str(plan.message) for plan in plans if plan.is_sent)
    for plan in plans:
        warnings += tag_warnings(plan, specs[plan.device], is_fd=link.model.fd)
        if (problem := first_command_problem(plan, specs[plan.device])) is not None:
            warnings.append(problem)
            sendable.pop(str(plan.message), None)
    return warnings, tuple(sendable)


def _send_problems(
    link: LinkSpec, devices: Sequence[DeviceSpec], plans: Sequence[MessagePlan]
) -> list[Problem]:
    assert isinstance(link.model, CanLink)
    repeated = {
        (plan.device, tag) for plan in plans for tag, signal in plan.writable.items() if signal.repetition
    }
    problems = [problem for device in devices for problem in _write_problems(link, device, repeated)]
    return [*problems, *declaration_problems(link.model, devices, plans)]


def protocol_of(link: LinkSpec, device: DeviceSpec, tag: TagSpec, database: Database) -> str:
    """Return a tag's protocol from its address.

    A database signal is J1939 if its link, device or database says so.
    """
    assert isinstance(link.model, CanLink)
    assert isinstance(device.model, CanDevice)
    address = tag_model(tag).at
    if isinstance(address.place, BitField):
        return J1939 if address.place.is_pgn else SIGNALS
    if isinstance(address.place, NamedSignal):
        message = message_named(database, address.place.message)
        says_j1939 = link.model.protocol == J1939 or (message is not None and message.is_j1939)
        return J1939 if device.model.is_j1939 or says_j1939 else SIGNALS
    return address.protocol


def _build_point(tag: TagSpec, database: Database, protocol: str) -> Point:
    """Return a tag's point with the unit and state names from the database, unless overridden
    or calculated.
    """
    point, model = tag.point, tag_model(tag)
    signal = None if model.is_calculated else _find_signal(model.at.place, database, protocol)
    if signal is None:
        return point
    states: tuple[tuple[int, str], ...] = ()
    if point.type in {ValueType.INT, ValueType.BOOL}:
        states = tuple((int(raw * signal.scale + signal.offset), text) for raw, text in signal.labels)
    labels = point.labels or (() if point.flags else states)
    return msgspec.structs.replace(point, unit=point.unit or signal.unit, states=states, labels=labels)


def _find_signal(address: object, database: Database, protocol: str) -> Signal | None:
    """Return the database signal that an address refers to, if any.

    On J1939, the common parameters are searched too.
    """
    databases = [database]
    if protocol == J1939:
        from drivers.can.j1939.parameters import common_parameters
        from drivers.can.j1939.spn_lookup import live_signals

        if isinstance(address, ParameterAddress):
            return next((signal for _message, signal in live_signals(address.spn, database)), None)
        databases.append(common_parameters())
    for candidate in databases:
        if isinstance(address, NamedSignal) and message_named(candidate, address.message):
            return named_signal(candidate, address)
    return None


def _load_database(link: LinkSpec) -> tuple[Database, list[Problem]]:
    assert isinstance(link.model, CanLink)
    if not link.model.database:
        return Database(), []
    from drivers.can.database.load import load_databases

    try:
        return load_databases(map(Path, link.model.database), link.model.database_encoding), []
    except ConfigError as error:
        return Database(), [Problem((*link.path, "database"), str(error), "a readable file")]


def _write_problems(
    link: LinkSpec, device: DeviceSpec, repeated: Collection[tuple[str, str]]
) -> list[Problem]:
    assert isinstance(link.model, CanLink)
    problems = []
    for tag in device.tags.values():
        write = tag_model(tag).write
        if write is None:
            continue
        if write.has_for and write.every_ns is None and (device.name, tag.name) not in repeated:
            problems.append(Problem((*tag.path, "write", "for"), "for without every", "every as well"))
        if link.model.listen_only:
            actual, expected = "a writable tag on a bus with listen_only", "no write, or no listen_only"
            problems.append(Problem((*tag.path, "write"), actual, expected))
        if write.answer is not None and write.answer not in device.tags:
            actual, expected = f"the tag '{write.answer}'", choice(write.answer, device.tags)
            problems.append(Problem((*tag.path, "write", "answer"), actual, expected))
    return problems
