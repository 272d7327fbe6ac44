"""Stations that report by themselves: those of a site's own configuration, without a device."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, Protocol

import msgspec

from gateway.aio.clock import SystemClock
from gateway.aio.lines_in import on_lines
from gateway.aio.logs import set_up_logs
from gateway.aio.loop import run as run_loop
from gateway.aio.process import on_stop_signal
from gateway.aio.waiting import wait_at_most
from gateway.client.simulate.moving import MovingValues, Server
from gateway.client.simulate.near import near
from gateway.client.simulate.screen import say
from gateway.client.simulate.site import SimulatedSite
from gateway.client.simulate.typed import read_value_for
from gateway.config.load import load
from gateway.config.scalars import choice
from gateway.config.site import LinkSpec, Site
from gateway.config.values import HostPort
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds

HELP: Final = "set DEVICE/TAG VALUE · release DEVICE/TAG · quit"


class Simulator(Protocol):
    """What a driver adds: an object, or a module with this function."""

    def make(
        self, site: Site, spec: LinkSpec, *, listen: HostPort, seed: int, every_ns: int, clock: Clock
    ) -> tuple[Server, MovingValues, str]:
        """The stations of one link, what is behind them, and which they are."""
        ...


class Stations(msgspec.Struct, frozen=True):
    """The server of one link, and what is behind it. `names`: which stations, for people."""

    server: Server
    values: MovingValues
    names: str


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
    for_ns: int | None,
) -> int:
    """Serve until told to stop; returns the exit code. Raises `ConfigError`."""
    clock = SystemClock()
    site = load(source, kinds())
    found = [
        Stations(
            *simulator.make(
                site,
                spec,
                listen=_place(spec, port, number) if listen is None else _behind(listen, number),
                seed=seed,
                every_ns=every_ns,
                clock=clock,
            )
        )
        for number, spec in enumerate(_links(site, kind, link))
    ]
    set_up_logs(level="WARNING")  # a port that is taken, with its reason
    return run_loop(_serve(found, for_s=None if for_ns is None else for_ns / 1e9))


async def serve_stations(
    plant: SimulatedSite,
    kind: str,
    make: Callable[..., tuple[Server, MovingValues, str]],
    *,
    has_events: bool,
) -> None:
    """The stations of a simulated site, until cancelled. `make`: as that of a `Simulator`.

    `has_events`: whether they report every change, with its time.
    """

    def tell(batch: Batch) -> None:
        batch.source_time_ns = batch.received_ns  # a report can wait, so the station dates its values
        for point, value in zip(batch.layout.points, batch.values, strict=True):
            plant.witness.shows(point.name, value, event_ns=batch.received_ns if has_events else None)

    async with asyncio.TaskGroup() as group:
        for link in _links(plant.site, kind, None):
            server, values, _ = make(
                plant.site, link, listen=address_of(link), seed=0, every_ns=plant.step_ns, clock=plant.clock
            )
            values.on_move = tell
            group.create_task(values.run(server, lambda: None))


def address_of(link: LinkSpec) -> HostPort:
    """Where the link looks for its devices. Raises `ConfigError` unless that is on this machine."""
    address = near(getattr(link.model, "host", None))
    if address is None:
        raise ConfigError(
            f"link {link.name}: found {link.model.peer()}, expected a port of 127.0.0.1 above 1023"
        )
    return address


def _links(site: Site, kind: str, only: str | None) -> list[LinkSpec]:
    """The links to stations. Raises `ConfigError` where there is none."""
    links = {name: spec for name, spec in site.links.items() if spec.driver == kind and not spec.is_server}
    if only is not None and only not in links:
        raise ConfigError(f"--link: found {only!r}, expected {choice(only, links)}")
    chosen = [spec for name, spec in links.items() if only in (None, name) and site.devices_of(name)]
    if not chosen:
        raise ConfigError(
            f"{site.directory}: found no station of driver {kind}, expected at least one to simulate"
        )
    return chosen


def _place(spec: LinkSpec, port: int, number: int) -> HostPort:
    """Where the link looks for them on this machine, else from the protocol's own port on."""
    host = getattr(spec.model, "host", None)
    return near(host) or _behind(HostPort("127.0.0.1", port), number)


def _behind(first: HostPort, number: int) -> HostPort:
    return msgspec.structs.replace(first, port=first.port + number if first.port else 0)


async def _serve(served: Sequence[Stations], *, for_s: float | None) -> int:
    """All of them, until SIGINT, SIGTERM, `quit` or for so long."""
    stop = asyncio.Event()
    on_stop_signal(stop.set)
    on_lines(lambda line: _execute(line, served, stop))
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(one.values.run(one.server, lambda one=one: _ready(one)))  # type: ignore[misc]  # bound now
            for one in served
        ]
        await wait_at_most(for_s, stop)
        for task in tasks:
            task.cancel()
    say(f"{sum(one.server.requests for one in served)} requests")
    return 0


def _ready(one: Stations) -> None:
    say(f"listening on {one.server.address} for link {one.server.name}, stations {one.names}")


def _execute(line: str, served: Sequence[Stations], stop: asyncio.Event) -> None:
    """`set pump-07/speed 12.5`, `release pump-07/speed`, `quit`."""
    verb, _, rest = line.strip().partition(" ")
    name, _, text = rest.strip().partition(" ")
    if verb == "quit":
        stop.set()
        return
    if verb not in {"set", "release"}:
        say(f"found {verb!r}, expected {HELP}")
        return
    found = next((one.values for one in served if one.values.has(name)), None)
    if found is None:
        names = [tag for one in served for tag in one.values.names]
        say(f"found no {name!r}, expected {choice(name, names)}")
        return
    try:
        found.release(name) if verb == "release" else found.hold(
            name, read_value_for(found.type_of(name), text.strip())
        )
    except ValueError as error:
        say(str(error))
    else:
        say(
            f"{name} moves again" if verb == "release" else f"{name} = {text.strip()}, until `release {name}`"
        )
