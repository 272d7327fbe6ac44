"""The services of a gateway in the order in which they start: its own, and those of features."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

from gateway.api.http_service import HttpService
from gateway.api.management.service import ManagementService
from gateway.api.ports import Ports
from gateway.change import restart_state
from gateway.config.plugins.features import InstalledFeature, features
from gateway.core.errors import GatewayError
from gateway.core.feature import ServiceEntry, Stage
from gateway.core.pair.duty import OutputGate
from gateway.core.service import Service
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.site_problems import SiteProblems
from gateway.pipeline.views.source import Status
from gateway.runtime import orphaned_backlog
from gateway.runtime.attached_service import ServiceKind
from gateway.runtime.connections.servers import Servers
from gateway.runtime.connections.uplinks import Uplinks
from gateway.runtime.core import Core
from gateway.shipped_features import SHIPPED_FEATURES

_BUILTIN_PARTS: Final = ("deliveries", "surroundings", "process", restart_state.NAME, orphaned_backlog.NAME)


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
    core = ports.host(Core)
    return Servers(
        ports, addresses=core.addresses, earlier_events=core.earlier_events, event_log=core.server_events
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
        make=lambda _ports: SiteProblems(),
    ),
    ServiceKind(
        name="ratios",
        section=lambda compiled: compiled.site.undecided_ratios() or None,
        make=lambda _ports: SiteProblems(),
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


def feature_services(*, taken: Iterable[str]) -> Mapping[Stage, list[ServiceKind]]:
    """Return the services of all features by stage. `taken` has the names of the gateway's own services."""
    stages: dict[Stage, list[ServiceKind]] = {stage: [] for stage in Stage}
    names = {*taken, *_BUILTIN_PARTS, *Status.__struct_fields__}
    names.update(entry.name for feature in _builtin_features() for entry in feature.declared.services)
    for feature in features().usable:
        package = "" if feature.package in SHIPPED_FEATURES else feature.name
        for entry in feature.declared.services:
            is_clash = bool(package) and entry.name in names
            names.add(entry.name)
            kind = ServiceKind(
                name=f"{entry.name} of feature {feature.name}" if is_clash else entry.name,
                section=partial(_settings, feature, entry),
                make=partial(_reject_name_clash, entry) if is_clash else partial(_create, feature, entry),
                outlives_links=entry.stage is Stage.BEFORE_LINKS,
                comes_at_start=entry.needs_restart,
                reads_files=entry.reads_files,
                leftovers=entry.leftovers,
                installed_feature=package,
            )
            stages[entry.stage].append(kind)
    return stages


def _builtin_features() -> list[InstalledFeature]:
    return [feature for feature in features().usable if feature.package in SHIPPED_FEATURES]


def _settings(feature: InstalledFeature, entry: ServiceEntry, compiled: CompiledSite) -> object:
    """Return the settings to pass to the service, or None if the site does not use it."""
    section = compiled.site.specs.get(entry.section)
    if entry.section and section is None:
        return None
    if entry.settings:
        return feature.load(entry.settings)(compiled)
    return section if entry.section else compiled.plans.get(feature.name)


def _create(feature: InstalledFeature, entry: ServiceEntry, ports: Ports) -> Service[Any]:
    service: Service[Any] = feature.load(entry.create)(ports)
    if Service not in type(service).__mro__:
        raise GatewayError(f"{entry.create}: found {type(service).__name__}, expected a subclass of Service")
    return service


def _reject_name_clash(entry: ServiceEntry, _ports: Ports) -> Service[Any]:
    raise GatewayError(f"the name '{entry.name}' is already used by another part of the gateway")
