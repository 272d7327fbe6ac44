"""The services of a gateway, in the order in which they start.

A new one is a class that inherits `Service`, or `FlowService` where it is told of values, and an entry here.
Its module is imported where it is made: a site without the service never loads it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from gateway.aio.control_socket import SOCKET
from gateway.api.http import HttpServer
from gateway.api.http_commands import HttpCommands
from gateway.api.http_service import HttpService
from gateway.api.ports import Configuration, Devices, Ports, UplinkMessages
from gateway.cluster.api import ClusterSource
from gateway.core.alarms import Alarms
from gateway.core.service import Service
from gateway.disk.state_directory import console_socket, store_socket
from gateway.features.explain.service import ExplainService
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.recent_logs import RecentLogs
from gateway.pipeline.status.status import Status
from gateway.runtime.control_routes import ControlRoutes
from gateway.runtime.core import Core
from gateway.runtime.servers import Servers
from gateway.runtime.services import ServiceKind, Services
from gateway.runtime.uplinks import Uplinks

if TYPE_CHECKING:
    from gateway.api.management.configuration_setup import ConfigurationPorts
    from gateway.api.management.operation import OperationPorts
    from gateway.api.management.system import SystemPorts
    from gateway.cluster.rule_guards import RuleGuards


def _named(ports: Ports, name: str) -> object:
    return ports.host(Services).named(name)


def _http(ports: Ports) -> Service[Any]:
    return HttpService(
        lambda listen: HttpServer(
            ports.host(Status),
            host=listen.host,
            port=listen.port,
            history=ports.host(HistoryService),
            explain=ExplainService(ports),
            operators=ports.host(ManualOverrides),
            control=ports.state / SOCKET,
            commands=HttpCommands(
                ports.host(CommandDispatcher), clock=ports.clock, launch=ports.supervisor.launch
            ),
            others=ports.host(ControlRoutes).answer,
            time_zone=lambda: ports.site().time_zone,
        )
    )


def _management(ports: Ports) -> Service[Any]:
    from gateway.api.management.service import ManagementService
    from gateway.api.routes import Routes

    def configuration() -> ConfigurationPorts:
        from gateway.api.management.configuration_setup import ConfigurationPorts

        return ConfigurationPorts(
            home=ports.host(Configuration).directory,
            main_file=ports.host(Configuration).main_file,
            filesystem=ports.filesystem,
            try_out=ports.host(Configuration).try_out,
            transaction=ports.host(Configuration).transaction(),
            restart_pending=ports.host(Configuration).restart_pending,
            restart=ports.host(Configuration).restart,
            launch=ports.supervisor.launch,
        )

    def operation() -> OperationPorts:
        from gateway.api.management.operation import OperationPorts

        return OperationPorts(
            status=ports.host(Status),
            history=ports.host(HistoryService),
            devices=ports.host(Devices),
            journal=ports.host(Journal),
        )

    def system() -> SystemPorts:
        from gateway.api.management.system import SystemPorts

        return SystemPorts(
            gateway=lambda: ports.host(Status).status().gateway,
            configuration=ports.host(Configuration).directory,
            logs=ports.host(RecentLogs),
            launch=ports.supervisor.launch,
            restart=ports.host(Configuration).restart,
        )

    return ManagementService(
        socket=console_socket(ports.state),
        routes=lambda worker: Routes(
            ports.host(Status),
            ports.host(HistoryService),
            ExplainService(ports),
            ports.host(ManualOverrides),
            worker=worker,
            others=ports.host(ControlRoutes).answer,
            time_zone=lambda: ports.site().time_zone,
        ),
        commands=ports.host(CommandDispatcher),
        hub=ports.host(Hub),
        clock=ports.clock,
        state=ports.state,
        filesystem=ports.filesystem,
        launch=ports.supervisor.launch,
        configuration=configuration,
        operation=operation,
        system=system,
        alarms=partial(ports.service, Alarms),
        notifying=partial(_named, ports, "notify"),
        documents=partial(_named, ports, "documents"),
        storage=partial(_named, ports, "storage"),
        analysis=partial(_named, ports, "analyze"),
        restart_pending=ports.host(Configuration).restart_pending,
    )


def _bridges(ports: Ports) -> Service[Any]:
    return Bridges(
        commands=ports.host(CommandDispatcher),
        read=ports.read,
        clock=ports.clock,
        launch=ports.supervisor.launch,
    )


def _servers(ports: Ports) -> Service[Any]:
    return Servers(
        supervisor=ports.supervisor,
        clock=ports.site_clock,
        commands=ports.host(CommandDispatcher),
        deliveries=ports.host(Deliveries),
        event_log=ports.host(Core).server_events,
        image=lambda: ports.host(Hub).image,
        state=ports.state,
        history=ports.host(HistoryService),
        devices=ports.host(Devices),
        alarms=partial(ports.service, Alarms),
    )


def _cluster(ports: Ports) -> Service[Any]:
    from gateway.cluster.embedded.service import EmbeddedMember

    cached: tuple[object, RuleGuards] | None = None  # with the configuration that they were made for

    def guards() -> RuleGuards | None:
        nonlocal cached
        site = ports.site()
        if site.sites is None or site.storage is None or site.storage.engine != "embedded":
            return None
        if cached is None or cached[0] is not site:
            from gateway.cluster.rule_guards import RuleGuards

            cached = site, RuleGuards(site.sites.section.rules, site.site)
        return cached[1]

    return EmbeddedMember(
        guards=guards,
        home=ports.host(Configuration).directory,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
    )


def _storage(ports: Ports) -> Service[Any]:
    from gateway.cluster.storage.service import StorageAccess, StoreMember
    from gateway.pipeline.flow.access_audit import AccessAudit

    return StorageAccess(
        socket=store_socket(ports.state),
        member=partial(ports.service, StoreMember),
        run_in_thread=ports.run_in_thread,
        clock=ports.clock,
        launch=ports.supervisor.launch,
        audit=AccessAudit(ports.filesystem, ports.state / "audit", stem="applications"),
    )


def _cache(ports: Ports) -> Service[Any]:
    from gateway.cluster.cache.service import CacheService

    return CacheService(
        home=ports.host(Configuration).directory,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
    )


def _alarms(ports: Ports) -> Service[Any]:
    from gateway.features.alarms.service import AlarmService

    return AlarmService(
        hub=ports.host(Hub),
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )


def _notify(ports: Ports) -> Service[Any]:
    from gateway.features.alarms.notifications.service import Notifications

    return Notifications(
        alarms=partial(ports.service, Alarms),
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        launch=ports.supervisor.launch,
        publish=partial(ports.host(UplinkMessages).publish, is_urgent=True),
    )


def _sync(ports: Ports) -> Service[Any]:
    from gateway.features.shadows.service import SyncService
    from gateway.pipeline.plan.kinds import kinds

    def cluster() -> ClusterSource | None:
        sources = ports.services(ClusterSource, running_only=False)
        return sources[-1] if sources and sources[-1].view().state != "stopped" else None

    async def check(files: Mapping[str, str]) -> Sequence[str]:
        return (
            await ports.host(Configuration).try_out({name: text.encode() for name, text in files.items()})
        ).errors

    return SyncService(
        commands=ports.host(CommandDispatcher),
        read=ports.read,
        publish=ports.host(UplinkMessages).publish,
        leads=ports.host(Services).leads,
        cluster=cluster,
        configuration=ports.host(Configuration).directory,
        check=check,
        kinds=kinds(),
        connection=ports.host(UplinkMessages).connection,
        clock=ports.site_clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )


def _analysis(ports: Ports) -> Service[Any]:
    from gateway.features.forecasts.service import Analysis

    return Analysis(
        history=ports.host(HistoryService),
        read=ports.read,
        publish=ports.host(UplinkMessages).publish,
        connection=ports.host(UplinkMessages).connection,
        launch=ports.supervisor.launch,
    )


def _windows(ports: Ports) -> Service[Any]:
    from gateway.pipeline.windows.filling import WindowFilling

    return WindowFilling(lambda: ports.host(Core).windows, ports.host(HistoryService))


def _documents(ports: Ports) -> Service[Any]:
    from gateway.features.documents.service import Documents
    from gateway.pipeline.plan.document_kinds import DocumentKinds

    return Documents(
        journal=ports.host(Configuration).journal,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        types=DocumentKinds(),
        publish=ports.host(UplinkMessages).publish,
    )


def _fleet(ports: Ports) -> Service[Any]:
    from gateway.cluster.storage.service import StoreMember
    from gateway.fleet.service import FleetService

    return FleetService(
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        publish=ports.host(UplinkMessages).publish,
        member=partial(ports.service, StoreMember),
    )


SERVICES: Final = (
    ServiceKind(
        name="history",
        section=lambda compiled: compiled.site.journal,
        make=lambda ports: ports.host(HistoryService),
        outlives_links=True,
    ),
    ServiceKind(
        name="http",
        section=lambda compiled: compiled.site.http,
        make=_http,
        outlives_links=True,
        is_vital=True,
    ),
    ServiceKind(name="management", section=lambda compiled: compiled, make=_management, outlives_links=True),
    ServiceKind(
        name="uplinks",
        section=lambda compiled: compiled,
        make=lambda ports: ports.host(Uplinks),
        outlives_links=True,
    ),
    ServiceKind(name="alarms", section=lambda compiled: compiled.alarms, make=_alarms, outlives_links=True),
    ServiceKind(
        name="notify",
        section=lambda compiled: None if compiled.site.notify is None else compiled.site,
        make=_notify,
        outlives_links=True,
    ),
    ServiceKind(name="sync", section=lambda compiled: compiled.sync, make=_sync, outlives_links=True),
    ServiceKind(name="analyze", section=lambda compiled: compiled.site.analyze, make=_analysis),
    ServiceKind(name="windows", section=lambda compiled: compiled.windows, make=_windows),
    # Links to devices start here, and end before those above.
    ServiceKind(name="bridges", section=lambda compiled: compiled.bridges, make=_bridges),
    ServiceKind(name="servers", section=lambda compiled: compiled, make=_servers),
    ServiceKind(name="cache", section=lambda compiled: compiled.site.cache, make=_cache, reads_files=True),
    ServiceKind(  # behind the copy, which answers for keys where there is one
        name="cluster",
        section=lambda compiled: compiled.site.cluster,
        make=_cluster,
        comes_at_start=True,
        reads_files=True,
    ),
    ServiceKind(
        name="storage",
        section=lambda compiled: None if compiled.site.storage is None else (compiled.site, compiled.files),
        make=_storage,
    ),
    ServiceKind(name="documents", section=lambda compiled: compiled.site.documents, make=_documents),
    ServiceKind(name="fleet", section=lambda compiled: compiled.site.fleet, make=_fleet),
)
