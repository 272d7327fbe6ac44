"""What operators look at and do: tags, their past, commands, links, the machine."""

from __future__ import annotations

from pathlib import Path

import msgspec

from gateway.aio.threads import Worker
from gateway.api.management.commands import ManualCommands
from gateway.api.management.history import HistoryResource
from gateway.api.management.journal import JournalResource
from gateway.api.management.links import LinkResource
from gateway.api.management.machine import MachineResource
from gateway.api.management.status_routes import StatusRoutes
from gateway.api.management.tag_changes import ChangeLog
from gateway.api.route import Route
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.views.history import HistorySource
from gateway.pipeline.views.source import StatusSource


class OperationPorts(msgspec.Struct, frozen=True, kw_only=True):
    """What the running gateway offers for it: see `gateway.runtime.ports`."""

    status: StatusSource
    history: HistorySource
    devices: DeviceReader
    journal: Journal


def operation_routes(
    ports: OperationPorts,
    *,
    status: StatusRoutes,
    commands: CommandDispatcher,
    hub: Hub,
    clock: Clock,
    state: Path,
    worker: Worker,
) -> tuple[Route, ...]:
    """`worker`: for what blocks."""
    return (
        *ManualCommands(commands, image=lambda: hub.image, clock=clock).routes(),
        *ChangeLog(state, worker).routes(),
        *HistoryResource(ports.history).routes(),
        *LinkResource(ports.status, ports.devices, frames=status, hub=hub, clock=clock).routes(),
        *JournalResource(ports.journal, ports.status, status=status, worker=worker).routes(),
        *MachineResource(state, clock=clock, worker=worker).routes(),
    )
