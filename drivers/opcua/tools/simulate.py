"""Simulated machines with an OPC UA server: those of a site's links, each link with a server of its own."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from drivers.opcua.certificates import CertificateFolder
from drivers.opcua.client.link import OpcUaDevice, OpcUaTag
from drivers.opcua.endpoints import EndpointSettings
from drivers.opcua.nodes.point_nodes import PointNodes
from drivers.opcua.nodes.served_points import ServedPoints, ShownColumns
from drivers.opcua.nodes.server_object import PRODUCT_URI
from drivers.opcua.own_names import own_names
from drivers.opcua.point_services import PointServices
from drivers.opcua.quality import built_in_type
from drivers.opcua.security_policies import POLICIES
from drivers.opcua.server import OpcUaServer
from drivers.opcua.tools.simulated_nodes import SimulatedNodes
from drivers.opcua.wire.security import SecurityMode
from gateway.aio.listener import Limits, Listener
from gateway.api.users.store import Role, plain_name
from gateway.client.simulate.moving import MovingValues
from gateway.client.simulate.site import SimulatedSite
from gateway.client.simulate.stations import serve_stations
from gateway.client.simulated_values import Motion, ValueLimits, ValueShape, motion_of, whole
from gateway.config.site import DeviceSpec, LinkSpec, Site
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.core.point import Layout, Point, ValueType

FOLDER: Final = Path("opcua-simulator")
"""Of the servers' certificates. They stay, so that a gateway goes on trusting them."""

_TEXT_MAX: Final = 100
_ROOMS: Final = {
    ValueType.BOOL: ValueLimits(shape=ValueShape.SWITCH),
    ValueType.INT: whole(32),
    ValueType.FLOAT: ValueLimits(),
    ValueType.STRING: ValueLimits(shape=ValueShape.TEXT, characters=_TEXT_MAX),
}


class Anybody:
    """As `Users`: every user may log in, with any password, and write."""

    def __init__(self) -> None:
        self._seen: Final[dict[str, Role]] = {}

    def roles(self) -> Mapping[str, Role]:
        """Of those who were here."""
        return self._seen

    def role_by_password(self, name: str, password: str) -> Role:  # noqa: ARG002 - any
        """A simulated machine has nothing to protect."""
        return self._seen.setdefault(plain_name(name), Role.OPERATOR)

    def user_by_certificate(self, der: bytes) -> tuple[str, Role]:  # noqa: ARG002 - any
        """As with passwords."""
        return "certificate", self._seen.setdefault("certificate", Role.OPERATOR)


def make(
    site: Site,
    spec: LinkSpec,
    *,
    listen: HostPort,
    seed: int,
    every_ns: int,
    clock: Clock,
    folder: Path = FOLDER,
) -> tuple[OpcUaServer, MovingValues, str]:
    """The server of one link, what is behind it, and which devices it has."""
    devices = site.devices_of(spec.name)
    nodes, layouts = _place(devices)
    motions = {
        layout: [_motion(point, seed=seed, start_ns=clock.wall_ns()) for point in layout.points]
        for layout in layouts
    }
    values = MovingValues(motions, clock=clock, every_ns=every_ns)
    points = ServedPoints({layout: _shown(layout) for layout in layouts}, calculated={}, periods_ns={})
    nodes.show(points)
    uri = f"urn:edge-gateway:simulated:{spec.name}"
    server = OpcUaServer(
        name=spec.name,
        offer=EndpointSettings(
            application_uri=uri,
            product_uri=PRODUCT_URI,
            name="Simulated machine",
            modes=list(SecurityMode),
            policies=list(POLICIES),
            anonymous=Role.OPERATOR,
            allows_user_names=True,
            allows_certificates=True,
        ),
        certificates=None,
        hosts=own_names(listen.host),
        point_services=PointServices(
            name=spec.name,
            nodes=PointNodes(points, site=site.name, maps={}),
            application_uri=uri,
            command_service=values,
            launch=values.launch,
            clock=clock,
            machine=nodes,
            more_namespaces=nodes.more_namespaces,
        ),
        launch=values.launch,
        clock=clock,
        listener=lambda accept: Listener(
            spec.name,
            listen.host,
            listen.port,
            accept=accept,
            clock=clock,
            limits=Limits(connections_max=64),
        ),
    )
    server.admit(CertificateFolder(folder / spec.name, trusts_anybody=True), Anybody())
    return server, values, ", ".join(layout.device for layout in layouts)


async def simulate_site(plant: SimulatedSite) -> None:
    """A `SiteSimulator`."""
    make_here = partial(make, folder=plant.directory / FOLDER)
    await serve_stations(plant, "opcua", make_here, has_events=False)


def _place(devices: list[DeviceSpec]) -> tuple[SimulatedNodes, list[Layout]]:
    """Every tag at its address. Structures, methods and what the standard has are left out."""
    roots = {one.name: one.model.root for one in devices if isinstance(one.model, OpcUaDevice)}
    tags = [
        (device, spec.point, spec.model)
        for device in devices
        for spec in device.tags.values()
        if isinstance(spec.model, OpcUaTag)
        and spec.model.call is None
        and spec.model.value_type() is not ValueType.STRUCTURE
    ]
    nodes = SimulatedNodes([*(root for root in roots.values() if root), *(tag.at for _, _, tag in tags)])
    starts = {name: nodes.root(root, name) for name, root in roots.items()}
    points: dict[str, list[Point]] = {name: [] for name in roots}
    # Where several tags have the same node, it is that of the one that is written.
    for device, point, tag in sorted(tags, key=lambda one: (not one[2].at.path, not one[1].writable)):
        if nodes.place(tag.at, starts[device.name], device=device.name, tag=point.tag):
            # The machine has the value from which an expression makes the tag's.
            points[device.name].append(msgspec.structs.replace(point, type=tag.value_type()))
    return nodes, [
        Layout(device=device.name, scan="", points=points[device.name], attributes=device.attributes)
        for device in devices
    ]


def _shown(layout: Layout) -> ShownColumns:
    return ShownColumns(
        bytes([built_in_type(point.type) for point in layout.points]),
        bytes([point.writable for point in layout.points]),
    )


def _motion(point: Point, *, seed: int, start_ns: int) -> Motion:
    """As a value of this type, unit and name moves; what can be written stands still until it is."""
    if point.type is ValueType.BYTES:
        return lambda _second: b"SIM"
    return motion_of(point, _ROOMS[point.type], seed=seed, start_ns=start_ns)
