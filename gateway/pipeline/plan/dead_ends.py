"""Warnings about valid configurations in which data or alarms never arrive."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from gateway.config.site import Site
from gateway.core.errors import Problem

if TYPE_CHECKING:
    from gateway.features.alarms.plan import AlarmPlan


def dead_ends(site: Site, alarms: AlarmPlan | None) -> Iterator[Problem]:
    """Yield unused uplinks, and whatever keeps alarms from their recipients."""
    used = set(_used_uplinks(site))
    for name, uplink in site.uplinks.items():
        if name not in used and not uplink.model.makes_documents:
            found = f"uplink {name} without a publish rule, so no value is sent to it"
            yield Problem(uplink.path, found, f"publish: with a rule that has uplink: {name}")
    if site.notify is not None:
        from gateway.features.alarms.notifications.coverage import (
            coverage_of,  # only for sites with recipients
        )
        from gateway.features.alarms.notifications.warnings import notify_warnings

        coverage = coverage_of(site, () if alarms is None else alarms.fault_devices)
        yield from notify_warnings(site.notify, coverage)


def _used_uplinks(site: Site) -> Iterator[str | None]:
    """Yield the uplinks that have a purpose: an uplink may be meant only for commands or alarms."""
    for rules in (site.publish, site.commands, site.alarm_rules, site.alarms.commands, site.shadows):
        yield from (rule.uplink for rule in rules)
    yield site.analyze.uplink
    if site.notify is not None:
        yield from (one.mqtt.uplink for one in site.notify.to.values() if one.mqtt is not None)
    if site.documents is not None:
        yield from site.documents.destinations
    if site.fleet is not None:
        fleet = site.fleet.section
        topics = (fleet.notify, None if fleet.server is None else fleet.server.notify)
        yield from (topic.uplink for topic in topics if topic is not None)
