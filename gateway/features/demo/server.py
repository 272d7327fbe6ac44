"""The demo plant as a process of its own: `python -m gateway.features.demo.server --port 15020`.

Prints `ready 127.0.0.1:<port>` once it listens. Loopback only. Ends on SIGTERM, and when its parent is gone.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from typing import Final

import click

from drivers.kinds import DEFAULT_DRIVER
from gateway.aio import loop as event_loop
from gateway.aio.process import on_stop_signal
from gateway.client.plant import Plant
from gateway.core.errors import GatewayError, LinkError
from gateway.core.plugin import ServedPlant
from gateway.pipeline.plan.plugins import part_of
from gateway.terminal.text import echo

STEP_S: Final = 0.05


class Simulation:
    """Lets the plant live in real time; a late timer makes a longer step, never a lost one."""

    def __init__(self, plant: Plant, served: ServedPlant, *, seed: int | None = None) -> None:
        self._plant = plant
        self._served = served
        self._random = random.Random(seed)  # noqa: S311 - measurement noise, guards nothing
        self._last_ns = time.monotonic_ns()
        self._served.refresh(self._noise)

    def tick(self) -> None:
        """Catch up with the clock, and once more in `STEP_S`."""
        now_ns = time.monotonic_ns()
        self._plant.step((now_ns - self._last_ns) / 1e9, self._noise)
        self._last_ns = now_ns
        self._served.refresh(self._noise)
        asyncio.get_running_loop().call_later(STEP_S, self.tick)

    def _noise(self, sigma: float) -> float:
        return self._random.gauss(0.0, sigma)


async def run(*, port: int, seed: int | None) -> None:
    """Serve a living plant until SIGTERM or SIGINT. Raises `LinkError` where the port is taken."""
    plant = Plant()
    served = part_of(DEFAULT_DRIVER, lambda driver: driver.serve_plant(plant, port))
    if served is None:
        raise GatewayError(f"driver {DEFAULT_DRIVER} serves no plant")
    simulation = Simulation(plant, served, seed=seed)
    stop = asyncio.Event()
    on_stop_signal(stop.set)
    simulation.tick()
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(served.serve(lambda: echo(f"ready {served.address}")))
        await stop.wait()
        serving.cancel()


@click.command()
@click.option("--port", default=15020, show_default=True, help="TCP port on 127.0.0.1; 0 takes a free one.")
@click.option("--seed", type=int, default=None, help="Makes the noise repeat itself.")
def main(port: int, seed: int | None) -> None:
    """A simulated boiler, tank and power meter as the default driver reads them, on loopback."""
    logging.getLogger("gateway").addHandler(logging.NullHandler())  # what matters is said here
    failure = ""
    try:
        event_loop.run(run(port=port, seed=seed))
    except* LinkError as errors:
        failure = f"{errors.exceptions[0]}; choose another --port"
    except* GatewayError as errors:
        failure = str(errors.exceptions[0])
    if failure:  # raised in there, it would come out in a group
        raise click.ClickException(failure)


if __name__ == "__main__":
    main()
