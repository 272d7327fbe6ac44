"""Simulates the controllers of a site, with values that change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final, cast

from drivers.slmp.assemble import LinkPlan
from drivers.slmp.models import SlmpLink, SlmpTag
from drivers.slmp.tools.controller import Controller
from drivers.slmp.variable import Variable
from gateway.kit import driver as kit
from gateway.kit.driver import ValueLimits, ValueShape, ValueType

_DISTINCT_ELEMENTS: Final = 16  # longer arrays repeat their values


class Simulation:
    """The controller of one link, and the server for it."""

    def __init__(self, site: kit.Site, spec: kit.LinkSpec, listen: kit.HostPort) -> None:
        self.name: Final = spec.name
        self.feeds: Final[Mapping[str, kit.DeliveryQueue]] = {}
        self.is_up = False
        self.address = str(listen)
        self.plan: Final = LinkPlan(spec, site.devices_of(spec.name), site.scans)
        if self.plan.problems:
            raise kit.ConfigError("\n".join(site.located(self.plan.problems)))
        self.controller: Final = Controller(self.plan.model.series)
        self.witness: kit.Witness | None = None
        self._listen: Final = listen
        self._tags: Final = {
            f"{device.name}/{name}": cast("SlmpTag", tag.model)
            for device in self.plan.devices
            for name, tag in device.tags.items()
        }
        self._conversions: Final = {name: tag.raw_conversion() for name, tag in self._tags.items()}
        self._stored: Final[dict[str, kit.Value]] = {}

    @property
    def requests(self) -> int:
        """The number of requests so far."""
        return self.controller.requests

    def bind(self, look: Any) -> None:
        """Do nothing: the controller has its own copy of the values."""

    async def run(self) -> None:
        """Serve until cancelled."""
        server = await asyncio.start_server(self.controller.serve, self._listen.host, self._listen.port)
        try:
            self.address = str(kit.HostPort(self._listen.host, server.sockets[0].getsockname()[1]))
            self.is_up = True
            await asyncio.Event().wait()
        finally:
            server.close()
            for writer in self.controller.writers:
                writer.close()

    def generator(self, point: kit.Point, seed: int) -> Callable[[float], kit.Value]:
        """Return the function that gives a tag's value at each second, as its type and scale can hold it."""
        variable, conversion = self._tags[point.name].variable(), self._conversions[point.name]
        count = variable.type.length if variable.type.shape else 1
        elements = [
            kit.raw_generator(point, _limits(variable), conversion, seed=seed + index)
            for index in range(min(count, _DISTINCT_ELEMENTS))
        ]

        def value_at(second: float) -> kit.Value:
            values = ([element(second) for element in elements] * (count // len(elements) + 1))[:count]
            raw = variable.decode(variable.encode(values if variable.type.shape else values[0]))
            return raw if conversion is None else conversion.read(raw)[0]

        return value_at

    def store(self, batch: kit.Batch) -> None:
        """Store the values that have changed, so that a client's write stays in a writable tag."""
        for point, value in zip(batch.layout.points, batch.values, strict=True):
            if value is None or self._stored.get(point.name) == value:
                continue
            self._stored[point.name] = value
            variable, conversion = self._tags[point.name].variable(), self._conversions[point.name]
            try:
                self.controller.set(
                    variable, variable.encode(conversion.write(value) if conversion else value)
                )
            except ValueError as error:  # the user has typed it
                kit.echo(f"{point.name}: {error}", err=True)
            if self.witness is not None and not point.writable:
                self.witness.shows(point.name, value)


def _limits(variable: Variable) -> ValueLimits:
    if integers := variable.integers:
        low, high, bits = integers[0], integers[-1], (len(integers) - 1).bit_length()
        return ValueLimits(low=low, high=high, is_whole=True, is_float=False, bits=bits)
    if variable.type.is_text:
        return ValueLimits(shape=ValueShape.TEXT, characters=variable.type.length)
    return ValueLimits(
        shape=ValueShape.SWITCH if variable.type.element is ValueType.BOOL else ValueShape.NUMBER
    )


def make(
    site: kit.Site, spec: kit.LinkSpec, *, listen: kit.HostPort, seed: int, every_ns: int, clock: kit.Clock
) -> tuple[Simulation, kit.SimulatedValues, str]:
    """Return the server for one link, its simulated values, and the names of its devices."""
    server = Simulation(site, spec, listen)
    layouts = server.plan.layouts
    generators = {layout: [server.generator(point, seed) for point in layout.points] for layout in layouts}
    values = kit.SimulatedValues(generators, clock=clock, every_ns=every_ns)
    values.on_move = server.store
    return server, values, ", ".join(device.name for device in server.plan.devices)


async def simulate_site(plant: kit.SimulatedSite) -> None:
    """Simulate the controllers of a site at their configured addresses. Implements `SiteSimulator`."""
    async with asyncio.TaskGroup() as group:
        for spec, link in plant.links(SlmpLink):
            server, values, _ = make(
                plant.site, spec, listen=link.host, seed=0, every_ns=plant.step_ns, clock=plant.clock
            )
            server.witness = plant.witness
            group.create_task(values.run(server, lambda: None))
