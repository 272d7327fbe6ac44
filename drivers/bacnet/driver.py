"""The driver that reads and writes the devices of one BACnet/IP link."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from drivers.bacnet.link_plan import LinkPlan, Target
from drivers.bacnet.neighbours import Neighbours
from drivers.bacnet.network import AcknowledgeLater, Network
from drivers.bacnet.reader import Reader, RequestSize, first_problem
from drivers.bacnet.remote import RemoteDevice, make_network
from drivers.bacnet.routed_line import RoutedLines
from drivers.bacnet.subscribed_values import WAITING_MAX
from drivers.bacnet.subscriptions import Subscriptions
from drivers.bacnet.values import Sample
from drivers.bacnet.wire.frames import Address
from drivers.bacnet.wire.services import IAm, Notification
from drivers.bacnet.writing import Writer
from gateway.core import quality as q
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.connection import ClientConnection
from gateway.kit.device_health import DeviceHealth
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.line_queue import LineQueue
from gateway.kit.polling import OnReading, Polling, Reading
from gateway.kit.writes.commands import CommandExecutor, command_limits

COMMANDS, SELECTIONS = command_limits("bacnet", "devices")
COMMANDS_AT_ONCE: Final = 16
NOTIFICATIONS: Final = QueueLimit(
    noun="bacnet_notifications",
    unit="notifications",
    what="COV notifications that wait while the storage accepts nothing",
    beyond="the oldest is discarded, and the value is read again",
    lost="dropped",
    labels=("link",),
)


class BacnetDriver:
    """The `LinkDriver` for one BACnet/IP link."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        self.network: Final = make_network(parts.model, clock)
        self.network.on_i_am = self._on_i_am
        self.network.on_notification = self._on_notification
        self.frames: Final = self.network.frames
        self.remotes: Final[dict[str, RemoteDevice]] = {}
        self._parts: Final = parts
        self._ignored: Final = IgnoredInput(parts.link.name, clock)
        self._connection: Final = ClientConnection(
            parts.link.name, parts.model.peer(), self._open, clock=clock
        )
        self._names: Final[dict[int, list[str]]] = {}  # by device instance
        self._readers: Final[dict[Layout, Reader]] = {}
        self._subscriptions: Final[dict[str, Subscriptions]] = {}
        self._lines: Final[dict[str, LineQueue]] = {}  # of the devices behind routers
        self._sizes: Final[dict[str, list[RequestSize]]] = {}  # by device, one for each group of tags
        devices, watches, lines = {}, {}, RoutedLines(clock)
        neighbours = Neighbours(self.remotes, self.read_now, parts.model.timeout_ns)
        for name, device in parts.devices.items():
            remote = self.remotes[name] = RemoteDevice(device.model, self.network, lines, clock)
            remote.on_change = partial(self._on_change, name)
            remote.on_binding = neighbours.on_binding
            health = devices[name] = DeviceHealth(name, demote=device.model.demote)
            health.identity = remote.identity
            self._names.setdefault(device.model.instance, []).append(name)
            for group in device.polled:
                self._readers[group.layout] = Reader(group.items, remote, self._new_size(name, clock), clock)
            if (subscribed := device.subscribed) is not None:
                size = self._new_size(name, clock)
                subscriptions = self._subscriptions[name] = Subscriptions(
                    device, subscribed, remote=remote, size=size, health=health, sink=sink, clock=clock
                )
                watches[subscribed.layout] = subscriptions.values.batcher.watches
        self._polling: Final = Polling.of_requests(
            parts.periods_ns, self._scan, sink=sink, clock=clock, devices=devices, lines=lambda: self._lines,
            limits={layout: group.limits for layout, group in parts.groups.items()},
        )  # fmt: skip
        self._commands: Final = CommandExecutor(
            Writer(self.remotes, watches | self._polling.watches, self._read_written, clock),
            parts.targets,
            at_once=dict.fromkeys(devices, COMMANDS_AT_ONCE),
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
        )
        self.read_named = self.read_tags
        self.scan_again = self._polling.scan_again
        self.execute = self._commands.execute
        self.validate_command = self._commands.validate_command
        self.written_value = self._commands.written_value

    def _new_size(self, device: str, clock: Clock) -> RequestSize:
        size = RequestSize(self.remotes[device].model.max_objects, clock)
        self._sizes.setdefault(device, []).append(size)
        return size

    async def run(self) -> None:
        """Open the port and serve the devices until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._connection.keep_open(self._on_open))
            await self._connection.first_attempt()
            tasks.create_task(self._polling.run())
            for subscriptions in self._subscriptions.values():
                tasks.create_task(subscriptions.run())
                tasks.create_task(subscriptions.serve_named_reads())

    @asynccontextmanager
    async def _open(self) -> AsyncIterator[Network]:
        with self.network:
            yield self.network

    async def _on_open(self, _network: Network) -> None:
        for name in self.remotes:
            self.read_now(name)
        await asyncio.Event().wait()

    def read_now(self, device: str) -> None:
        """Read all tags of a device, even if it is demoted. Implements `OnDemandDriver`."""
        self._polling.devices[device].retry_at_ns = 0
        self._polling.read_now(device)
        if device in self._subscriptions:
            self._subscriptions[device].read_now()

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Read only these tags, polled or subscribed. Implements `TagReader` and `NamedReader`."""
        self._polling.read_tags(device, tags)
        if device in self._subscriptions:
            self._subscriptions[device].read_tags(tags)

    def _read_written(self, target: Target) -> None:
        """Read the tags of a written object, whose present value and priorities change together."""
        device, written = self._parts.devices[target.layout.device], target.reference.object
        items = (item for group in (*device.polled, device.subscribed) if group for item in group.items)
        self._polling.devices[device.name].retry_at_ns = 0  # it has just confirmed a write
        self.read_tags(device.name, [item.tag for item in items if item.reference.object == written])

    def offline_reason(self, device: str) -> str:
        """Return why the device cannot accept commands, or an empty string if it can."""
        remote = self.remotes[device]
        return "" if remote.address else remote.problem or "the device has not been found yet"

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of the queues."""
        every = self._subscriptions.values()
        waiting = max((len(subscriptions.values.waiting) for subscriptions in every), default=0)
        discarded = sum(subscriptions.values.discarded for subscriptions in every)
        return *self._commands.levels(), NOTIFICATIONS.at(waiting, WAITING_MAX, discarded)

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status. It is up while at least one device responds."""
        counts = self.network.counters
        wire = WireCounts(
            requests=counts["requests"],
            errors=counts["errors"] + counts["malformed"] + counts["send_errors"],
            timeouts=counts["timeouts"],
            late=counts["late_responses"],
        )
        report = self._polling.report(self._connection, wire)
        if not report.is_up:
            return report
        every = self._subscriptions.values()
        found = sum(remote.address is not None for remote in self.remotes.values())
        report = msgspec.structs.replace(
            report,
            warning="; ".join(filter(None, [self._warning(), report.warning])),
            points_read=report.points_read
            + sum(subscriber.values.batcher.values_taken for subscriber in every),
            counters={
                "devices found": found,
                "COV subscriptions": sum(len(subscriber.live) for subscriber in every),
                **report.counters,
            },
        )
        discarded = sum(subscriber.values.discarded for subscriber in every)
        example = "COV notifications were dropped, because the storage was full"
        self._ignored.follow("dropped notifications", example, total=discarded)
        report = self._ignored.apply_to(report)
        if outdated := sum(subscriber.outdated for subscriber in every):
            counters = {**report.counters, "outdated notifications": outdated}
            report = msgspec.structs.replace(report, counters=counters)
        if found or not self._parts.layouts:
            return report
        problems = (f"{name}: {remote.problem}" for name, remote in self.remotes.items() if remote.problem)
        if problem := self.network.registration_problem or next(problems, ""):
            return msgspec.structs.replace(
                report, state=LinkState.DOWN, reason=f"no device responds; {problem}"
            )
        return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason="looking for the devices")

    def _warning(self) -> str:
        if self.network.registration_problem:
            return self.network.registration_problem
        found = {name: remote for name, remote in self.remotes.items() if remote.address}
        warnings = chain(
            ((name, remote.warning) for name, remote in found.items()),
            ((name, one.warning) for name, one in self._subscriptions.items() if name in found),
            ((name, size.warning) for name in found for size in self._sizes.get(name, ())),
        )
        return next((f"{name}: {warning}" for name, warning in warnings if warning), "")

    def _on_i_am(self, address: Address, i_am: IAm) -> None:
        for name in self._names.get(i_am.instance, ()):
            remote = self.remotes[name]
            if remote.on_i_am(address):
                self.read_now(name)
            elif name in self._subscriptions and remote.is_source(address):
                self._subscriptions[name].on_i_am()

    def _on_notification(
        self, address: Address, notification: Notification, invoke_id: int | None
    ) -> AcknowledgeLater | bool:
        for name in self._names.get(notification.device, ()):
            subscriptions = self._subscriptions.get(name)
            if subscriptions is not None and subscriptions.on_notification(address, notification, invoke_id):
                return subscriptions.values.acknowledge_when_stored
        return False

    def _on_change(self, device: str) -> None:
        remote = self.remotes[device]
        self._polling.set_mode(device, remote.halted)
        if remote.line is None:
            self._lines.pop(device, None)
        else:
            self._lines[device] = remote.line.queue

    async def _scan(self, layout: Layout, named: tuple[int, ...] | None, take: OnReading) -> None:
        if self._connection.state is not LinkState.UP:
            raise LinkError(self._connection.reason_down)
        reasons: dict[int, str] = {}

        def accept(columns: Sequence[int], samples: Sequence[Sample], at_ns: int) -> None:
            values, qualities, texts = zip(*samples, strict=True)
            if any(texts):
                reasons.update((column, text) for column, text in zip(columns, texts, strict=True) if text)
            quality = qualities if any(qualities) else q.GOOD
            take(Reading(columns=columns, values=values, quality=quality, monotonic_ns=at_ns))

        reader = self._readers[layout]
        await (reader if named is None else reader.only(named)).read(accept)
        reason = first_problem(reader.items, reasons)
        if not reason and layout.device in self._subscriptions:
            reason = self._subscriptions[layout.device].reason
        if reason and named is None:
            take(Reading(columns=(), values=(), reason=reason))
