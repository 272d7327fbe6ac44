"""The services of a gateway in the order in which they start: its own, and those of features."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from gateway.api.http_service import HttpService
from gateway.api.management.service import ManagementService
from gateway.api.ports import Devices, Ports
from gateway.core.alarms import Alarms
from gateway.core.feature import Stage
from gateway.core.pair.duty import OutputGate
from gateway.core.service import Service
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.stopped_mappings import StoppedMappings
from gateway.runtime.attached_service import ServiceKind
from gateway.runtime.connections.servers import Servers
from gateway.runtime.connections.uplinks import Uplinks
from gateway.runtime.core import Core
from gateway.runtime.feature_services import feature_services


def _bridges(ports: Ports) -> Service[Any]:
    return Bridges(
        commands=ports.host(CommandDispatcher),
        read=ports.read,
        device_has=ports.host(WrittenValues).device_has,
        gate=ports.host(OutputGate),
        clock=ports.clock,
        launch=ports.supervisor.launch,
    )


def _servers(ports: Ports) -> Service[Any]:
    return Servers(
        supervisor=ports.supervisor,
        clock=ports.site_clock,
        commands=ports.host(CommandDispatcher),
        deliveries=ports.host(Deliveries),
        addresses=ports.host(Core).addresses,
        earlier_events=ports.host(Core).earlier_events,
        event_log=ports.host(Core).server_events,
        image=lambda: ports.host(Hub).image,
        state=ports.state,
        history=ports.host(HistoryService),
        devices=ports.host(Devices),
        written=ports.host(WrittenValues),
        gate=ports.host(Core).gate,
        alarms=partial(ports.service, Alarms),
    )


def _windows(ports: Ports) -> Service[Any]:
    from gateway.pipeline.windows.backfill import WindowBackfill

    return WindowBackfill(lambda: ports.host(Core).windows, ports.host(HistoryService))


_FIRST: Final = (
    ServiceKind(
        name="history",
        section=lambda compiled: compiled.site.journal,
        make=lambda ports: ports.host(HistoryService),
        outlives_links=True,
    ),
    ServiceKind(
        name="http",
        section=lambda compiled: compiled.site.http,
        make=HttpService,
        outlives_links=True,
        is_vital=True,
    ),
    ServiceKind(
        name="management", section=lambda compiled: compiled, make=ManagementService, outlives_links=True
    ),
    ServiceKind(
        name="uplinks",
        section=lambda compiled: compiled,
        make=lambda ports: ports.host(Uplinks),
        outlives_links=True,
    ),
)
_AFTER_LINKS: Final = (
    ServiceKind(name="windows", section=lambda compiled: compiled.windows, make=_windows),
    ServiceKind(name="bridges", section=lambda compiled: compiled.bridges, make=_bridges),
    ServiceKind(name="servers", section=lambda compiled: compiled, make=_servers),
    ServiceKind(
        name="mappings",
        section=lambda compiled: compiled.site.stopped_mappings() or None,
        make=lambda _ports: StoppedMappings(),
    ),
)


def service_kinds() -> tuple[ServiceKind, ...]:
    """Return every service that a site can have. Imports none of a feature's modules."""
    stages = feature_services(taken=[kind.name for kind in (*_FIRST, *_AFTER_LINKS)])
    return (
        *_FIRST,
        *stages[Stage.BEFORE_LINKS],
        *stages[Stage.BEFORE_SERVERS],
        *_AFTER_LINKS,
        *stages[Stage.LAST],
    )
