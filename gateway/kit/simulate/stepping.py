"""Advances the values of simulated devices that are polled."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Protocol

from gateway.core.point import Value
from gateway.kit.simulate.site import SimulatedSite


class Moving(Protocol):
    """Simulated devices whose values are a function of time."""

    def move(self, second: float) -> Mapping[str, Value]:
        """Advance to the simulation time `second`, and return the values for a witness by `device/tag`."""


async def step_site(devices: Sequence[Moving], plant: SimulatedSite) -> None:
    """Advance the devices with a simulated site and report their values to its witness, until cancelled."""
    while True:
        for device in devices:
            for name, value in device.move(plant.second()).items():
                plant.witness.shows(name, value)
        await asyncio.sleep(plant.step_ns / 1e9)


async def step_devices(devices: Sequence[Moving], step_s: float, for_s: float | None) -> None:
    """Advance the devices every `step_s` seconds, for `for_s` seconds or until cancelled."""
    loop = asyncio.get_running_loop()
    started_s = loop.time()
    while for_s is None or loop.time() < started_s + for_s:
        for device in devices:
            device.move(loop.time() - started_s)
        await asyncio.sleep(step_s)
