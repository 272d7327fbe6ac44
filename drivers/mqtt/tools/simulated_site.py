"""Runs the simulated devices of MQTT links, for `gateway simulate mqtt` and for a simulated site."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from itertools import repeat
from pathlib import Path
from typing import Final

import msgspec

from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.models import MqttLink
from drivers.mqtt.tools.simulated_device import SimulatedDevice
from drivers.mqtt.wildcards import fill_wildcards
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run as run_loop
from gateway.aio.host.process import on_stop_signal
from gateway.aio.host.stdin_lines import on_lines
from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.load import load
from gateway.config.parsing.scalars import choice
from gateway.config.site import DeviceSpec, LinkSpec, Site
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.formatting import format_count
from gateway.core.point import Value
from gateway.kit.mqtt.listen import listen
from gateway.kit.mqtt.subscriber import Delivery, Subscriber
from gateway.kit.mqtt.wire.topics import has_wildcard
from gateway.kit.simulate.local_address import local_address
from gateway.kit.simulate.mqtt_broker import local_broker
from gateway.kit.simulate.screen import print_line
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stations import HELP
from gateway.kit.simulate.typed_values import read_value_for
from gateway.pipeline.plan.kinds import kinds

_DEVICES_PER_PATTERN: Final = 3


class SimulatedLink:
    """The devices of one link, which share a connection to the broker."""

    def __init__(self, site: Site, spec: LinkSpec, *, seed: int, clock: Clock) -> None:
        """Raises `ConfigError` unless the broker is local: simulated values must not reach a real plant."""
        assert isinstance(spec.model, MqttLink)
        if local_address(spec.model.url.address) is None or spec.model.proxy is not None:
            raise ConfigError(
                f"link {spec.name}: found {spec.model.url}, expected a broker on this machine, with a port "
                "above 1023 and no proxy, so that simulated values stay here; try `url: mqtt://127.0.0.1:1884`"
            )
        self.name: Final = spec.name
        self.devices: Final = {
            plan.spec.name: SimulatedDevice(plan, seed=seed + number)
            for device in site.devices_of(spec.name)
            for number, plan in enumerate(_plans(device.as_read()))
        }
        self.on_value: Callable[[str, Value], None] = lambda _name, _value: None
        self.on_command: Callable[[str], None] = lambda _line: None
        self._model: Final = spec.model
        self._clock: Final = clock
        self._changed: Final[dict[SimulatedDevice, None]] = {}
        self._wake: Final = asyncio.Event()
        self._commanded: Final[dict[str, dict[SimulatedDevice, None]]] = {}  # by command topic
        for simulated in self.devices.values():
            for target in simulated.plan.targets.values():
                self._commanded.setdefault(target.topic, {})[simulated] = None

    def report_soon(self, device: SimulatedDevice) -> None:
        """Make a device publish its values without waiting for the next interval."""
        self._changed[device] = None
        self._wake.set()

    async def run(self, *, every_ns: int, second: Callable[[], float], ready: Callable[[str], None]) -> None:
        """Publish until cancelled. Raises `LinkError` if the broker is lost, or `ConfigError`."""
        url, clock = self._model.url, self._clock
        async with contextlib.AsyncExitStack() as stack:
            is_own = url.scheme == "mqtt" and await stack.enter_async_context(
                local_broker(url.address.host, url.address.port)
            )
            client = await stack.enter_async_context(
                listen(self._model, self._commanded, clock=clock, on_message=self._execute)
            )
            await self._announce(client, is_online=True)
            count = format_count(len(self.devices), "device")
            broker = "" if is_own else " (a broker that was already running)"
            ready(f"listening on {url.address}{broker} for link {self.name}, {count}")
            due_ns = 0
            try:
                while True:
                    self._wake.clear()
                    if (now_ns := clock.monotonic_ns()) >= due_ns:
                        due_ns = now_ns + every_ns
                        self._changed.update(dict.fromkeys(self.devices.values()))
                    devices = list(self._changed)
                    self._changed.clear()
                    for device in devices:
                        await self._report(client, device, second())
                    await wait_at_most(max(due_ns - clock.monotonic_ns(), 0) / 1e9, self._wake)
            finally:
                if client.is_connected:
                    await self._announce(client, is_online=False)

    async def _announce(self, client: Subscriber, *, is_online: bool) -> None:
        for device in self.devices.values():
            for topic, payload in device.availability(is_online=is_online):
                await client.publish(topic, payload, retain=True)

    async def _report(self, client: Subscriber, device: SimulatedDevice, second: float) -> None:
        name, values = device.plan.spec.name, device.values(second)
        try:
            messages = list(device.messages(values, self._clock.wall_ns()))
        except ValueError as error:
            raise ConfigError(f"cannot simulate the messages of {name}: {error}") from None
        for tag, value in values.items():
            self.on_value(f"{name}/{tag}", value)
        for topic, payload in messages:
            await client.publish(topic, payload)

    def _execute(self, message: Delivery) -> None:
        written = []
        for device in self._commanded.get(message.topic, ()):
            for tag, value in device.command(message.topic, message.payload).items():
                written.append(f"{device.plan.spec.name}/{tag} = {msgspec.json.encode(value).decode()}")
                self.report_soon(device)
        self.on_command(f"command on {message.topic}: {', '.join(written) or 'it matches no tag'}")


def _plans(spec: DeviceSpec) -> Iterator[DevicePlan]:
    """Yield the plan of a device, or those of a few devices that match a pattern."""
    plan = DevicePlan(spec)
    if not has_wildcard(plan.topic):
        if not spec.pattern:  # a discovered device is simulated through its pattern
            yield plan
        return
    for number in range(1, _DEVICES_PER_PATTERN + 1):
        name = f"{spec.name}-{number}"
        model = spec.model.model_copy(update={"topic": fill_wildcards(plan.topic, repeat(name))})
        yield DevicePlan(msgspec.structs.replace(spec, name=name, model=model))


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the MQTT devices of a site; implements `SiteSimulator`."""
    async with asyncio.TaskGroup() as group:
        for spec, _ in plant.links(MqttLink):
            link = SimulatedLink(plant.site, spec, seed=0, clock=plant.clock)
            link.on_value = plant.witness.shows
            group.create_task(link.run(every_ns=plant.step_ns, second=plant.second, ready=lambda _line: None))


def run_devices(source: Path, *, link: str | None, seed: int, every_ns: int, for_s: float | None) -> None:
    """Run the devices of a configuration until stopped. Raises `ConfigError` or `LinkError`."""
    site, clock = load(source, kinds()), SystemClock()
    specs = {name: spec for name, spec in site.links.items() if isinstance(spec.model, MqttLink)}
    if link is not None and link not in specs:
        raise ConfigError(f"--link: found {link!r}, expected {choice(link, specs)}")
    chosen = [spec for name, spec in specs.items() if link in (None, name) and site.devices_of(name)]
    if not chosen:
        raise ConfigError(f"{site.directory}: found no device of driver mqtt, expected one to simulate")
    links = [SimulatedLink(site, spec, seed=seed, clock=clock) for spec in chosen]
    run_loop(_serve(links, clock, every_ns=every_ns, for_s=for_s))


async def _serve(links: list[SimulatedLink], clock: Clock, *, every_ns: int, for_s: float | None) -> None:
    stop, started_ns = asyncio.Event(), clock.monotonic_ns()
    on_stop_signal(stop.set)
    on_lines(lambda line: stop.set() if line == "quit" else print_line(_execute_line(line, links)))

    def second() -> float:
        return (clock.monotonic_ns() - started_ns) / 1e9

    tasks = []
    for link in links:
        link.on_command = print_line
        tasks.append(asyncio.create_task(link.run(every_ns=every_ns, second=second, ready=print_line)))
        tasks[-1].add_done_callback(lambda _task: stop.set())
    await wait_at_most(for_s, stop)
    for task in reversed(tasks):  # the first link may run the broker of the others
        task.cancel()
        await asyncio.wait([task])
    for error in [task.exception() for task in tasks if not task.cancelled()]:
        assert error is not None  # `run` never returns
        raise error


def _execute_line(line: str, links: list[SimulatedLink]) -> str:
    """Execute `set DEVICE/TAG VALUE` or `release DEVICE/TAG`, and return the response."""
    verb, _, rest = line.partition(" ")
    name, _, text = rest.strip().partition(" ")
    if verb not in {"set", "release"}:
        return f"found {verb!r}, expected {HELP}"
    points = {
        point.name: (link, device, point)
        for link in links
        for device in link.devices.values()
        for point in device.plan.layout.points
    }
    if name not in points:
        return f"found no {name!r}, expected {choice(name, points)}"
    link, device, point = points[name]
    link.report_soon(device)
    if verb == "release":
        device.held.pop(point.tag, None)
        return f"{name} is simulated again"
    try:
        device.held[point.tag] = read_value_for(point.type, text.strip())
    except ValueError as error:
        return str(error)
    return f"{name} = {text.strip()}, until `release {name}`"
