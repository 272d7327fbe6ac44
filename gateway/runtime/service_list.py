"""The services of a gateway, in the order in which they start.

A new one is a class that inherits `Service`, or `FlowService` where it is told of values, and an entry here.
Its module is imported where it is made: a site without the service never loads it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from gateway.aio.control_socket import SOCKET
from gateway.api.http import HttpServer
from gateway.api.http_commands import HttpCommands
from gateway.api.http_service import HttpService
from gateway.core.service import Service
from gateway.disk.state_directory import console_socket, store_socket
from gateway.pipeline.bridges.bridges import Bridges
from gateway.runtime.ports import Ports
from gateway.runtime.servers import Servers
from gateway.runtime.services import ServiceKind
from gateway.runtime.uplinks import Uplinks

if TYPE_CHECKING:
    from gateway.api.management.configuration_setup import ConfigurationPorts
    from gateway.api.management.operation import OperationPorts
    from gateway.api.management.system import SystemPorts
    from gateway.cluster.rule_guards import RuleGuards


def _http(ports: Ports) -> Service[Any]:
    return HttpService(
        lambda listen: HttpServer(
            ports.status,
            host=listen.host,
            port=listen.port,
            history=ports.history,
            explain=ports.explain,
            operators=ports.operators,
            control=ports.state / SOCKET,
            commands=HttpCommands(ports.commands, clock=ports.clock, launch=ports.supervisor.launch),
            others=ports.answer,
            time_zone=lambda: ports.site().time_zone,
        )
    )


def _management(ports: Ports) -> Service[Any]:
    from gateway.api.management.service import ManagementService
    from gateway.api.routes import Routes

    def configuration() -> ConfigurationPorts:
        from gateway.api.management.configuration_setup import ConfigurationPorts

        return ConfigurationPorts(
            home=ports.configuration,
            main_file=ports.main_file,
            filesystem=ports.filesystem,
            try_out=ports.try_out,
            transaction=ports.transaction(),
            restart_pending=ports.restart_pending,
            restart=ports.restart,
            launch=ports.supervisor.launch,
        )

    def operation() -> OperationPorts:
        from gateway.api.management.operation import OperationPorts

        return OperationPorts(
            status=ports.status, history=ports.history, devices=ports.devices, journal=ports.records
        )

    def system() -> SystemPorts:
        from gateway.api.management.system import SystemPorts

        return SystemPorts(
            gateway=lambda: ports.status.status().gateway,
            configuration=ports.configuration,
            logs=ports.logs,
            launch=ports.supervisor.launch,
            restart=ports.restart,
        )

    return ManagementService(
        socket=console_socket(ports.state),
        routes=lambda worker: Routes(
            ports.status,
            ports.history,
            ports.explain,
            ports.operators,
            worker=worker,
            others=ports.answer,
            time_zone=lambda: ports.site().time_zone,
        ),
        commands=ports.commands,
        hub=ports.hub,
        clock=ports.clock,
        state=ports.state,
        filesystem=ports.filesystem,
        launch=ports.supervisor.launch,
        configuration=configuration,
        operation=operation,
        system=system,
        alarms=ports.alarms,
        notifying=ports.notifying,
        documents=ports.documents,
        storage=ports.storage,
        analysis=ports.analysis,
        restart_pending=ports.restart_pending,
    )


def _uplinks(ports: Ports) -> Service[Any]:
    return Uplinks(
        supervisor=ports.supervisor,
        clock=ports.clock,
        deliveries=ports.deliveries,
        hub=ports.hub,
        commands=ports.commands,
        committed=ports.committed,
        is_settled=ports.is_settled,
        run_in_thread=ports.run_in_thread,
        filesystem=ports.filesystem,
        state=ports.state,
        accept_document=ports.accept_document,
        alarms=ports.alarms,
        shadows=ports.shadows,
        analysis=ports.analysis,
        fleet=ports.fleet,
    )


def _bridges(ports: Ports) -> Service[Any]:
    return Bridges(
        commands=ports.commands, read=ports.read, clock=ports.clock, launch=ports.supervisor.launch
    )


def _servers(ports: Ports) -> Service[Any]:
    return Servers(
        supervisor=ports.supervisor,
        clock=ports.site_clock,
        commands=ports.commands,
        deliveries=ports.deliveries,
        event_log=ports.server_events,
        image=lambda: ports.hub.image,
        state=ports.state,
        history=ports.history,
        devices=ports.devices,
        alarms=ports.alarms,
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
        home=ports.configuration,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
    )


def _storage(ports: Ports) -> Service[Any]:
    from gateway.cluster.storage.service import StorageAccess
    from gateway.pipeline.flow.access_audit import AccessAudit

    return StorageAccess(
        socket=store_socket(ports.state),
        member=ports.member,
        run_in_thread=ports.run_in_thread,
        clock=ports.clock,
        launch=ports.supervisor.launch,
        audit=AccessAudit(ports.filesystem, ports.state / "audit", stem="applications"),
    )


def _cache(ports: Ports) -> Service[Any]:
    from gateway.cluster.cache.service import CacheService

    return CacheService(
        home=ports.configuration,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
    )


def _alarms(ports: Ports) -> Service[Any]:
    from gateway.features.alarms.service import AlarmService

    return AlarmService(
        hub=ports.hub,
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )


def _notify(ports: Ports) -> Service[Any]:
    from gateway.features.alarms.notifications.service import Notifications

    return Notifications(
        alarms=ports.alarms,
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        launch=ports.supervisor.launch,
        publish=ports.publish_alarm,
    )


def _sync(ports: Ports) -> Service[Any]:
    from gateway.features.shadows.service import SyncService
    from gateway.pipeline.plan.kinds import kinds

    async def check(files: Mapping[str, str]) -> Sequence[str]:
        return (await ports.try_out({name: text.encode() for name, text in files.items()})).errors

    return SyncService(
        commands=ports.commands,
        read=ports.read,
        publish=ports.publish_document,
        leads=ports.leads,
        cluster=ports.cluster,
        configuration=ports.configuration,
        check=check,
        kinds=kinds(),
        connection=ports.connection,
        clock=ports.site_clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )


def _analysis(ports: Ports) -> Service[Any]:
    from gateway.features.forecasts.service import Analysis

    return Analysis(
        history=ports.history,
        read=ports.read,
        publish=ports.publish_document,
        connection=ports.connection,
        launch=ports.supervisor.launch,
    )


def _windows(ports: Ports) -> Service[Any]:
    from gateway.pipeline.windows.filling import WindowFilling

    return WindowFilling(ports.windows, ports.history)


def _documents(ports: Ports) -> Service[Any]:
    from gateway.features.documents.service import Documents
    from gateway.pipeline.plan.document_kinds import DocumentKinds

    return Documents(
        journal=ports.journal,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        types=DocumentKinds(),
        publish=ports.publish_document,
    )


def _fleet(ports: Ports) -> Service[Any]:
    from gateway.fleet.service import FleetService

    return FleetService(
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        run_in_thread=ports.run_in_thread,
        publish=ports.publish_document,
        member=ports.member,
    )


SERVICES: Final = (
    ServiceKind(
        name="history",
        section=lambda compiled: compiled.site.journal,
        make=lambda ports: ports.history,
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
    ServiceKind(name="uplinks", section=lambda compiled: compiled, make=_uplinks, outlives_links=True),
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
