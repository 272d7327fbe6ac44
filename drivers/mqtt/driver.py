"""The driver of one MQTT link."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from operator import attrgetter
from pathlib import Path
from typing import Final

from drivers.mqtt.commands import MqttCommands
from drivers.mqtt.decoding import Decoding
from drivers.mqtt.device import Device
from drivers.mqtt.discovery import Discovery
from drivers.mqtt.duplicates import Duplicates
from drivers.mqtt.gateway_format import GatewayReader
from drivers.mqtt.link_plan import LinkPlan, Target
from drivers.mqtt.routing import Router
from drivers.mqtt.taken_messages import TakenMessages
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.contracts.resume import ResumePositions
from gateway.core.driver import AddDevices, CompiledLink, LinkReport, PastValues
from gateway.core.ports import Receipt, Sink
from gateway.kit.messages.reader import MessageReader, expire_all
from gateway.kit.messages.selection import UNMATCHED, WITHOUT_FIELDS
from gateway.kit.mqtt.subscriber import Delivery, Subscriber
from gateway.kit.writes.commands import CommandExecutor, command_limits

# Limit (MQTT): Commands of one device that wait for the broker or for the device's report.
# Beyond: Further commands wait.
COMMANDS_MAX: Final = 16
COMMANDS, SELECTIONS = command_limits("mqtt", "devices")
_EXPIRY_INTERVAL_S: Final = 0.5


def _values_missing(readers: Sequence[MessageReader | GatewayReader]) -> int:
    return sum(reader.values_missing for reader in readers if isinstance(reader, GatewayReader))


class MqttDriver:
    """Subscribes to the topics of a link's devices, and publishes their commands. Implements `LinkDriver`."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        self.link: Final = parts.link
        self._sink: Final = sink
        self._clock: Final = clock
        self._subscriber: Final = Subscriber(
            parts.link,
            parts.filters,
            sink=sink,
            clock=clock,
            on_messages=self._receive,
            on_connected=self._on_connected,
            on_lost=self._on_lost,
            on_unreadable=self._on_skipped,
        )
        self.frames: Final = self._subscriber.frames
        self.devices: Final[dict[str, Device]] = {}
        self._router: Final[Router] = Router((), on_unreadable=self._subscriber.count_unreadable)
        self._commands: Final[CommandExecutor[Target, None]] = CommandExecutor(
            MqttCommands(parts.model, self._subscriber, self.devices, clock),
            {},
            at_once={},
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            peer="broker",
        )
        self._duplicates: Final = Duplicates(parts.link.name)
        self._taken: Final = TakenMessages(parts.link.name)
        self._readers: list[MessageReader | GatewayReader] = []
        self._lost_reason = "not connected to the broker yet"
        self._is_loss_pending = False  # the tags are not marked as lost yet, because the storage is full
        self._points_read = 0
        self._removed_before = 0  # `values_missing` of the readers that were replaced
        self._decoding: Final = Decoding(
            read=self._on_messages,
            lose=self._lose_devices,
            is_connected=lambda: not self._lost_reason,
            sink=sink,
            clock=clock,
            ignored=self._subscriber.ignored,
        )
        self._discovery: Final = Discovery(
            parts,
            sink=sink,
            clock=clock,
            read=self._on_messages,
            read_availability=self._router.read_availability,
        )
        self._router.last_availability = self._discovery.availability
        self.adapt(parts)

    def adapt(self, parts: CompiledLink | LinkPlan) -> None:
        """Switch to the devices of `parts`. Devices with an unchanged plan keep their state."""
        assert isinstance(parts, LinkPlan)
        known, now_ns = dict(self.devices), self._clock.monotonic_ns()
        self.devices.clear()
        refresh: set[str] = set()  # topics whose retained messages a new or changed device needs
        for name, plan in parts.devices.items():
            device = known.get(name)
            if device is None or device.plan is not plan:
                device = Device(
                    plan,
                    now_ns=now_ns,
                    timestamps=parts.link.model.timestamps,
                    duplicates=self._duplicates,
                    taken=self._taken,
                )
                device.lost_reason = self._lost_reason
                if name in known:
                    device.adopt(known[name], parts.kept_tags.get(name, ()))
                if name in known or not plan.spec.pattern:  # discovery has the messages of its new devices
                    refresh.update(plan.topics())
            self.devices[name] = device
        readers = [source.reader for device in self.devices.values() for source in device.inputs]
        self._removed_before += _values_missing(self._readers) - _values_missing(readers)
        self._readers = readers
        self._discovery.availability.set_patterns(parts.patterns.values())
        self._router.set_devices(self.devices.values())
        self._commands.set_targets(parts.targets, {device: COMMANDS_MAX for device, _ in parts.targets})
        for name, plan in parts.patterns.items():
            if self._discovery.patterns.get(name) is not plan:
                refresh.update(plan.topics())
        self._discovery.adapt(parts)
        self._decoding.set_plans(parts.devices.values(), parts.patterns.values())
        self._subscriber.set_filters(parts.filters, refresh)

    def report_devices_to(self, add_devices: AddDevices) -> None:
        """Set the callback that adds discovered devices. Implements `DeviceDiscoveryDriver`."""
        self._discovery.add_devices = add_devices

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory. Implements `KeepsFiles`."""
        self._subscriber.set_state_dir(state)
        self._duplicates.set_state_dir(state)
        self._discovery.set_state_dir(state)
        self._decoding.set_file(state / "mqtt" / f"{self.link.name}.undecoded")

    def use_positions(self, positions: ResumePositions) -> None:
        """Set the link's resume positions. Implements `ResumingDriver`."""
        self._taken.positions = positions

    def recall_from(self, history: PastValues) -> None:
        """Set the history, which shows what was stored before a crash. Implements `ReadsHistory`."""
        self._duplicates.history = history

    async def run(self) -> None:
        """Receive messages until cancelled."""
        await self._duplicates.load()
        await self._decoding.restore()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._decoding.run())
            await self._discovery.restore(self._decoding.decoded)
            group.create_task(self._discovery.run())
            group.create_task(self._mark_stale_tags())
            group.create_task(self._duplicates.run())
            self._taken.restore()
            try:
                await self._subscriber.run()
            finally:
                self._taken.save()

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's status."""
        for device in self.devices.values():
            device.check_overdue(now_ns)
        counters = {UNMATCHED: self._router.unmatched, WITHOUT_FIELDS: self._router.without_fields}
        counters["duplicates dropped"] = self._duplicates.count
        counters["values that senders removed"] = self._removed_before + _values_missing(self._readers)
        report = self._subscriber.report(
            self.devices.values(),
            points_read=self._points_read,
            counters={name: count for name, count in counters.items() if count},
            warning="; ".join(filter(None, (self._duplicates.warning, self._decoding.warning))),
        )
        return self._discovery.ignored.apply_to(report).with_losses(*self._discovery.warnings)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of each queue."""
        parts = self._subscriber, self._commands, self._discovery, self._decoding
        return tuple(level for part in parts for level in part.levels())

    def offline_reason(self, device: str) -> str:
        """Return why the device cannot accept commands now, or "" if it can."""
        return self.devices[device].offline_reason if device in self.devices else "the device was removed"

    def validate_command(self, command: Command) -> str:
        """Return why the command's value cannot be sent, or "". Implements `ValidatingTarget`."""
        return self._commands.validate_command(command)

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Publish a command once, and wait for the device to report the value."""
        return await self._commands.execute(command, on_sent)

    def _receive(self, deliveries: Sequence[Delivery]) -> list[Receipt]:
        deliveries, waiting = self._decoding.hold(deliveries)
        return self._on_messages(deliveries) + waiting if deliveries else waiting

    def _on_messages(self, deliveries: Sequence[Delivery]) -> list[Receipt]:
        """Store messages together. A redelivery is judged only once those before it count as taken."""
        runs = [list(run) for _, run in groupby(deliveries, attrgetter("is_duplicate"))]
        return [receipt for run in runs or [[]] for receipt in self._store(run)]

    def _store(self, deliveries: Sequence[Delivery]) -> list[Receipt]:
        self._discovery.release()
        self._duplicates.begin()
        held: list[Receipt] = []
        taken: list[Delivery] = []
        batches = self._loss_batches()
        read = self._router.read
        for delivery in deliveries:
            found = read(delivery)
            if found is not None:
                batches += found
                if delivery.qos:
                    taken.append(delivery)
            elif (receipt := self._discovery.offer(delivery)) is not None:  # no device has this topic yet
                held.append(receipt)
        self._points_read += sum([len(batch.values) for batch in batches])
        stored = self._sink.put_all(batches)
        receipts = self._taken.add(taken, stored, self._decoding.has_repeats) if taken else [stored]
        return self._duplicates.finish([*receipts]) + held

    def _lose_devices(self, names: Iterable[str]) -> None:
        if not self._sink.is_blocked():
            wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
            devices = filter(None, map(self.devices.get, names))
            self._sink.put_all([batch for device in devices for batch in device.lose(wall_ns, now_ns)])

    def _on_skipped(self, topic: str, reason: str) -> None:
        self._router.skip(topic, reason)

    def _on_connected(self) -> None:
        self._set_lost_reason("")
        now_ns = self._clock.monotonic_ns()
        for device in self.devices.values():
            device.reachable_ns = now_ns
            device.redeliveries.clear()

    def _on_lost(self, reason: str) -> None:
        self._set_lost_reason(f"no connection to the broker: {reason}")
        for device in self.devices.values():
            if device.gateway_input is not None:
                device.gateway_input.reader.doubt()
            device.offline_ns.clear()  # it may return unnoticed; the broker repeats a retained state
        self._discovery.availability.clear()
        self._is_loss_pending = True
        if not self._sink.is_blocked():
            self._sink.put_all(self._loss_batches())

    def _set_lost_reason(self, reason: str) -> None:
        self._lost_reason = reason
        for device in self.devices.values():
            device.lost_reason = reason

    def _loss_batches(self) -> list[Batch]:
        if not self._is_loss_pending:
            return []
        self._is_loss_pending = False
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        return [batch for device in self.devices.values() for batch in device.lose(wall_ns, now_ns)]

    async def _mark_stale_tags(self) -> None:
        while True:
            await asyncio.sleep(_EXPIRY_INTERVAL_S)
            if self._sink.is_blocked():
                continue
            batches = self._loss_batches()
            batches += expire_all(
                self._readers, self._clock.monotonic_ns(), received_ns=self._clock.wall_ns()
            )
            if batches:
                self._sink.put_all(batches)
