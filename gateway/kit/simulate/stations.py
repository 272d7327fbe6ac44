"""Simulates the stations of a site's configuration, for protocols with unsolicited reports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Protocol

import msgspec

from gateway.aio.clock import SystemClock
from gateway.aio.host.logs import set_up_logs
from gateway.aio.host.loop import run as run_loop
from gateway.aio.host.process import on_stop_signal
from gateway.aio.host.stdin_lines import on_lines
from gateway.aio.server.listener import Accept, Limits, Listener
from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.load import load
from gateway.config.parsing.scalars import choice
from gateway.config.site import LinkSpec, Site
from gateway.config.values import HostPort
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, LinkError
from gateway.kit.simulate.local_address import local_address
from gateway.kit.simulate.screen import print_line
from gateway.kit.simulate.simulated_server import Server, SimulatedValues
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.typed_values import read_value_for
from gateway.pipeline.plan.kinds import kinds

HELP: Final = "set DEVICE/TAG VALUE · release DEVICE/TAG · quit"


class Simulator(Protocol):
    """The driver's part of a simulator: an object or module with a `make` function."""

    def make(
        self, site: Site, spec: LinkSpec, *, listen: HostPort, seed: int, every_ns: int, clock: Clock
    ) -> tuple[Server, SimulatedValues, str]:
        """Return the server for one link's stations, their simulated values, and their names for display."""
        ...


class Stations(msgspec.Struct, frozen=True):
    """The server of one link and its simulated values. `names` lists the stations for display."""

    server: Server
    values: SimulatedValues
    names: str


def listener_factory(name: str, at: HostPort, clock: Clock, limits: Limits) -> Callable[[Accept], Listener]:
    """Return the function with which a simulated server creates its TCP listener."""
    return lambda accept: Listener(name, at.host, at.port, accept=accept, clock=clock, limits=limits)


def run_stations(
    source: Path,
    kind: str,
    simulator: Simulator,
    *,
    port: int,
    link: str | None,
    listen: HostPort | None,
    seed: int,
    every_ns: int,
    for_s: float | None,
) -> int:
    """Run the simulated stations until stopped and return the exit code. Raises `ConfigError`."""
    clock = SystemClock()
    site = load(source, kinds())
    served = [
        Stations(
            *simulator.make(
                site,
                spec,
                listen=_listen_address(spec, port, number)
                if listen is None
                else _offset_port(listen, number),
                seed=seed,
                every_ns=every_ns,
                clock=clock,
            )
        )
        for number, spec in enumerate(_links(site, kind, link))
    ]
    set_up_logs(level="WARNING")  # logs why a port cannot be bound
    return run_loop(_serve(served, for_s=for_s))


async def serve_stations(
    plant: SimulatedSite,
    kind: str,
    make: Callable[..., tuple[Server, SimulatedValues, str]],
    *,
    has_events: bool,
) -> None:
    """Serve the stations of a simulated site until cancelled. `make` is a `Simulator.make` function.

    `has_events` indicates whether the stations report every change with a timestamp.
    """

    def report_to_witness(batch: Batch) -> None:
        # reports can be delayed, so the station timestamps its values
        batch.source_time_ns = batch.received_ns
        for point, value in zip(batch.layout.points, batch.values, strict=True):
            plant.witness.shows(point.name, value, event_ns=batch.received_ns if has_events else None)

    async with asyncio.TaskGroup() as group:
        for link in _links(plant.site, kind, None):
            server, values, _ = make(
                plant.site, link, listen=address_of(link), seed=0, every_ns=plant.step_ns, clock=plant.clock
            )
            values.on_move = report_to_witness
            group.create_task(values.run(server, lambda: None))


def address_of(link: LinkSpec) -> HostPort:
    """Return the link's configured address. Raises `ConfigError` unless it is an unprivileged local port."""
    address = local_address(getattr(link.model, "host", None))
    if address is None:
        raise ConfigError(
            f"link {link.name}: found {link.model.peer()}, expected a port above 1023 on 127.0.0.1"
        )
    return address


def _links(site: Site, kind: str, only: str | None) -> list[LinkSpec]:
    """Return the driver's client links that have devices. Raises `ConfigError` if there are none."""
    links = {name: spec for name, spec in site.links.items() if spec.driver == kind and not spec.is_server}
    if only is not None and only not in links:
        raise ConfigError(f"--link: found {only!r}, expected {choice(only, links)}")
    chosen = [spec for name, spec in links.items() if only in (None, name) and site.devices_of(name)]
    if not chosen:
        raise ConfigError(
            f"{site.directory}: found no station of driver {kind}, expected at least one to simulate"
        )
    return chosen


def _listen_address(spec: LinkSpec, port: int, number: int) -> HostPort:
    """Return the link's configured address if it is local, otherwise the default port plus `number`."""
    host = getattr(spec.model, "host", None)
    return local_address(host) or _offset_port(HostPort("127.0.0.1", port), number)


def _offset_port(first: HostPort, number: int) -> HostPort:
    return msgspec.structs.replace(first, port=first.port + number if first.port else 0)


async def _serve(served: Sequence[Stations], *, for_s: float | None) -> int:
    """Serve all stations until SIGINT, SIGTERM or `quit`, or until `for_s` seconds have passed."""
    stop = asyncio.Event()
    on_stop_signal(stop.set)
    on_lines(lambda line: _execute(line, served, stop))
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(stations.values.run(stations.server, partial(_ready, stations)))
                for stations in served
            ]
            await wait_at_most(for_s, stop)
            for task in tasks:
                task.cancel()
    except* OSError as errors:  # a server cannot listen
        error: BaseException = errors
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        raise LinkError(str(error)) from None
    print_line(f"{sum(stations.server.requests for stations in served)} requests")
    return 0


def _ready(stations: Stations) -> None:
    print_line(
        f"listening on {stations.server.address} for link {stations.server.name}, stations {stations.names}"
    )


def _execute(line: str, served: Sequence[Stations], stop: asyncio.Event) -> None:
    """Execute an input line: `set pump-07/speed 12.5`, `release pump-07/speed` or `quit`."""
    verb, _, rest = line.strip().partition(" ")
    name, _, text = rest.strip().partition(" ")
    if verb == "quit":
        stop.set()
        return
    if verb not in {"set", "release"}:
        print_line(f"found {verb!r}, expected {HELP}")
        return
    values = next((stations.values for stations in served if stations.values.has(name)), None)
    if values is None:
        names = [tag for stations in served for tag in stations.values.names]
        print_line(f"found no {name!r}, expected {choice(name, names)}")
        return
    try:
        values.release(name) if verb == "release" else values.hold(
            name, read_value_for(values.type_of(name), text.strip())
        )
    except ValueError as error:
        print_line(str(error))
    else:
        print_line(
            f"{name} is simulated again"
            if verb == "release"
            else f"{name} = {text.strip()}, until `release {name}`"
        )
