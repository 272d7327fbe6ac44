"""Decides which of the gateway's own alarms a site has."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gateway.config.site import Site

if TYPE_CHECKING:
    from gateway.features.alarms.notifications.config import NotifySpec


def has_system_alarms(site: Site) -> bool:
    """Return whether the gateway raises system alarms about itself.

    It does so only if a user can see them, if it is in a pair, or if documents need attention: a
    destination may miss them, or they wait for a lookup table.
    """
    is_watched = site.sections & {"alarms", "console", "redundancy"} or notify_section(site) is not None
    return bool(is_watched or _has_documents_at_risk(site)) and has_loss_alarm(site)


def lacks_connection_alarms(site: Site) -> bool:
    """Return whether a dead device would raise no alarm, although nobody has switched these alarms off."""
    if has_system_alarms(site) or "alarms" in site.sections:
        return False
    return any(spec.link in site.links for spec in (*site.devices.values(), *site.device_patterns.values()))


def linked_devices(site: Site) -> list[str]:
    """Return the names of the devices that have a connection alarm."""
    if not has_system_alarms(site):
        return []
    return [name for name, device in site.devices.items() if device.link in site.links]


def _has_documents_at_risk(site: Site) -> bool:
    if "documents" not in site.sections:
        return False
    from gateway.config.document_models import DocumentsSpec

    documents = site.section(DocumentsSpec)
    if documents is None:
        return False
    is_optional = any(spec.model.optional for spec in documents.destinations.values())
    return is_optional or bool(documents.unusable_tables)


def has_loss_alarm(site: Site) -> bool:
    """Return whether a data loss raises an alarm. Unlike other system alarms, it needs no section."""
    from gateway.features.alarms.config import alarms_section

    return alarms_section(site).section.own


def has_active_lists(site: Site) -> bool:
    """Return whether an uplink gets the list of active alarms."""
    if "alarms" not in site.sections:
        return False
    from gateway.features.alarms.config import alarms_section

    return bool(alarms_section(site).active_lists)


def notify_section(site: Site) -> NotifySpec | None:
    """Return the `notify` section. Its module is imported only if the site has one."""
    if "notify" not in site.sections:
        return None
    from gateway.features.alarms.notifications.config import NotifySpec

    return site.section(NotifySpec)
