"""The demo plant as a separate process: `python -m gateway.features.demo.server --port 15020`.

Prints `ready 127.0.0.1:<port>` once it is listening, on loopback only. Exits on SIGTERM or when its parent
exits.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from typing import Final

import click

from drivers.kinds import DEFAULT_DRIVER
from gateway.aio.host import loop as event_loop
from gateway.aio.host.process import on_stop_signal
from gateway.core.errors import GatewayError, LinkError
from gateway.core.plugin import ServedPlant
from gateway.kit.simulate.plant import Plant
from gateway.pipeline.plan.plugins import load_driver_part
from gateway.terminal.text import echo

STEP_S: Final = 0.05


class Simulation:
    """Runs the plant simulation in real time. A late timer results in a longer step, so no time is lost."""

    def __init__(self, plant: Plant, served: ServedPlant, *, seed: int | None = None) -> None:
        self._plant = plant
        self._served = served
        self._random = random.Random(seed)  # noqa: S311 - measurement noise, not used for security
        self._last_ns = time.monotonic_ns()
        self._served.refresh(self._noise)

    def tick(self) -> None:
        """Advance the simulation to the current time and schedule the next tick in `STEP_S`."""
        now_ns = time.monotonic_ns()
        self._plant.step((now_ns - self._last_ns) / 1e9, self._noise)
        self._last_ns = now_ns
        self._served.refresh(self._noise)
        asyncio.get_running_loop().call_later(STEP_S, self.tick)

    def _noise(self, sigma: float) -> float:
        return self._random.gauss(0.0, sigma)


async def run(*, port: int, seed: int | None) -> None:
    """Serve the simulated plant until SIGTERM or SIGINT. Raises `LinkError` if the port is in use."""
    plant = Plant()
    served = load_driver_part(DEFAULT_DRIVER, lambda driver: driver.serve_plant(plant, port))
    if served is None:
        raise GatewayError(f"driver {DEFAULT_DRIVER} cannot serve the demo plant")
    simulation = Simulation(plant, served, seed=seed)
    stop = asyncio.Event()
    on_stop_signal(stop.set)
    simulation.tick()
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(served.serve(lambda: echo(f"ready {served.address}")))
        await stop.wait()
        serving.cancel()


@click.command()
@click.option("--port", default=15020, show_default=True, help="TCP port on 127.0.0.1; 0 picks a free one.")
@click.option("--seed", type=int, default=None, help="Random seed, for reproducible noise.")
def main(port: int, seed: int | None) -> None:
    """Serve a simulated boiler, tank and power meter.

    The server listens on loopback and uses the default driver's protocol.
    """
    # this function reports the relevant errors itself
    logging.getLogger("gateway").addHandler(logging.NullHandler())
    failure = ""
    try:
        event_loop.run(run(port=port, seed=seed))
    except* LinkError as errors:
        failure = f"{errors.exceptions[0]}; choose another --port"
    except* GatewayError as errors:
        failure = str(errors.exceptions[0])
    if failure:  # raising inside `except*` would wrap the exception in a group
        raise click.ClickException(failure)


if __name__ == "__main__":
    main()
