"""Simulates the BACnet devices of a configuration, with the objects that their tags refer to."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final, NamedTuple, cast

from drivers.bacnet.address import PRESENT_VALUE
from drivers.bacnet.catalog import BINARY_TYPES, MULTI_STATE_TYPES
from drivers.bacnet.models import BacnetDevice, BacnetLink, BacnetTag
from drivers.bacnet.tools.simulated_device import SimulatedDevice
from drivers.bacnet.tools.simulated_network import LOOPBACK_BROADCAST, SimulatedNetwork
from drivers.bacnet.tools.simulated_object import SimulatedObject
from drivers.bacnet.units import UNIT_SYMBOLS
from drivers.bacnet.values import to_value, to_wire
from drivers.bacnet.wire import values as wire
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run
from gateway.aio.host.process import run_until_stopped
from gateway.config.load import load
from gateway.config.site import DeviceSpec, Site
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.point import Point, Value
from gateway.kit.simulate.screen import print_line
from gateway.kit.simulate.simulated_values import (
    ValueGenerator,
    ValueLimits,
    ValueShape,
    generator_for,
    integer_limits,
)
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stepping import step_devices, step_site
from gateway.pipeline.plan.kinds import kinds

TICK_S: Final = 0.5
_UNIT_CODES: Final = {symbol: code for code, symbol in reversed(UNIT_SYMBOLS.items()) if symbol}
_LIMITS: Final = {
    "binary": ValueLimits(shape=ValueShape.SWITCH),
    "boolean": ValueLimits(shape=ValueShape.SWITCH),
    "string": ValueLimits(shape=ValueShape.TEXT, characters=40),
    "bits": ValueLimits(shape=ValueShape.BITS, bits=8),
    "integer": integer_limits(32),
    "unsigned": integer_limits(32, is_signed=False),
    "enumerated": integer_limits(2, is_signed=False),
}
_STATES: Final = ValueLimits(low=1, high=4, is_whole=True, is_float=False)


class _Signal(NamedTuple):
    name: str
    target: SimulatedObject
    datatype: str
    motion: ValueGenerator | None  # None for a writable value


def _encode(datatype: str, value: Value) -> wire.Value:
    return wire.BitString(cast("int", value), 8) if datatype == "bits" else to_wire(datatype, value)


class SimulatedBuilding:
    """The BACnet devices of a site. Raises `ConfigError` if one has no address on this machine."""

    def __init__(self, site: Site, clock: Clock) -> None:
        self.ports: Final[dict[tuple[str, int], SimulatedNetwork]] = {}
        self._clock: Final = clock
        self._broadcast_ports: Final[set[tuple[str, int]]] = set()
        self._signals: Final[list[_Signal]] = []
        for name, spec in site.links.items():
            if isinstance(spec.model, BacnetLink):
                for device in site.devices_of(name):
                    self._add_objects(self._add_device(spec.model, device), device)

    @contextlib.contextmanager
    def listening(self) -> Iterator[None]:
        """Open the ports. Raises `LinkError`."""
        with contextlib.ExitStack() as stack:
            for address, network in self.ports.items():
                network.open(*address, hears_broadcasts=address in self._broadcast_ports)
                stack.callback(network.close)
            yield

    def move(self, second: float) -> dict[str, Value]:
        """Set the read-only present values for this time, and return all present values by `device/tag`."""
        for _, target, datatype, motion in self._signals:
            if motion is not None:
                target.set(_encode(datatype, motion(second)))
        return {name: to_value(datatype, target.value) for name, target, datatype, _ in self._signals}

    def _add_device(self, link: BacnetLink, spec: DeviceSpec) -> SimulatedDevice:
        model = cast("BacnetDevice", spec.model)
        peer = model.address or link.bbmd or link.broadcast
        if peer is None or not IPv4Address(peer.host).is_loopback:
            raise ConfigError(
                f"{spec.name}: found {f'the address {peer}' if peer else 'no address'}, expected one on this "
                'machine for a simulation: set `address: "127.0.0.1:47809"` for the device'
            )
        address = peer.host, peer.port
        if peer.host == LOOPBACK_BROADCAST:
            address = str(IPv4Address("127.0.1.1") + len(self.ports)), peer.port
            self._broadcast_ports.add(address)
        port = self.ports.setdefault(address, SimulatedNetwork(clock=self._clock))
        network, mac = model.network or 0, model.mac or b""
        if model.address is None and port.devices:  # Who-Is also finds it on a virtual network
            network, mac = 65000, len(port.devices).to_bytes(2)
        for other in port.devices:
            if other.instance == model.instance:
                return other
            if (other.network, other.mac) == (network, mac):
                raise ConfigError(
                    f"{spec.name}: found instances {other.instance} and {model.instance} at {peer}, expected "
                    "one: give each its own port, or `network` and `mac`"
                )
        device = SimulatedDevice(model.instance, name=spec.name, network=network, mac=mac)
        device.window = 1  # with more, some clients do not acknowledge the first segment
        port.add(device)
        return device

    def _add_objects(self, device: SimulatedDevice, spec: DeviceSpec) -> None:
        tags = [(tag.point, cast("BacnetTag", tag.model)) for tag in spec.as_read().tags.values()]
        # An object takes its name and value from its first tag for the present value, preferably writable.
        tags.sort(key=lambda tag: (tag[1].reference().property != PRESENT_VALUE, tag[1].write is None))
        overridden = {tag.at for _, tag in tags if tag.override}
        for point, tag in tags:
            identifier = wire.ObjectId(tag.at.object_type, tag.at.instance)
            datatype = tag.model_copy(update={"override": None}).datatype()
            is_state = identifier.type in MULTI_STATE_TYPES and datatype == "unsigned"
            limits = _STATES if is_state else _LIMITS.get(datatype, ValueLimits())
            motion = generator_for(point, limits, seed=0, start_ns=0)
            value = _encode(datatype, motion(0))
            if tag.at.property != PRESENT_VALUE:
                target = device.objects.get(identifier) or device.add(identifier)
                if tag.at.index is None:
                    target.properties.setdefault(tag.at.property, value)
            elif identifier not in device.objects:
                target = device.add(
                    identifier,
                    value,
                    name=point.tag,
                    description=tag.description,
                    units=_UNIT_CODES.get(point.unit),
                    states=_state_texts(identifier, point),
                    commandable=point.writable or tag.at in overridden,
                )
                if not tag.override:
                    self._signals.append(
                        _Signal(point.name, target, datatype, None if point.writable else motion)
                    )


def _state_texts(identifier: wire.ObjectId, point: Point) -> list[str]:
    labels = dict(point.labels)
    if labels and identifier.type in BINARY_TYPES:
        return [labels.get(0, "inactive"), labels.get(1, "active")]
    if labels and identifier.type in MULTI_STATE_TYPES and max(labels) <= 1000:
        return [labels.get(state, f"state {state}") for state in range(1, max(labels) + 1)]
    return []


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate a site's BACnet devices (a `SiteSimulator`), and report their values to the witness."""
    building = SimulatedBuilding(plant.site, plant.clock)
    with building.listening():
        await step_site([building], plant)


def run_simulator(directory: Path, *, for_s: float | None) -> None:
    """Simulate until Ctrl-C, or for `for_s` seconds. Raises `ConfigError` or `LinkError`."""
    building = SimulatedBuilding(load(directory, kinds()), SystemClock())
    if not building.ports:
        raise ConfigError(f"{directory}: found no device on a link with `driver: bacnet`, expected one")
    run(run_until_stopped(_run(building, for_s), for_s=None))


async def _run(building: SimulatedBuilding, for_s: float | None) -> None:
    with building.listening():
        for (host, port), network in building.ports.items():
            for device in network.devices:
                route = f", network {device.network}, MAC {device.mac.hex(':')}" if device.network else ""
                print_line(f"device {device.instance}: listening on {host}:{port}{route}")
        await step_devices([building], TICK_S, for_s)
