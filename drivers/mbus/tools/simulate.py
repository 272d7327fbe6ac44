"""Simulates the meters of a site, with one level converter for each link."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, cast

from drivers.mbus.models import MbusDevice, MbusLink, MbusTag
from drivers.mbus.readout import ERROR_FLAGS, SERIAL_NUMBER, STATUS
from drivers.mbus.tools.meters import SimulatedBus, SimulatedMeter, encode_record, resolution
from drivers.mbus.wire.codes import Kind, kind_and_unit
from gateway.kit import driver as kit
from gateway.kit.driver import ValueLimits, ValueShape

_HEAT: Final = "energy volume power volume-flow flow-temperature return-temperature energy-storage-1"
_WATER: Final = "volume volume-flow volume-storage-1"
# By a word in the device's name: the device type, and the records of a device with `match`.
_KINDS: Final = {
    "hot-water": (0x06, _WATER),
    "water": (0x07, _WATER),
    "gas": (0x03, _WATER),
    "electricity": (0x02, "energy energy-backward power voltage"),
    "cooling": (0x0A, _HEAT),
    "": (0x04, _HEAT),
}
_LIMITS: Final = {
    Kind.TEXT: ValueLimits(shape=ValueShape.TEXT, characters=32),
    Kind.DATE: ValueLimits(shape=ValueShape.TIME),
    Kind.INTEGER: ValueLimits(low=0, high=255, is_whole=True, is_float=False, bits=8),
}


class Converter:
    """Listens for a simulated bus. Raises `ConfigError` if the address is in use."""

    def __init__(self, name: str, bus: SimulatedBus, listen: kit.HostPort) -> None:
        self.name: Final = name
        self.feeds: Final[Mapping[str, kit.DeliveryQueue]] = {}
        self.is_up = False
        self._bus: Final = bus
        family = socket.AF_INET6 if ":" in listen.host else socket.AF_INET
        try:
            self._socket: Final = socket.create_server((listen.host, listen.port), family=family)
        except OSError as error:
            raise kit.ConfigError(f"{name}: cannot listen on {listen}: {error.strerror}") from None
        self.address: Final = str(kit.HostPort(listen.host, self._socket.getsockname()[1]))

    @property
    def requests(self) -> int:
        """The number of requests so far."""
        return self._bus.requests

    def bind(self, look: Any) -> None:
        """Do nothing: the meters have their own copy of the values."""

    async def run(self) -> None:
        """Serve until cancelled."""
        server = await asyncio.start_server(self._bus.serve, sock=self._socket)
        try:
            self.is_up = True
            await asyncio.Event().wait()
        finally:
            server.close()
            for writer in self._bus.writers:
                writer.close()


def _records(device: kit.DeviceSpec, usual: str) -> dict[str, str]:
    """Return the record of each tag. One tag drives a record that several read."""
    tags = {cast("MbusTag", tag.model).at: name for name, tag in device.as_read().tags.items()}
    if cast("MbusDevice", device.model).match:
        tags = {at: at for at in (*usual.split(), STATUS) if at not in tags.values()} | tags
    return {name: at for at, name in tags.items() if at != SERIAL_NUMBER}


def _point(device: kit.DeviceSpec, name: str, at: str) -> kit.Point:
    """Return the point of a record as the meter sends it."""
    if name in device.tags and not device.tags[name].model.is_calculated:
        return device.tags[name].point
    tag = MbusTag.model_validate({"at": at})
    return kit.Point(device=device.name, tag=name, type=tag.value_type(), unit=tag.unit)


def _generator(point: kit.Point, at: str, seed: int, start_ns: int) -> Callable[[float], kit.Value]:
    if at in {STATUS, ERROR_FLAGS}:
        return lambda _second: 0
    resolution(at)  # raises if the record cannot be simulated
    limits = _LIMITS.get(kind_and_unit(at)[0], ValueLimits())
    generator = kit.generator_for(point, limits, seed=seed, start_ns=start_ns)
    return (lambda _second: generator(0)) if "-storage-" in at else generator


def make(
    site: kit.Site, spec: kit.LinkSpec, *, listen: kit.HostPort, seed: int, every_ns: int, clock: kit.Clock
) -> tuple[Converter, kit.SimulatedValues, str]:
    """Return the converter of one link, its simulated values, and the names of its devices."""
    meters: dict[kit.Layout, tuple[SimulatedMeter, list[str]]] = {}
    generators = {}
    for device in site.devices_of(spec.name):
        model = cast("MbusDevice", device.model)
        medium, usual = next(kind for word, kind in _KINDS.items() if word in device.name)
        records = _records(device, usual)
        points = [_point(device, name, at) for name, at in records.items()]
        layout = kit.Layout(device=device.name, scan="", points=points)
        meters[layout] = SimulatedMeter(model.number, model.address or 0, medium), list(records.values())
        generators[layout] = [
            _generator(point, records[point.tag], seed, clock.wall_ns()) for point in points
        ]

    def on_move(batch: kit.Batch) -> None:
        meter, names = meters[batch.layout]
        values = dict(zip(names, batch.values, strict=True))
        meter.status = cast("int", values.pop(STATUS, 0)) & 0xFF
        meter.records = {name: encode_record(name, value) for name, value in values.items()}

    values = kit.SimulatedValues(generators, clock=clock, every_ns=every_ns)
    values.on_move = on_move
    bus = SimulatedBus(meter for meter, _ in meters.values())
    return Converter(spec.name, bus, listen), values, ", ".join(layout.device for layout in meters)


def _witness(plant: kit.SimulatedSite, on_move: Callable[[kit.Batch], None], batch: kit.Batch) -> None:
    for point, value in zip(batch.layout.points, batch.values, strict=True):
        if tag := plant.site.devices[point.device].tags.get(point.tag):
            step = resolution(cast("MbusTag", tag.model).at) if isinstance(value, float) else 0.0
            plant.witness.shows(point.name, value, resolution=step)
    on_move(batch)


async def simulate_site(plant: kit.SimulatedSite) -> None:
    """Simulate the meters of a site at their configured addresses. Implements `SiteSimulator`."""
    async with asyncio.TaskGroup() as group:
        for spec, link in plant.links(MbusLink):
            if link.host is None:
                raise kit.ConfigError(f"{spec.name}: found {link.peer()}, expected a host on this machine")
            converter, values, _ = make(
                plant.site, spec, listen=link.host, seed=0, every_ns=plant.step_ns, clock=plant.clock
            )
            values.on_move = partial(_witness, plant, values.on_move)
            group.create_task(values.run(converter, lambda: None))
