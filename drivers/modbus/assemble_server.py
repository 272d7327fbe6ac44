"""Build a server from the configuration of one server link and its exposed points."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec

from drivers.modbus.decode import Decoder, compile_block
from drivers.modbus.field import DataType, Family
from drivers.modbus.link import SERIAL_FRAMING
from drivers.modbus.server_link import ModbusExposed, ModbusExposure, ModbusServerLink
from drivers.modbus.serving.register_map import RegisterMap, Served, overlap
from drivers.modbus.serving.server import Client, ModbusServer, Permission, ServedUnit
from drivers.modbus.transport import line_timing
from drivers.modbus.wire.line import ADDRESS_MAX, BROADCAST, Mode
from drivers.modbus.wire.line_server import LineServer
from drivers.modbus.wire.line_server_session import LineServerSession
from drivers.modbus.wire.pdu_identity import OBJECT_SIZE_MAX, Identity
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import UnknownUnit
from gateway.aio.endpoint import Endpoint
from gateway.aio.host.software_version import software_version
from gateway.aio.server.listener import Connection, EvictionPolicy, Listener, Medium
from gateway.aio.server.listener import Limits as ListenerLimits
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.serial import SerialOpener
from gateway.config.resolve.calculated import CalculatedTag
from gateway.config.section_models.servers import SCALE_EXPECTED
from gateway.config.site import ExposedPoint, ExposeRule, LinkSpec, Site
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.point import Layout, Point, ValueType
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.core.values.point_kind import PointKind
from gateway.kit.link_keys import open_tls, tls_files
from gateway.kit.served_columns import columns_by_name, stale_after

_OPEN_TIMEOUT_S: Final = 5.0
_PRODUCT: Final = "Edge Gateway"
_PACKAGE: Final = "edge-gateway"


class ServerParts(msgspec.Struct, frozen=True, kw_only=True):
    """A compiled server, built without network or serial I/O."""

    link: LinkSpec
    made_from: tuple[object, ...]  # compared to detect whether a new configuration changes this server
    units: dict[int, ServedUnit]
    tls: ssl.SSLContext | None
    problems: tuple[Problem, ...]
    ambiguous_writes: tuple[Problem, ...] = ()  # warnings of `gateway check`

    def shows(self) -> str:
        """Return a one-line, human-readable summary of the exposed points."""
        return ", ".join(
            f"unit {unit} with {sum(map(len, served.maps.values()))} tags"
            for unit, served in sorted(self.units.items())
        )

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> ModbusServer:
        """Create the server; see `CompiledServer.make_server`."""
        return make_server(self, command_service=command_service, launch=launch, clock=clock)


def compile_server(site: Site, link: LinkSpec, layouts: Iterable[Layout]) -> ServerParts:
    """Compute the register maps of a server. Errors found at this stage are returned in `problems`."""
    rules = site.exposed_on(link.name)
    columns = columns_by_name(layouts)
    problems: list[Problem] = []
    served: dict[int, list[Served]] = {}
    fills: dict[int, bool] = {}
    paths: dict[Served, ExposedPoint] = {}
    for rule in rules:
        exposure = _exposure(rule)
        problems += _unit_problems(_link(link), exposure, rule)
        fills[exposure.unit] = fills.get(exposure.unit, False) or exposure.gaps == "zero"
        for exposed in rule.points:
            if exposed.point.name not in columns:
                continue  # its device has a configuration error that is reported separately
            problems += _type_problems(exposed)
            layout, column = columns[exposed.point.name]
            served_point = _build_served_point(site, exposed, layout, column)
            served.setdefault(exposure.unit, []).append(served_point)
            paths[served_point] = exposed
    units: dict[int, ServedUnit] = {}
    for unit, of_unit in served.items():
        clash = overlap(of_unit)
        if clash is not None:
            first, second = clash
            found_text = f"{second.point.name}, which overlaps {first.point.name}"
            path, expected = paths[second].path, "unused addresses, or another unit"
            if path == paths[first].path:  # one pattern matches both
                expected = "an address step (`stride`) of at least one value's size, such as 2 for float32"
            problems.append(Problem(path, found_text, expected))
        units[unit] = _unit(site, of_unit, fills_gaps=fills[unit])
    tls, tls_problems = open_tls(link, _link(link), is_server=True)
    used = {layout for of_unit in served.values() for layout in (entry.layout for entry in of_unit)}
    return ServerParts(
        link=link,
        made_from=(
            link,
            tuple(rule.content() for rule in rules),
            frozenset(used),
            tls_files(_link(link)).digest(),
        ),
        units=units,
        tls=tls,
        problems=(*problems, *tls_problems),
        ambiguous_writes=tuple(
            problem for of_unit in served.values() for problem in _shared_steps(of_unit, paths)
        ),
    )


def _shared_steps(of_unit: Sequence[Served], paths: dict[Served, ExposedPoint]) -> Iterable[Problem]:
    """Yield a warning for each writable step position that shares its register."""
    for step in (entry for entry in of_unit if entry.is_writable and entry.takes_steps):
        if sum((entry.table, entry.start) == (step.table, step.start) for entry in of_unit) > 1:
            found = (
                f"the step position {step.point.name} in a shared register: at positions 1 and 2, writing "
                "the position back cannot be told from a step, and is rejected"
            )
            yield Problem(paths[step].path, found, "a separate register for it")


def make_server(
    parts: ServerParts, *, command_service: CommandService, launch: Launch, clock: Clock
) -> ModbusServer:
    """Create the server of a link. Nothing is opened before `run`."""
    model, name = _link(parts.link), parts.link.name
    roles = {role: Permission(writes=access == "write") for role, access in model.roles.items()}
    line: Callable[[Responder], LineServerSession] | None = None
    if model.transport in SERIAL_FRAMING:
        line = _line(model, [unit for unit in parts.units if unit != BROADCAST])
    listener: Callable[[Callable[[Connection], Client | str]], Listener] | None = None
    endpoint: Endpoint | None = None
    if model.listen is not None:
        listener = _listener(name, model, parts.tls, clock)
    elif model.port is not None and model.serial is not None:
        endpoint = Endpoint(
            name,
            SerialOpener(model.port, model.serial, clock=clock, rs485=model.rs485),
            clock=clock,
            open_timeout_s=_OPEN_TIMEOUT_S,
            backoff=Backoff(first_s=1.0, limit_s=60.0),
        )
    return ModbusServer(
        name=name,
        units=parts.units,
        command_service=command_service,
        launch=launch,
        now_ns=clock.monotonic_ns,
        roles=roles,
        unknown_unit=UnknownUnit(model.unknown_unit),
        identity=_identity(name),
        listener=listener,
        line=line,
        endpoint=endpoint,
    )


def _listener(
    name: str, model: ModbusServerLink, tls: ssl.SSLContext | None, clock: Clock
) -> Callable[[Callable[[Connection], Client | str]], Listener]:
    assert model.listen is not None
    listen = model.listen
    over = {"tls": Medium.TLS, "udp": Medium.UDP}.get(model.transport, Medium.TCP)
    limits = ListenerLimits(
        connections_max=model.connections,
        peer_connections_max=model.connections_per_peer or 0,
        full=EvictionPolicy.DROP_IDLE if over is Medium.UDP else EvictionPolicy(model.full),
        idle_ns=model.idle_ns,
        probes_idle=not model.idle_ns,
        allow=tuple(model.allow),
    )
    return lambda accept: Listener(
        name,
        listen.host,
        listen.port,
        accept=accept,
        clock=clock,
        over=over,
        tls=tls,
        limits=limits,
        follows_role=True,
    )


def _line(model: ModbusServerLink, units: Sequence[int]) -> Callable[[Responder], LineServerSession]:
    mode = Mode.ASCII if model.transport.startswith("ascii") else Mode.RTU
    timing = line_timing(mode, model.serial)

    def session(responder: Responder) -> LineServerSession:
        station = LineServer(responder)
        line_session = LineServerSession(station, units=units, mode=mode, timing=timing, has_echo=model.echo)
        if mode is Mode.ASCII:
            station.set_delimiter = line_session.set_delimiter
        return line_session

    return session


def _identity(link: str) -> Identity:
    """Return the device identification for function 43/14: the product, its version and the link name."""
    objects = {0: _PRODUCT, 1: _PACKAGE, 2: software_version(), 4: _PRODUCT, 6: link}
    return Identity({key: text.encode()[:OBJECT_SIZE_MAX] for key, text in objects.items()})


def _link(spec: LinkSpec) -> ModbusServerLink:
    assert isinstance(spec.model, ModbusServerLink)
    return spec.model


def _exposure(rule: ExposeRule) -> ModbusExposure:
    assert isinstance(rule.model, ModbusExposure)
    return rule.model


def _exposed_model(exposed: ExposedPoint) -> ModbusExposed:
    assert isinstance(exposed.model, ModbusExposed)
    return exposed.model


def _unit_problems(link: ModbusServerLink, exposure: ModbusExposure, rule: ExposeRule) -> Iterable[Problem]:
    if link.transport in SERIAL_FRAMING and not BROADCAST < exposure.unit <= ADDRESS_MAX:
        description = f"unit {exposure.unit} on a serial line"
        yield Problem((*rule.path, "unit"), description, f"1 to {ADDRESS_MAX}")


def _type_problems(exposed: ExposedPoint) -> Iterable[Problem]:
    model = _exposed_model(exposed)
    kind, family = exposed.point.type, model.data_type.family
    path, description = (
        (*exposed.path, "type"),
        f"{exposed.point.name}, a {exposed.point.type.value}, as {model.type_name}",
    )
    if family is Family.BOOL and exposed.traits.kind is PointKind.DOUBLE:
        return
    if (kind is ValueType.BOOL) is not (family is Family.BOOL):
        expected = "a coil, or a bit of a register" if kind is ValueType.BOOL else "a numeric or string type"
        yield Problem(path, description, expected)
    elif (kind is ValueType.STRING) is not (family in {Family.STRING, Family.TIME}):
        yield Problem(path, description, "string" if kind is ValueType.STRING else "a numeric type")
    elif kind is ValueType.FLOAT and model.value_type() is ValueType.INT and model.scale is None:
        yield Problem(path, description, f"float32 or float64, or {SCALE_EXPECTED}")


def _source_of(site: Site, point: Point) -> Point | None:
    """Return the tag from which an entry's `expr` calculates `point`, or None if it has no `expr`."""
    model = site.devices[point.device].tags[point.tag].model
    if not isinstance(model, CalculatedTag):
        return None
    device, _, tag = model.source.partition("/")
    return site.devices[device].tags[tag].point


def _build_served_point(site: Site, exposed: ExposedPoint, layout: Layout, column: int) -> Served:
    model = _exposed_model(exposed)
    wire = model.wire_form(exposed.declared.type)
    is_counter = exposed.traits.kind is PointKind.COUNTER
    if wire is not None and is_counter and model.data_type in {DataType.UINT32, DataType.UINT64}:
        wire = msgspec.structs.replace(wire, is_unsigned=True)
    return Served(
        point=exposed.point,
        layout=layout,
        column=column,
        table=model.at.table,
        field=msgspec.structs.replace(model.field(), scale=None),
        conversion=None if wire is None else exposed.conversion(wire),
        source=_source_of(site, exposed.point) if model.write and model.expr else None,
        is_command_only=model.command_only,
        sentinel=model.sentinel(),
        holds=model.bad == "hold",
        quality_at=None if model.quality is None else model.quality.offset,
        is_writable=model.write,
    )


def _unit(site: Site, served: Sequence[Served], *, fills_gaps: bool) -> ServedUnit:
    tables = {entry.table for entry in served}
    stale_ns = stale_after(site, {entry.layout for entry in served})
    decoders: dict[Served, Decoder] = {
        entry: compile_block([entry.field], table=entry.table, start=entry.start, count=entry.field.count)
        for entry in served
        if entry.is_writable
    }
    return ServedUnit(
        {
            table: RegisterMap(
                table,
                [entry for entry in served if entry.table is table],
                fills_gaps=fills_gaps,
                stale_ns=stale_ns,
            )
            for table in tables
        },
        decoders,
    )
