"""Starts and stops server links, and keeps unchanged ones running across reloads."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial
from typing import Final

import msgspec

from gateway.aio.server.listener_bound import CONNECTIONS
from gateway.api.ports import Devices, Ports
from gateway.core.alarms import Alarms, AlarmServer, FaultReportingDriver, ReportedAlarms
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.command import Command, CommandResult
from gateway.core.contracts.gated_driver import UsesGate
from gateway.core.driver import (
    AdaptingServer,
    CompiledServer,
    EventFeed,
    KeepsFiles,
    LinkReport,
    PointServer,
    ReadsDevices,
    ReadsHistory,
)
from gateway.core.frames import FrameLog
from gateway.core.health.components import Component
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.point import Layout
from gateway.core.ports import LogsEvents, ServerEventLog
from gateway.core.quality import BAD, CONFIG_FAULT
from gateway.core.service import ServiceHealth
from gateway.core.snapshot import Snapshot
from gateway.core.values.written_values import UsesWrittenValues, WrittenValues
from gateway.pipeline.bridges.bridged_commands import BridgedCommandService
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.earlier_events import EarlierEvents
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.service import FlowService, Subscription
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.subscriptions import consumer_name
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.reports import Reports
from gateway.pipeline.views.source import LimitStatus, ServerStatus
from gateway.runtime.connections.failed_driver import FailedServer
from gateway.runtime.connections.link_components import server_component
from gateway.runtime.connections.link_monitor import is_up

_log = logging.getLogger("gateway.links")

STOP_S: Final = 0.8  # stop timeout of one server


class Server(msgspec.Struct):
    """A running server link."""

    parts: CompiledServer
    driver: PointServer
    alarms: Alarms | None = None  # the alarms that the server exposes

    @property
    def task(self) -> str:
        """The name of the server's supervisor task."""
        return f"server {self.parts.link.name}"

    @property
    def feeds_by_consumer(self) -> dict[str, EventFeed]:
        """The event feed of each client group, keyed by its `consumer_name`."""
        return {consumer_name(self.parts.link.name, group): feed for group, feed in self.driver.feeds.items()}


class Servers(FlowService[CompiledSite]):
    """All servers of a running gateway."""

    def __init__(
        self,
        ports: Ports,
        *,
        addresses: ServedAddresses,
        earlier_events: EarlierEvents,
        event_log: ServerEventLog,
    ) -> None:
        self._ports: Final = ports
        self._supervisor: Final = ports.supervisor
        self._clock: Final = ports.site_clock
        self._dispatcher: Final = ports.host(CommandDispatcher)
        self._commands: Final[dict[str, BridgedCommandService]] = {}  # by link name
        self._deliveries: Final = ports.host(Deliveries)
        self._addresses: Final = addresses
        self._earlier_events: Final = earlier_events
        self._event_log: Final = event_log
        self._hub: Final = ports.host(Hub)
        self._state: Final = ports.state
        self._history: Final = ports.host(HistoryService)
        self._devices: Final = ports.host(Devices)
        self._gate: Final = ports.host(OutputGate)
        self._written: Final = ports.host(WrittenValues)
        self._running: dict[str, Server] = {}
        self._reports: Final = Reports()

    @property
    def running(self) -> Mapping[str, Server]:
        """The running servers, by link name."""
        return self._running

    def point_servers(self) -> dict[str, PointServer]:
        """Return the drivers of the running servers, by link name."""
        return {name: server.driver for name, server in self._running.items()}

    # Life cycle

    def connect(self, section: CompiledSite) -> Iterable[Subscription]:
        """Return no subscriptions: events that clients must not miss are delivered through the journal."""
        for name in self._commands.keys() - section.servers.keys():
            del self._commands[name]
        for name in section.servers:
            doubt = partial(self._addresses.rejection_reason, name)
            commands = self._commands.setdefault(name, BridgedCommandService(self._dispatcher, doubt))
            commands.set(section.bridges.inverses)
        for name, server in self._running.items():
            # now, because the next record that it takes may already have the new names
            if server.driver.feeds and isinstance(server.driver, AdaptingServer) and name in section.servers:
                server.parts = section.servers[name]
                server.driver.adapt(server.parts)
                server.driver.bind(lambda layout: self._snapshot(self._hub.image, layout))
        return ()

    async def start(self, section: CompiledSite) -> None:
        """Start the servers that are not running yet, and bind all servers to the current configuration's
        values.
        """
        image = self._hub.image
        or_bad = cache(partial(self._snapshot, image))
        for name, parts in section.servers.items():
            server = self._running.get(name)
            if server is None:
                driver = self._create_server(parts)
                self._running[name] = Server(parts, driver)
                if isinstance(driver, LogsEvents):
                    driver.use_event_log(self._event_log)
                if isinstance(driver, KeepsFiles):
                    driver.set_state_dir(self._state)
                if isinstance(driver, ReadsHistory):
                    driver.recall_from(self._history)
                if isinstance(driver, ReadsDevices):
                    driver.read_devices_with(self._devices)
                if isinstance(driver, UsesWrittenValues):
                    driver.use_written_values(self._written)
                if self._gate.duty is not Duty.SINGLE and isinstance(driver, UsesGate):
                    driver.use_gate(self._gate)
                alarms: object = self._ports.service(Alarms)
                if isinstance(driver, FaultReportingDriver) and isinstance(alarms, ReportedAlarms):
                    driver.report_faults_to(alarms)
            running_server = self._running[name]
            has_events = bool(running_server.driver.feeds)  # then `connect` has adapted it
            if server is not None and not has_events and isinstance(running_server.driver, AdaptingServer):
                running_server.driver.adapt(parts)
            running_server.driver.bind(or_bad if has_events or self._addresses.warnings else image.snapshot)
            self._attach_alarms(running_server)
            for consumer, feed in running_server.feeds_by_consumer.items():
                if isinstance(feed, DeliveryQueue):
                    self._earlier_events.attach(consumer, feed)
                feed.connect(self._deliveries.lanes_of(consumer))
                self._deliveries.attach(consumer, feed.wake)
            if server is None:
                self._supervisor.spawn(running_server.task, running_server.driver.run)

    def _snapshot(self, image: Image, layout: Layout) -> Snapshot:
        """Return the live values of a layout. Those of held addresses and of replaced layouts are bad."""
        if image.has(layout):
            return image.snapshot(layout)
        snapshot = Snapshot(layout)
        batch = Batch(
            layout=layout,
            values=(None,) * len(layout),
            quality=BAD | CONFIG_FAULT,
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
        )
        snapshot.update(batch, 1)
        return snapshot

    def _attach_alarms(self, server: Server) -> None:
        alarms = self._ports.service(Alarms)
        if alarms is not None and alarms is not server.alarms and isinstance(server.driver, AlarmServer):
            server.driver.serve_alarms(alarms)
            server.alarms = alarms

    def _create_server(self, parts: CompiledServer) -> PointServer:
        try:
            commands = self._commands[parts.link.name]
            return parts.make_server(
                command_service=commands, launch=self._supervisor.launch, clock=self._clock
            )
        # one failing driver must not stop the others; the traceback is logged
        except Exception as error:  # noqa: BLE001
            spec = parts.link
            _log.exception("cannot create the server", extra={"link": spec.name, "driver": spec.driver})
            return FailedServer(spec.model.peer(), f"the driver failed: {type(error).__name__}: {error}")

    def changed(self, section: CompiledSite) -> list[str]:
        """Return the names of the servers that the new configuration removes or changes."""
        return [
            name
            for name, server in self._running.items()
            if name not in section.servers
            or section.servers[name].made_from != server.parts.made_from
            or name in self._addresses.redefined
        ]

    async def release(self, section: CompiledSite) -> int:
        """Stop the `changed` servers, and return their number."""
        changed = self.changed(section)
        for name in changed:
            server = self._running.pop(name)
            await self._supervisor.stop(server.task)
            for consumer in server.feeds_by_consumer:
                self._deliveries.detach(consumer)
                self._earlier_events.detach(consumer)
        return len(changed)

    async def reload(self, section: CompiledSite) -> bool:
        """Apply a new configuration in the same way as `start`. Never needs a restart."""
        await self.start(section)
        return True

    async def stop(self) -> None:
        """Stop all servers concurrently."""
        tasks = [server.task for server in self._running.values()]
        await asyncio.gather(*[self._supervisor.stop(task, timeout_s=STOP_S) for task in tasks])
        for server in self._running.values():
            for consumer in server.feeds_by_consumer:
                self._earlier_events.detach(consumer)

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Pass a command's result to the servers that report it to their clients as an event."""
        for server in self._running.values():
            if isinstance(server.driver, LogsEvents):
                server.driver.on_command_result(command, result)

    # Status reporting

    def frames_of(self, link: str) -> FrameLog | None:
        """Return the frame log of a server link, or None if it has none or is not running."""
        running_server = self._running.get(link)
        return None if running_server is None else running_server.driver.frames

    def status(self) -> tuple[ServerStatus, ...]:
        """Return the status of each server."""
        now_ns = self._clock.monotonic_ns()
        return tuple(
            [
                self._reports.convert_report(
                    server.driver, server.parts.link, now_ns, partial(self._server_status, name, server)
                )
                for name, server in self._running.items()
            ]
        )

    def components(self) -> Iterator[Component]:
        """Yield one component for each server."""
        now_ns = self._clock.monotonic_ns()
        for name, server in self._running.items():
            driver, spec = server.driver, server.parts.link
            levels = self._reports.levels(driver, spec)
            convert = partial(
                server_component, name, task=server.task, levels=levels, feeds=driver.feeds.values()
            )
            component = self._reports.convert_report(driver, spec, now_ns, convert)
            if warning := self._addresses.warnings.get(name):
                component = msgspec.structs.replace(component, warnings=(*component.warnings, warning))
            yield component

    def health(self) -> ServiceHealth:
        """Name the addresses in doubt, the events that are set aside, and the files that cannot be used."""
        warnings = (*self._addresses.doubt_warnings, *self._earlier_events.warnings())
        return ServiceHealth(warnings=warnings, notices=self._earlier_events.notices())

    def summary(self) -> str:
        """Return a summary of how many servers are up, or "" if there are none."""
        now_ns = self._clock.monotonic_ns()
        running = self._running.values()
        up = [
            self._reports.convert_report(server.driver, server.parts.link, now_ns, is_up)
            for server in running
        ]
        return f"servers {sum(up)} of {len(up)} up" if up else ""

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the queue depths and limits of all servers and their event feeds."""
        for server in self._running.values():
            yield from self._reports.levels(server.driver, server.parts.link)
            for consumer in server.feeds_by_consumer:
                yield from self._deliveries.queue_levels(consumer)

    def _server_status(self, name: str, server: Server, report: LinkReport) -> ServerStatus:
        driver = server.driver
        levels = self._reports.levels(driver, server.parts.link)
        clients = next((level for level in levels if level.bound is CONNECTIONS), None)
        return ServerStatus(
            name=name,
            driver=server.parts.link.driver,
            address=report.address,
            state="up" if report.is_up else "down",
            reason=report.reason,
            points=driver.points,
            connections=0 if clients is None else clients.depth,
            connections_limit=0 if clients is None else clients.limit,
            requests_total=report.wire.requests,
            exceptions_total=dict(report.wire.refusals),
            refused_total=0 if clients is None else clients.lost,
            backlog=sum(feed.backlog for feed in driver.feeds.values()),
            limits={
                level.bound.noun.removeprefix(f"{server.parts.link.driver}_server_"): LimitStatus(
                    level.depth, level.limit
                )
                for level in levels
                if level.bound is not CONNECTIONS
            },
            counters=dict(report.counters),
        )
