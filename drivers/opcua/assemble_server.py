"""Build an OPC UA server from the configuration of a server link and its expose rules."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Final

import msgspec

from drivers.opcua.methods.declared import DeclaredMethod, compile_method
from drivers.opcua.native_types import kind_of
from drivers.opcua.nodes.folders import Folders
from drivers.opcua.nodes.point_nodes import PointNodes
from drivers.opcua.nodes.served_points import HIDDEN, ExposedColumns, ServedPoints
from drivers.opcua.nodes.server_object import PRODUCT_NAME, PRODUCT_URI
from drivers.opcua.point_services import PointServices
from drivers.opcua.quality import built_in_type
from drivers.opcua.security.endpoints import EndpointSettings
from drivers.opcua.security.host_names import local_host_names
from drivers.opcua.security.security_policies import POLICIES
from drivers.opcua.server import OpcUaServer
from drivers.opcua.server_link import OpcUaExposed, OpcUaExposure, OpcUaServerLink, SecurityName
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import BuiltInType
from gateway.aio.server.listener import EvictionPolicy, Limits, Listener
from gateway.config.model import uid_of
from gateway.config.resolve.calculated import CalculatedTag
from gateway.config.section_models.servers import SCALE_EXPECTED
from gateway.config.server_events import event_point
from gateway.config.site import ExposedPoint, ExposeRule, LinkSpec, Site
from gateway.core.alarms import link_source
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import INTERNAL_PREFIX, Layout, ValueType
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.core.tasks import Launch
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.translate.match import Match

_MODES: Final[dict[SecurityName, SecurityMode]] = {
    "sign_encrypt": SecurityMode.SIGN_AND_ENCRYPT,
    "sign": SecurityMode.SIGN,
    "none": SecurityMode.NONE,
}
_NUMBERS: Final = {
    "int16": BuiltInType.INT16,
    "uint16": BuiltInType.UINT16,
    "int32": BuiltInType.INT32,
    "uint32": BuiltInType.UINT32,
    "int64": BuiltInType.INT64,
    "uint64": BuiltInType.UINT64,
    "float32": BuiltInType.FLOAT,
    "float64": BuiltInType.DOUBLE,
}
_ROLES: Final = {"refuse": None, "viewer": Role.VIEWER, "operator": Role.OPERATOR}


class ServerParts(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled configuration of an OPC UA server: all parts that can be built without I/O."""

    link: LinkSpec
    # excludes the points, so that a reload can change them without disconnecting clients
    made_from: tuple[object, ...]
    nodes: PointNodes
    application_uri: str
    certificates: Path | None  # certificate folder; None for the default in the state directory
    problems: tuple[Problem, ...]

    def shows(self) -> str:
        """Return a one-line, human-readable summary of the exposed points."""
        points, count = self.nodes.points.count, len(self.nodes.points.devices)
        devices = format_count(count, "device")
        return f"{points} tags of {devices}, as nsu={self.application_uri};s=device/tag"

    @property
    def fault_devices(self) -> tuple[str, ...]:
        """The alarm sources of this link, used to report that its certificate expires."""
        return (link_source(self.link.name),)

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> OpcUaServer:
        """Create the server. Implements `CompiledServer.make_server`."""
        model, name = self.link.model, self.link.name
        assert isinstance(model, OpcUaServerLink)
        point_services = PointServices(
            name=name,
            nodes=self.nodes,
            application_uri=self.application_uri,
            command_service=command_service,
            launch=launch,
            clock=clock,
        )
        limits = Limits(
            connections_max=model.connections,
            peer_connections_max=model.connections_per_peer or 0,
            full=EvictionPolicy.DROP_IDLE,
            allow=tuple(model.allow),
        )
        return OpcUaServer(
            name=name,
            uid=uid_of(model),
            endpoint_settings=_endpoint_settings(model, self.application_uri),
            certificate_folder=self.certificates,
            hosts=local_host_names(model.listen.host),
            point_services=point_services,
            launch=launch,
            clock=clock,
            listener=lambda accept: Listener(
                name, model.listen.host, model.listen.port, accept=accept, clock=clock, limits=limits
            ),
        )


def _endpoint_settings(model: OpcUaServerLink, application_uri: str) -> EndpointSettings:
    return EndpointSettings(
        application_uri=application_uri,
        product_uri=PRODUCT_URI,
        name=PRODUCT_NAME,
        modes=[_MODES[mode] for mode in model.security],
        policies=[
            policy.uri for policy in POLICIES.values() if policy.name.replace("_", "-") in model.policies
        ],
        anonymous=_ROLES[model.anonymous],
        allows_user_names=True,
        allows_certificates=True,
    )


def _type_problems(exposed: ExposedPoint) -> Iterable[Problem]:
    """Yield a problem if `type` is set for a non-numeric point, or rounds a float without a `scale`."""
    kind, requested_type = exposed.point.type, getattr(exposed.model, "type", "")
    actual = f"{exposed.point.name}, a {kind.value}, as {requested_type}"
    if kind not in {ValueType.INT, ValueType.FLOAT}:
        yield Problem((*exposed.path, "type"), actual, "no type: it can only be set for numeric tags")
    elif kind is ValueType.FLOAT and exposed.model.integers and "scale" not in exposed.model.model_fields_set:
        expected = f"float32 or float64 for a floating-point value, or {SCALE_EXPECTED}"
        yield Problem((*exposed.path, "type"), actual, expected)


def compile_server(site: Site, link: LinkSpec, layouts: Iterable[Layout]) -> ServerParts:
    """Resolve the points and methods that the server exposes.

    Errors found at this stage are in `problems`.
    """
    model = link.model
    assert isinstance(model, OpcUaServerLink)
    rules = site.exposed_on(link.name)
    index = LayoutIndex(layouts)
    collector = _ExposedPointCollector(site, index)
    problems = [problem for rule in rules for problem in collector.add(rule)]
    points = collector.points()
    methods, method_problems = _methods(rules, index, points.devices)
    uri = model.application_uri(site.name)
    folders = Folders(model.folders, {name: _attributes(site, name) for name in sorted(points.devices)})
    return ServerParts(
        link=link,
        made_from=(link, uri),
        nodes=PointNodes(
            points,
            site=site.site or site.public_name,
            maps={name: device.template for name, device in site.devices.items() if device.template},
            methods=methods,
            recorded=_history_predicate(site),
            event_log=_event_log(index, link),
            folders=folders,
        ),
        application_uri=uri,
        certificates=None if model.certificates is None else site.directory / model.certificates,
        problems=(*problems, *method_problems, *folders.problems((*link.path, "folders"))),
    )


def _attributes(site: Site, name: str) -> Mapping[str, str]:
    """Return the attributes of an exposed device, which has none if the gateway itself provides it."""
    device = site.devices.get(name)
    return {} if device is None else device.attributes


def _event_log(index: LayoutIndex, link: LinkSpec) -> Layout | None:
    """Return the layout under which the link's events are stored in the journal, or None if there is no
    history.
    """
    point = event_point(link.name)
    position = index.find(point.device, point.tag)
    return None if position is None else position[0]


def _history_predicate(site: Site) -> Callable[[str, str], bool]:
    """Return a function of device and tag that returns whether the tag's history is recorded."""
    history = site.journal.history
    return (lambda _device, _tag: False) if history is None else Match(tuple(history.match)).covers


def _methods(
    rules: Iterable[ExposeRule], index: LayoutIndex, devices: AbstractSet[str]
) -> tuple[dict[str, list[DeclaredMethod]], list[Problem]]:
    """Compile the methods declared in the expose rules. Return them by device, together with any problems."""
    methods: dict[str, list[DeclaredMethod]] = {}
    problems = []
    for rule in rules:
        assert isinstance(rule.model, OpcUaExposure)
        for name, model in rule.model.methods.items():
            method = compile_method(name, model, index, devices)
            if isinstance(method, Problem):
                path = (*rule.path, "methods", name, *method.path)
                problems.append(Problem(path, method.found, method.expected))
            else:
                methods.setdefault(name.partition("/")[0], []).append(method)
    return methods, problems


class _ExposedPointCollector:
    """Collects the exposed points of several rules. A point is writable if any rule allows writing it."""

    def __init__(self, site: Site, index: LayoutIndex) -> None:
        self._site: Final = site
        self._index: Final = index
        self._columns: Final[dict[Layout, tuple[bytearray, bytearray]]] = {}
        self._calculated: Final[dict[str, tuple[Layout, int]]] = {}
        self._conversions: Final[dict[tuple[Layout, int], Conversion]] = {}
        self._command_kinds: Final[dict[tuple[Layout, int], PointKind]] = {}

    def add(self, rule: ExposeRule) -> Iterable[Problem]:
        """Add the points of a rule and yield any problems."""
        for exposed in rule.points:
            position = self._index.find(exposed.device, exposed.declared.tag)
            if position is None:
                continue  # its device has a configuration error, which is reported elsewhere
            layout, column = position
            if exposed.device.startswith(INTERNAL_PREFIX):
                name = self._source(exposed)
                if self._calculated.setdefault(name, position) != position:
                    actual = f"{name} with two different `expr` results"
                    yield Problem(
                        (*exposed.path, "expr"), actual, "a single result, because a node has only one value"
                    )
                    continue
            native = exposed.declared.native_type
            if native is None and exposed.declared.type is ValueType.STRUCTURE:
                continue  # structures cannot be exposed, which is reported elsewhere
            if layout not in self._columns:
                self._columns[layout] = bytearray(len(layout)), bytearray(len(layout))
            kinds, writable = self._columns[layout]
            if isinstance(exposed.model, OpcUaExposed) and exposed.model.type is not None:
                kinds[column] = _NUMBERS[exposed.model.type]
                yield from _type_problems(exposed)
                if exposed.declared.writable and (wire := exposed.model.wire_form(exposed.declared.type)):
                    unscaled = msgspec.structs.replace(wire, scale=1.0)  # the point's formula has the scale
                    self._conversions[position] = exposed.conversion(unscaled)
            elif not kinds[column]:
                kinds[column] = built_in_type(exposed.declared.type) if native is None else kind_of(native)
            writable[column] |= exposed.model.write
            if exposed.model.write and exposed.traits.command_kind in {PointKind.DOUBLE, PointKind.STEP}:
                self._command_kinds[position] = exposed.traits.command_kind

    def _source(self, exposed: ExposedPoint) -> str:
        """Return the name of the tag that is replaced by the result of an `expr`."""
        tag = self._site.devices[exposed.device].tags[exposed.declared.tag].model
        assert isinstance(tag, CalculatedTag)  # calculated tags are the only internal points that are exposed
        return tag.source

    def points(self) -> ServedPoints:
        """Return all added points. A tag with an `expr` is hidden, and only the result is exposed."""
        for name in self._calculated:
            position = self._index.find_point(name)
            if position is not None and position[0] in self._columns:
                self._columns[position[0]][0][position[1]] = HIDDEN
        scans = self._site.scans
        return ServedPoints(
            {
                layout: ExposedColumns(bytes(kinds), bytes(writable))
                for layout, (kinds, writable) in self._columns.items()
            },
            calculated=self._calculated,
            conversions=self._conversions,
            command_kinds=self._command_kinds,
            periods_ns={
                layout: scans[layout.scan].every_ns for layout in self._columns if layout.scan in scans
            },
        )
