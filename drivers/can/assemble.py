"""From the configuration of one bus and its devices to the driver that reads them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from drivers.can.database.model import Database, Signal
from drivers.can.j1939.address import ParameterAddress
from drivers.can.link_plan import J1939, SIGNALS, LinkPlan
from drivers.can.models import CanDevice, CanLink, CanTag
from drivers.can.protocol import CompiledProtocol, CompileProtocol, ProtocolDevice
from drivers.can.signals.address import BitField, NamedSignal
from drivers.can.signals.doubts import HasMessages, doubts_of
from drivers.can.signals.lookup import message_named, named_signal
from gateway.config.scalars import choice
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Layout, Point, ValueType
from gateway.core.ports import Sink

if TYPE_CHECKING:
    from drivers.can.driver import CanDriver


class LinkParts(LinkPlan, frozen=True):
    """Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> CanDriver:
        """As `CompiledLink.make_driver`."""
        from drivers.can.driver import CanDriver

        return CanDriver(self, sink=sink, clock=clock)


def _compile_protocol_of(name: str) -> CompileProtocol | None:
    """Imported only for those who use it. None if it is not there yet."""
    module = f"drivers.can.{name}.protocol"
    found: CompileProtocol | None = (
        None if find_spec(module) is None else import_module(module).compile_protocol
    )
    return found


def compile_link(
    link: LinkSpec,
    devices: Sequence[DeviceSpec],
    scans: Mapping[str, ScanClass],
    *,
    find: Callable[[str], CompileProtocol | None] = _compile_protocol_of,
) -> LinkParts:
    """Each tag goes to the protocol that its device speaks. `find` says how that is compiled."""
    layouts: list[Layout] = []
    parts: dict[str, list[ProtocolDevice]] = {}
    tags: dict[tuple[str, str], str] = {}
    database, problems = _database_of(link)
    periods_ns = {name: one.every_ns for name, one in scans.items()}
    for device in devices:
        classes: dict[str, list[Point]] = {}
        columns: dict[str, list[int]] = {}
        for column, tag in enumerate(device.tags.values()):
            protocol = tags[device.name, tag.name] = protocol_of(link, device, tag, database)
            classes.setdefault(_model_of(tag).scan, []).append(_point_of(tag, database, protocol))
            columns.setdefault(protocol, []).append(column)
        layouts += [
            Layout(device=device.name, scan=name, points=points, attributes=device.attributes)
            for name, points in classes.items()
        ]
        whole = Layout(device=device.name, scan="", points=[tag.point for tag in device.tags.values()])
        for protocol, found in columns.items():
            parts.setdefault(protocol, []).append(ProtocolDevice(device, whole, tuple(found), periods_ns))
        problems += _write_problems(link, device)
    protocols: dict[str, CompiledProtocol] = {}
    for name, found_devices in parts.items():
        compile_protocol = find(name)
        if compile_protocol is None:
            problems.append(
                Problem(link.path, f"tags of {name}", "none, as this version does not know it yet")
            )
            continue
        protocols[name] = compile_protocol(link, found_devices, database)
        problems += protocols[name].problems
    return LinkParts(
        link,
        tuple(devices),
        tuple(layouts),
        protocols,
        tags,
        periods_ns,
        tuple(problems),
        warnings=tuple(map(str, [*database.problems, *_doubts(link, devices, protocols)])),
        database=database,
    )


def _doubts(
    link: LinkSpec, devices: Sequence[DeviceSpec], protocols: Mapping[str, CompiledProtocol]
) -> list[Problem]:
    assert isinstance(link.model, CanLink)
    specs = {device.name: device for device in devices}
    plans = [plan for one in protocols.values() if isinstance(one, HasMessages) for plan in one.messages]
    return [doubt for plan in plans for doubt in doubts_of(plan, specs[plan.device], is_fd=link.model.fd)]


def protocol_of(link: LinkSpec, device: DeviceSpec, tag: TagSpec, database: Database) -> str:
    """By the address; a signal of a database is one of J1939 where its device, or the database, says so."""
    assert isinstance(link.model, CanLink)
    assert isinstance(device.model, CanDevice)
    address = _model_of(tag).at
    if isinstance(address.place, BitField):
        return J1939 if address.place.is_pgn else SIGNALS
    if isinstance(address.place, NamedSignal):
        message = message_named(database, address.place.message)
        says_j1939 = link.model.protocol == J1939 or (message is not None and message.is_j1939)
        return J1939 if device.model.is_j1939 or says_j1939 else SIGNALS
    return address.protocol


def _point_of(tag: TagSpec, database: Database, protocol: str) -> Point:
    """With unit and names of states as the database has them, unless the user says others or calculates."""
    point, model = tag.point, _model_of(tag)
    signal = None if model.is_calculated else _signal_of(model.at.place, database, protocol)
    if signal is None:
        return point
    states: tuple[tuple[int, str], ...] = ()
    if point.type in {ValueType.INT, ValueType.BOOL}:
        states = tuple((int(raw * signal.scale + signal.offset), text) for raw, text in signal.labels)
    labels = point.labels or (() if point.flags else states)
    return msgspec.structs.replace(point, unit=point.unit or signal.unit, states=states, labels=labels)


def _signal_of(place: object, database: Database, protocol: str) -> Signal | None:
    """Where a tag names one; on J1939 also one of the common parameters."""
    known = [database]
    if protocol == J1939:
        from drivers.can.j1939.parameters import common_parameters

        known.append(common_parameters())
    for one in known:
        if isinstance(place, NamedSignal) and message_named(one, place.message):
            return named_signal(one, place)
        if isinstance(place, ParameterAddress) and place.spn in one.by_spn:
            return one.by_spn[place.spn][1]
    return None


def _database_of(link: LinkSpec) -> tuple[Database, list[Problem]]:
    assert isinstance(link.model, CanLink)
    if not link.model.database:
        return Database(), []
    from drivers.can.database.load import load_databases

    try:
        return load_databases(map(Path, link.model.database)), []
    except ConfigError as error:
        return Database(), [Problem((*link.path, "database"), str(error), "a file that can be read")]


def _model_of(tag: TagSpec) -> CanTag:
    assert isinstance(tag.model, CanTag)
    return tag.model


def _write_problems(link: LinkSpec, device: DeviceSpec) -> list[Problem]:
    assert isinstance(link.model, CanLink)
    problems = []
    for tag in device.tags.values():
        write = _model_of(tag).write
        if write is None:
            continue
        if link.model.listen_only:
            found, expected = "a writable tag on a bus with listen_only", "no write, or no listen_only"
            problems.append(Problem((*tag.path, "write"), found, expected))
        if write.answer is not None and write.answer not in device.tags:
            found, expected = f"the tag '{write.answer}'", choice(write.answer, device.tags)
            problems.append(Problem((*tag.path, "write", "answer"), found, expected))
    return problems
