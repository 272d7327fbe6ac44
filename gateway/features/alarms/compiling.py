"""The alarm planner. Every site imports it, so it loads the rest of the feature only if needed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, cast

from gateway.config.site import Site
from gateway.config.tag import has_alarm
from gateway.config.tags.device_tags import filter_tags
from gateway.core.alarms import (
    EVENTS,
    ConnectedSites,
    FaultReportingLink,
    link_source,
    site_source,
    uplink_source,
)
from gateway.core.errors import Problem
from gateway.features.alarms.enabled import (
    has_active_lists,
    has_loss_alarm,
    has_system_alarms,
    linked_devices,
    notify_section,
)
from gateway.pipeline.plan.planners import PlanInput, Planner

if TYPE_CHECKING:
    from gateway.core.driver import CompiledLink
    from gateway.features.alarms.plan import AlarmPlan


def _plan(compiled: PlanInput) -> AlarmPlan | None:
    """Return the plan for the alarm engine, or None for a site without alarms."""
    site = compiled.site
    reporting = {
        name for link in compiled.links if isinstance(link, FaultReportingLink) for name in link.fault_devices
    }
    reporting |= {
        uplink_source(name) for name, uplink in site.uplinks.items() if uplink.model.data_budget is not None
    }
    watched = [
        device
        for device in site.devices.values()
        if device.model.alarm is not None or filter_tags(device.tags, has_alarm)
    ]
    if (notify := notify_section(site)) is not None:
        reporting |= {f"notify {name}" for name in notify.to}
    if has_system_alarms(site):
        reporting |= {site.name, *map(link_source, site.links), *map(uplink_source, site.uplinks)}
        if (sites := site.section(ConnectedSites)) is not None:
            reporting |= {site_source(name) for name in (site.site, *sites.other_sites)}
    if not watched and not reporting and not has_active_lists(site):
        return None
    if has_loss_alarm(site):
        reporting.add(site.name)
    from gateway.features.alarms.plan import compile_alarms
    from gateway.pipeline.plan.partial_layouts import message_layouts

    events = next((layout for layout in compiled.notes if layout.device == EVENTS), None)
    gap_of = None
    if watched and compiled.windows is not None:
        from gateway.pipeline.plan.gap_effects import GapEffects

        gap_of = GapEffects(compiled.virtual, compiled.windows).of
    return compile_alarms(
        site,
        watched,
        compiled.layouts,
        reporting,
        events,
        linked=linked_devices(site),
        gap_of=gap_of,
        quality_aware=compiled.virtual.quality_aware,
        messages=message_layouts(cast("Iterable[CompiledLink]", compiled.links)),
    )


def _warnings(site: Site, plan: AlarmPlan | None) -> Iterable[Problem]:
    """Return warnings about anything that would prevent alarms from reaching their recipients."""
    notify = notify_section(site)
    if notify is None:
        return ()
    from gateway.features.alarms.notifications.coverage import coverage_of
    from gateway.features.alarms.notifications.warnings import notify_warnings

    return notify_warnings(notify, coverage_of(site, () if plan is None else plan.fault_devices))


PLANNER: Final = Planner(plan=_plan, warnings=_warnings)
