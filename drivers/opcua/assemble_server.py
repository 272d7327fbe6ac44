"""From the configuration of one server link and what is exposed on it to a server that runs."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Final

import msgspec

from drivers.opcua.endpoints import EndpointSettings
from drivers.opcua.methods.declared import DeclaredMethod, compile_method
from drivers.opcua.nodes.point_nodes import PointNodes
from drivers.opcua.nodes.served_points import HIDDEN, ServedPoints, ShownColumns
from drivers.opcua.nodes.server_object import PRODUCT_NAME, PRODUCT_URI
from drivers.opcua.own_names import own_names
from drivers.opcua.point_services import PointServices
from drivers.opcua.quality import built_in_type
from drivers.opcua.security_policies import POLICIES
from drivers.opcua.server import OpcUaServer
from drivers.opcua.server_link import OpcUaExposed, OpcUaExposure, OpcUaServerLink, SecurityName
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.values import BuiltInType
from gateway.aio.listener import EvictionPolicy, Limits, Listener
from gateway.config.calculated import CalculatedTag
from gateway.config.notes import event_point
from gateway.config.site import ExposedPoint, ExposeRule, LinkSpec, Site
from gateway.core.alarms import link_source
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.figures import counted
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import INNER, Layout, ValueType
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.core.tasks import Launch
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
    """Everything of a server that needs no I/O."""

    link: LinkSpec
    made_from: tuple[object, ...]  # points are not in it: a reload changes them while clients stay
    nodes: PointNodes
    application_uri: str
    certificates: Path | None  # None: in the state directory
    problems: tuple[Problem, ...]

    def shows(self) -> str:
        """What is exposed, in a line for people."""
        points, count = self.nodes.points.count, len(self.nodes.points.devices)
        devices = counted(count, "device")
        return f"{points} points of {devices}, as nsu={self.application_uri};s=device/tag"

    @property
    def fault_devices(self) -> tuple[str, ...]:
        """As `FaultReportingLink.fault_devices`: its certificate may end."""
        return (link_source(self.link.name),)

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> OpcUaServer:
        """As `CompiledServer.make_server`."""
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
            offer=_offer(model, self.application_uri),
            certificates=self.certificates,
            hosts=own_names(model.listen.host),
            point_services=point_services,
            launch=launch,
            clock=clock,
            listener=lambda accept: Listener(
                name, model.listen.host, model.listen.port, accept=accept, clock=clock, limits=limits
            ),
        )


def _offer(model: OpcUaServerLink, application_uri: str) -> EndpointSettings:
    return EndpointSettings(
        application_uri=application_uri,
        product_uri=PRODUCT_URI,
        name=PRODUCT_NAME,
        modes=[_MODES[one] for one in model.security],
        policies=[
            policy.uri for policy in POLICIES.values() if policy.name.replace("_", "-") in model.policies
        ],
        anonymous=_ROLES[model.anonymous],
        allows_user_names=True,
        allows_certificates=True,
    )


def _type_problems(one: ExposedPoint) -> Iterable[Problem]:
    """A number with fractions as a whole one, or what is no number."""
    kind, wanted = one.point.type, getattr(one.model, "type", "")
    found = f"{one.point.name}, a {kind.value}, as {wanted}"
    if kind not in {ValueType.INT, ValueType.FLOAT}:
        yield Problem((*one.path, "type"), found, "no type: only numbers have a choice")
    elif kind is ValueType.FLOAT and not wanted.startswith("float"):
        yield Problem((*one.path, "type"), found, "float32 or float64 for a number with fractions")


def compile_server(site: Site, link: LinkSpec, layouts: Iterable[Layout]) -> ServerParts:
    """Find every point that clients see. What only shows here is in `problems`."""
    model = link.model
    assert isinstance(model, OpcUaServerLink)
    rules = site.exposed_on(link.name)
    index = LayoutIndex(layouts)
    shown = _Shown(site, index)
    problems = [problem for rule in rules for problem in shown.add(rule)]
    points = shown.points()
    methods, wrong = _methods(rules, index, points.devices)
    uri = model.application_uri(site.name)
    return ServerParts(
        link=link,
        made_from=(link, uri),
        nodes=PointNodes(
            points,
            site=site.site or site.name,
            maps={name: device.template for name, device in site.devices.items() if device.template},
            methods=methods,
            recorded=_recorded(site),
            event_log=_event_log(index, link),
        ),
        application_uri=uri,
        certificates=None if model.certificates is None else site.directory / model.certificates,
        problems=(*problems, *wrong),
    )


def _event_log(index: LayoutIndex, link: LinkSpec) -> Layout | None:
    """What its events are values of in the journal; None where no history is kept."""
    point = event_point(link.name)
    place = index.find(point.device, point.tag)
    return None if place is None else place[0]


def _recorded(site: Site) -> Callable[[str, str], bool]:
    """Whether a tag has a history."""
    history = site.journal.history
    return (lambda _device, _tag: False) if history is None else Match(tuple(history.match)).covers


def _methods(
    rules: Iterable[ExposeRule], index: LayoutIndex, devices: AbstractSet[str]
) -> tuple[dict[str, list[DeclaredMethod]], list[Problem]]:
    """What users declare, by device, and what is wrong with it."""
    found: dict[str, list[DeclaredMethod]] = {}
    problems = []
    for rule in rules:
        assert isinstance(rule.model, OpcUaExposure)
        for name, model in rule.model.methods.items():
            one = compile_method(name, model, index, devices)
            if isinstance(one, Problem):
                path = (*rule.path, "methods", name, *one.path)
                problems.append(Problem(path, one.found, one.expected))
            else:
                found.setdefault(name.partition("/")[0], []).append(one)
    return found, problems


class _Shown:
    """Collects the points of several rules. Where one of them allows writing a point, it may be written."""

    def __init__(self, site: Site, index: LayoutIndex) -> None:
        self._site: Final = site
        self._index: Final = index
        self._shown: Final[dict[Layout, tuple[bytearray, bytearray]]] = {}
        self._calculated: Final[dict[str, tuple[Layout, int]]] = {}

    def add(self, rule: ExposeRule) -> Iterable[Problem]:
        """The points of one rule."""
        for one in rule.points:
            place = self._index.find(one.device, one.declared.tag)
            if place is None:
                continue  # its device has a fault of its own
            layout, column = place
            if one.device.startswith(INNER):
                name = self._source(one)
                if self._calculated.setdefault(name, place) != place:
                    found = f"{name} with two results of `expr`"
                    yield Problem((*one.path, "expr"), found, "one: a node has one value")
                    continue
            if one.declared.type is ValueType.STRUCTURE:
                continue  # that it cannot be exposed is a fault of its own
            if layout not in self._shown:
                self._shown[layout] = bytearray(len(layout)), bytearray(len(layout))
            kinds, writable = self._shown[layout]
            if isinstance(one.model, OpcUaExposed) and one.model.type is not None:
                kinds[column] = _NUMBERS[one.model.type]
                yield from _type_problems(one)
            elif not kinds[column]:
                kinds[column] = built_in_type(one.declared.type)
            writable[column] |= one.model.write

    def _source(self, one: ExposedPoint) -> str:
        """The tag whose place the result of an `expr` takes."""
        tag = self._site.devices[one.device].tags[one.declared.tag].model
        assert isinstance(tag, CalculatedTag)  # no other inner points are exposed
        return tag.source

    def points(self) -> ServedPoints:
        """All that were added; of a tag with a result of `expr` only the result."""
        for name in self._calculated:
            place = self._index.named(name)
            if place is not None and place[0] in self._shown:
                self._shown[place[0]][0][place[1]] = HIDDEN
        scans = self._site.scans
        return ServedPoints(
            {
                layout: ShownColumns(bytes(kinds), bytes(writable))
                for layout, (kinds, writable) in self._shown.items()
            },
            calculated=self._calculated,
            periods_ns={
                layout: scans[layout.scan].every_ns for layout in self._shown if layout.scan in scans
            },
        )
