"""Turns the entries of `Feature.services` into services of the gateway."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

from gateway.api.ports import Ports
from gateway.change import restart_state
from gateway.config.plugins.features import InstalledFeature, features
from gateway.core.errors import GatewayError
from gateway.core.feature import ServiceEntry, Stage
from gateway.core.service import Service
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.views.source import Status
from gateway.runtime import orphaned_backlog
from gateway.runtime.attached_service import ServiceKind
from gateway.shipped_features import SHIPPED_FEATURES

_BUILTIN_PARTS: Final = ("deliveries", "surroundings", "process", restart_state.NAME, orphaned_backlog.NAME)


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


def _settings(feature: InstalledFeature, entry: ServiceEntry, compiled: Compiled) -> object:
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
