"""Simulated servers and webhook senders, whose bodies have the fields that a configuration expects."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final, cast
from urllib.parse import quote

from drivers.http.link_plan import DevicePlan, LinkPlan
from drivers.http.models import HttpDevice, HttpLink, HttpTag
from drivers.http.server_connection import Response, ServerConnection
from gateway.aio.clock import SystemClock
from gateway.aio.host.process import run_until_stopped
from gateway.aio.http.server_session import RequestHead
from gateway.aio.server.listener import Listener
from gateway.aio.transport.error_text import explain
from gateway.config.keys.web_client import WebClientKeys
from gateway.config.load import load
from gateway.config.site import Site
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, LinkError
from gateway.core.point import Value
from gateway.kit.browsing import raise_first
from gateway.kit.http.web_client import WebClient
from gateway.kit.messages.paths import Steps, parse_path
from gateway.kit.messages.templates import build_message, sample_record
from gateway.kit.simulate.local_address import local_address
from gateway.kit.simulate.screen import print_line
from gateway.kit.simulate.simulated_values import ValueLimits, ValueShape, generator_for, integer_limits
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stepping import step_devices, step_site
from gateway.pipeline.plan.kinds import kinds

_LIMITS: Final = {
    "float": ValueLimits(),
    "int": integer_limits(32),
    "bool": ValueLimits(shape=ValueShape.SWITCH),
    "string": ValueLimits(shape=ValueShape.TEXT, characters=32),
}
_LOOPBACK_OF: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - where a listener is reached


class SimulatedLink:
    """The devices of one link. For a polled link it is the `Handler` of their server."""

    body_bytes_max: Final = 65_536

    def __init__(self, parts: LinkPlan, clock: Clock) -> None:
        self.parts: Final = parts
        self._clock: Final = clock
        self._records: Final[dict[str, Any]] = {}  # by device
        self._generators: Final = {
            name: {
                point.tag: generator_for(point, _LIMITS[kind], seed=0, start_ns=0)
                for layout in plan.layouts
                for point in layout.points
                if (kind := cast("HttpTag", plan.spec.tags[point.tag].model).type) in _LIMITS
            }
            for name, plan in parts.devices.items()
        }
        self.move(0)

    def move(self, second: float) -> dict[str, Value]:
        """Update the devices to their values at time `second`, and return these by `device/tag`."""
        shown: dict[str, Value] = {}
        for name, plan in self.parts.devices.items():
            model = cast("HttpDevice", plan.spec.model)
            values = {tag: generate(second) for tag, generate in self._generators[name].items()}
            tags = {tag: cast("HttpTag", plan.spec.tags[tag].model) for tag in values}
            try:
                record = sample_record(model, tags, values, self._clock.wall_ns())
                payload = plan.selector.encode(record)
            except ValueError as error:
                raise ConfigError(f"{name}: {error}") from None
            self._records[name] = plan.selector.decode(payload)
            shown |= {f"{name}/{tag}": value for tag, value in values.items()}
        return shown

    def body(self, plans: list[DevicePlan]) -> bytes:
        """Return a body with the records of devices that share a path."""
        lists: dict[Steps, list[Any]] = {}
        merged: Any = None
        for plan in plans:
            model, record = cast("HttpDevice", plan.spec.model), self._records[plan.spec.name]
            if model.records is not None or (model.where and len(plans) > 1):
                lists.setdefault(parse_path(model.records or ""), []).append(record)
            else:
                merged = _merge(merged, record)
        return plans[0].selector.encode(_merge(merged, build_message(lists.items())))

    async def run(self, every_s: float, log: Callable[[str], None]) -> None:
        """Serve or send until cancelled. Raises `ConfigError` unless the address is on this machine."""
        model, name = self.parts.model, self.parts.link.name
        if model.listen is not None:
            await self._send(model.listen, every_s, lambda text: log(f"{name}: {text}"))
            return
        host = local_address(model.address.host)
        if host is None or model.uses_tls or model.client:
            expected = "url: http://127.0.0.1:8070, without OAuth, for the simulation"
            raise ConfigError(f"{name}: found {model.address}, expected {expected}")
        async with asyncio.TaskGroup() as tasks:
            accept = partial(ServerConnection, handler=self, tasks=tasks, clock=self._clock)
            listener = Listener(name, host.host, host.port, accept=accept, clock=self._clock)
            tasks.create_task(listener.serve())
            await asyncio.sleep(0)
            log(f"{name}: {listener.last_error or f'listening on {listener.address}'}")

    async def _send(self, listen: HostPort, every_s: float, log: Callable[[str], None]) -> None:
        credentials, address = (
            self.parts.credentials,
            HostPort(_LOOPBACK_OF.get(listen.host, listen.host), listen.port),
        )
        if credentials.tls is not None or local_address(address) is None:
            expected = "listen: 127.0.0.1:8090, without TLS, for the simulation"
            raise ConfigError(f"{self.parts.link.name}: found {listen}, expected {expected}")
        keys = WebClientKeys.model_validate({"url": f"http://{address}"})
        client = WebClient(keys, credentials, clock=self._clock, timeout_s=30, body_bytes_max=65_536)
        outcomes: dict[str, str] = {}
        with contextlib.closing(client):
            while True:
                for name, plan in self.parts.devices.items():
                    try:
                        response = await client.request("POST", quote(plan.target), {}, self.body([plan]))
                        outcome = response.status_text
                    except (LinkError, TimeoutError) as error:
                        outcome = f"{explain(error)}; retrying"
                    if outcomes.get(name) != outcome:
                        outcomes[name] = outcome
                        log(f"POST {plan.target} for {name}: {outcome}")
                await asyncio.sleep(every_s)

    def check(self, head: RequestHead, peer: str) -> Response | None:  # noqa: ARG002 - required by `Handler`
        """Accept every request."""
        return None

    def reject(self, status: int, reason: str, peer: str) -> Response:  # noqa: ARG002
        """Return an error response."""
        return Response(status, {"error": reason})

    async def handle(
        self, head: RequestHead, body: bytes, peer: str, has_closed: Callable[[], bool]  # noqa: ARG002
    ) -> Response:  # fmt: skip
        """Return the body of the devices at the request's target."""
        plans = [plan for plan in self.parts.devices.values() if plan.target == head.target]
        return Response(200, self.body(plans)) if plans else self.reject(404, "no device has this path", peer)


def _merge(first: Any, second: Any) -> Any:
    """Combine the content of two bodies. None is a gap."""
    if isinstance(first, dict) and isinstance(second, dict):
        return {key: _merge(first.get(key), second.get(key)) for key in first | second}
    if isinstance(first, list) and isinstance(second, list):
        return [_merge(*pair) for pair in zip_longest(first, second)]
    return second if first is None else first


def _simulated_links(site: Site, clock: Clock) -> list[SimulatedLink]:
    links = []
    for name, spec in site.links.items():
        if isinstance(spec.model, HttpLink):
            parts = LinkPlan(spec, [device.as_read() for device in site.devices_of(name)], site.scans)
            raise_first(parts.problems)
            links.append(SimulatedLink(parts, clock))
    return links


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate a site's HTTP devices (a `SiteSimulator`), and report their values to the witness."""
    links, step_s = _simulated_links(plant.site, plant.clock), plant.step_ns / 1e9
    async with asyncio.TaskGroup() as tasks:
        for link in links:
            tasks.create_task(link.run(step_s, lambda _text: None))
        await step_site(links, plant)


def run_simulator(directory: Path, *, for_s: float | None) -> None:
    """Simulate the devices until Ctrl-C or for `for_s` seconds. Raises `ConfigError`."""
    site = load(directory, kinds())
    links = _simulated_links(site, SystemClock())
    if not links:
        raise ConfigError(f"{site.directory}: found no link with `driver: http`, expected one")

    async def main() -> None:
        work = asyncio.gather(step_devices(links, 1, None), *(link.run(1, print_line) for link in links))
        await run_until_stopped(work, for_s=for_s)

    asyncio.run(main())
