"""The Modbus devices of a simulated site."""

from __future__ import annotations

import asyncio

from drivers.modbus.link import ModbusLink
from drivers.modbus.tools.simulator.faults import Faults
from drivers.modbus.tools.simulator.serve import ServeAddress, Server
from drivers.modbus.tools.simulator.units import make_units
from gateway.config.site import LinkSpec
from gateway.core.values.scale import Scale
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stations import address_of


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the site's Modbus TCP links; implements `SiteSimulator`."""
    async with asyncio.TaskGroup() as group:
        for link, _ in plant.links(ModbusLink):
            group.create_task(_server(plant, link).serve(lambda: None))


def _server(plant: SimulatedSite, link: LinkSpec) -> Server:
    clock, address = plant.clock, address_of(link)
    units = make_units(
        plant.site.devices_of(link.name), seed=0, start_ns=clock.wall_ns(), second=plant.second
    )

    def on_exchange(unit: int, _request: bytes, _response: bytes | None) -> None:
        """Report the unit's values to the witness after each request, because they change when
        they are read.
        """
        registers = units.units[unit]
        for name, item in registers.items.items():
            if item.updated_s < 0 and not item.is_held:
                continue
            scale = item.field.scale
            resolution = abs(scale.numerator / scale.denominator) if isinstance(scale, Scale) else 0.0
            plant.witness.shows(name, registers.current_value(name), resolution=resolution)

    endpoint = ServeAddress(transport="tcp", host=address.host, port=address.port)
    faults = Faults((), seed=0, now_ns=clock.monotonic_ns)
    return Server(link.name, units, endpoint, faults=faults, clock=clock, seen=on_exchange)
