"""The S7 controllers of a simulated site."""

from __future__ import annotations

import asyncio
import contextlib

from drivers.s7.assemble import LinkParts
from drivers.s7.models import S7Link
from drivers.s7.tools.simulate import SimulatedController
from gateway.kit.simulate.site import SimulatedSite


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate a site's S7 controllers (a `SiteSimulator`).

    The values of read-only tags are reported to the witness.
    """
    controllers = []
    async with contextlib.AsyncExitStack() as stack:
        for link, model in plant.links(S7Link):
            controller = SimulatedController(
                LinkParts(link, plant.site.devices_of(link.name), plant.site.scans)
            )
            await stack.enter_async_context(controller.listening(model.host.host, model.host.port))
            controllers.append(controller)
        while True:
            for controller in controllers:
                for name, value in controller.move(plant.second()).items():
                    plant.witness.shows(name, value)
            await asyncio.sleep(plant.step_ns / 1e9)
