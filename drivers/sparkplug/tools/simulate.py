"""Simulated edge nodes with the metrics that a configuration's tags read."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final

from drivers.sparkplug.births import Definition
from drivers.sparkplug.link_plan import DevicePlan, plan_device
from drivers.sparkplug.models import SparkplugLink
from drivers.sparkplug.values import write_metric
from gateway.aio.clock import SystemClock
from gateway.aio.host.process import run_until_stopped
from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, LinkError
from gateway.core.formatting import format_count
from gateway.core.point import Point, Value, ValueType
from gateway.kit.mqtt.listen import listen
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.mqtt.wire.packets import Will
from gateway.kit.simulate.local_address import local_address
from gateway.kit.simulate.mqtt_broker import local_broker
from gateway.kit.simulate.simulated_values import ValueLimits, ValueShape, generator_for, integer_limits
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.sparkplug.wire.columns import DATATYPES
from gateway.kit.sparkplug.wire.commands import REBIRTH
from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, decode_payload, encode_payload
from gateway.kit.sparkplug.wire.readings import read_value
from gateway.kit.sparkplug.wire.topics import NAMESPACE, Address, MessageType
from gateway.terminal.text import echo

_BD_SEQ: Final = Metric(name="bdSeq", datatype=DataType.UINT64, long_value=0)
_LIMITS: Final = {
    ValueType.FLOAT: ValueLimits(),
    ValueType.INT: integer_limits(32),
    ValueType.BOOL: ValueLimits(shape=ValueShape.SWITCH),
}
_CONSTANTS: Final[dict[ValueType, Value]] = {
    ValueType.STRING: "simulated",
    ValueType.BYTES: b"\x01\x02",
    ValueType.STRUCTURE: "[1, 2, 3]",
}
_EXAMPLES: Final = (  # for a device that only has `match`
    Point(device="", tag="Temperature", type=ValueType.FLOAT, unit="°C"),
    Point(device="", tag="Running", type=ValueType.BOOL),
)


class _SimulatedMetric:
    def __init__(self, name: str, point: Point, kind: ValueType, alias: int) -> None:
        self.point: Final = point
        self.definition: Final = Definition(name, DATATYPES[kind], alias)
        self.generate: Callable[[float], Value] = (
            generator_for(point, _LIMITS[kind], seed=0, start_ns=0)
            if kind in _LIMITS
            else lambda _: _CONSTANTS[kind]
        )
        self.value = self.generate(0)

    def encode(self, now_ms: int, *, is_birth: bool) -> Metric:
        metric = write_metric(self.value, self.definition)
        metric.alias, metric.timestamp = self.definition.alias, now_ms
        if is_birth:
            metric.name, metric.datatype = self.definition.name, self.definition.datatype
        return metric


class SimulatedNode:
    """An edge node that reports changes by alias, responds to rebirth requests and accepts writes."""

    def __init__(self, address: Address, plans: Sequence[DevicePlan], clock: Clock) -> None:
        self._address: Final = address
        self._clock: Final = clock
        self._devices: Final[dict[str, dict[str, _SimulatedMetric]]] = {"": {}}
        self._by_alias: Final[dict[int | None, _SimulatedMetric]] = {}
        for plan in plans:
            metrics = self._devices.setdefault(plan.model.device or "", {})
            tags = [
                (tag.at, point, tag.value_type())
                for tag, point in zip(plan.tags, plan.layout.points, strict=True)
            ]
            for name, point, kind in tags or [(point.tag, point, point.type) for point in _EXAMPLES]:
                alias = len(self._by_alias)
                if name not in metrics and name not in (REBIRTH, _BD_SEQ.name):
                    metrics[name] = self._by_alias[alias] = _SimulatedMetric(name, point, kind, alias)
        self._seq = 0
        self._needs_births = True
        self._written: Final[set[_SimulatedMetric]] = set()
        self._wake: Final = asyncio.Event()

    async def run(self, link: SparkplugLink, step_s: float, shows: Callable[[str, Value], None]) -> None:
        """Publish until cancelled. `shows(tag, value)` is called for each value."""
        group, node = self._address.group, self._address.node
        filters = [f"{NAMESPACE}/{group}/{kind}/{node}/#" for kind in ("NCMD", "DCMD")]
        will = Will(
            topic=self._address.topic(MessageType.NDEATH),
            payload=encode_payload(Payload(metrics=[_BD_SEQ])),
            qos=1,
        )
        async with listen(link, filters, clock=self._clock, on_message=self._on_command, will=will) as client:
            while True:
                self._wake.clear()
                try:
                    for topic, payload in self._messages(
                        self._clock.monotonic_ns() / 1e9 // step_s * step_s, shows
                    ):
                        await client.publish(topic, payload, qos=0)
                except LinkError:
                    self._needs_births = True  # after the reconnect
                await wait_at_most(step_s, self._wake)

    def _messages(self, second: float, shows: Callable[[str, Value], None]) -> list[tuple[str, bytes]]:
        is_birth, self._needs_births = self._needs_births, False
        now_ms, messages = self._clock.wall_ns() // 10**6, []
        for device, metrics in self._devices.items():
            changed = []
            for metric in metrics.values():
                value = metric.value if metric.point.writable else metric.generate(second)
                if is_birth or value != metric.value or metric in self._written:
                    metric.value = value
                    changed.append(metric.encode(now_ms, is_birth=is_birth))
                    shows(metric.point.name, value)
            if is_birth and not device:
                self._seq = 0
                changed += [_BD_SEQ, Metric(name=REBIRTH, datatype=DataType.BOOLEAN, boolean_value=False)]
            if changed or is_birth:
                kind = MessageType(("D" if device else "N") + ("BIRTH" if is_birth else "DATA"))
                payload = Payload(timestamp=now_ms, seq=self._seq, metrics=changed)
                messages.append((self._address.topic(kind, device), encode_payload(payload)))
                self._seq = (self._seq + 1) % 256
        self._written.clear()
        return messages

    def _on_command(self, delivery: Delivery) -> None:
        metrics = self._devices.get("".join(delivery.topic.split("/")[4:]), {})
        for command in decode_payload(delivery.payload).metrics:
            self._needs_births |= command.name == REBIRTH
            if (metric := metrics.get(command.name or "") or self._by_alias.get(command.alias)) is not None:
                value = read_value(command, metric.definition.datatype)
                write_metric(value, metric.definition)  # raises for a value of another type
                metric.value = value
                self._written.add(metric)
        self._wake.set()


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the edge nodes of a site (a `SiteSimulator`)."""
    await _simulate(plant.site, plant.clock, plant.step_ns / 1e9, plant.witness.shows, lambda _line: None)


async def simulate_for(site: Site, for_s: float | None) -> None:
    """Simulate the edge nodes of a site until a signal arrives or `for_s` has passed."""
    await run_until_stopped(
        _simulate(site, SystemClock(), 1.0, lambda _name, _value: None, echo), for_s=for_s
    )


async def _simulate(
    site: Site, clock: Clock, step_s: float, shows: Callable[[str, Value], None], log: Callable[[str], None]
) -> None:
    nodes: list[tuple[SparkplugLink, SimulatedNode]] = []
    async with contextlib.AsyncExitStack() as stack:
        for name, spec in site.links.items():
            if not isinstance(link := spec.model, SparkplugLink):
                continue
            broker = link.url.address
            if link.proxy is not None or local_address(broker) is None:
                raise ConfigError(
                    f"links.{name}.url: found {link.url}, expected a broker on this machine, such as "
                    "mqtt://127.0.0.1, so that no real host receives simulated values"
                )
            is_own = await stack.enter_async_context(local_broker(broker.host, broker.port))
            plans: dict[Address, list[DevicePlan]] = {}
            for plan in map(plan_device, site.devices_of(name)):
                plans.setdefault(plan.model.address, []).append(plan)
            nodes += [(link, SimulatedNode(address, devices, clock)) for address, devices in plans.items()]
            verb = "listening on" if is_own else "publishing at"
            log(f"{verb} {broker}: {format_count(len(plans), 'edge node')} of {name}")
        if not nodes:
            raise ConfigError("found no device on a link with driver: sparkplug, expected at least one")
        tasks = [asyncio.create_task(node.run(link, step_s, shows)) for link, node in nodes]
        try:
            await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
