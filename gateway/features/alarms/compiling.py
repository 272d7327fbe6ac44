"""Alarms of a configuration. A site without any loads nothing of the alarm engine."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from gateway.config.device_tags import tags_with
from gateway.config.site import AlarmRule, Site
from gateway.config.tag import has_alarm
from gateway.core.alarms import EVENTS, FaultReportingLink, link_source, site_source, uplink_source
from gateway.core.point import Layout, Point, Priority, ValueType

if TYPE_CHECKING:
    from gateway.features.alarms.plan import AlarmPlan


def alarm_layouts(rules: Collection[AlarmRule], known: Iterable[Layout]) -> Iterator[Layout]:
    """Where changes of alarms stand in the journal, if they are sent: the same layout as long as they are."""
    if rules:
        before = next((layout for layout in known if layout.device == EVENTS), None)
        point = Point(device=EVENTS, tag="changes", type=ValueType.STRING, priority=Priority.ALARM)
        yield before or Layout(device=EVENTS, scan="", points=[point])


def has_own_alarms(site: Site) -> bool:
    """Whether the gateway raises alarms about itself: where somebody may look at them."""
    is_looked_at = site.sections & {"alarms", "console"} or site.notify is not None
    return site.alarms.own and bool(is_looked_at)


def plan_alarms(
    site: Site, layouts: Sequence[Layout], notes: Iterable[Layout], links: Iterable[object]
) -> AlarmPlan | None:
    """What the alarm engine works with; None for a site without alarms. `links`: compiled, servers too."""
    reporting = {
        name for parts in links if isinstance(parts, FaultReportingLink) for name in parts.fault_devices
    }
    reporting |= {
        uplink_source(one.name) for one in site.uplinks.values() if one.model.data_budget is not None
    }
    watched = [
        device
        for device in site.devices.values()
        if device.model.alarm is not None or tags_with(device.tags, has_alarm)
    ]
    if site.notify is not None:
        reporting |= {f"notify {name}" for name in site.notify.to}
    if has_own_alarms(site):
        reporting |= {site.name, *map(link_source, site.links), *map(uplink_source, site.uplinks)}
        if site.sites is not None:
            reporting |= {site_source(name) for name in (site.site, *site.sites.section.others)}
    if not watched and not reporting:
        return None
    from gateway.features.alarms.plan import compile_alarms

    events = next((layout for layout in notes if layout.device == EVENTS), None)
    return compile_alarms(site, watched, layouts, reporting, events)
