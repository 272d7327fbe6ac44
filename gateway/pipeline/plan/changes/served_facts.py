"""The change plan's facts about servers: addresses that are made from names, and clients' sessions."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.config.models import EventServerLink
from gateway.config.resolve.served_tables import is_numbered, session_settings, source_tag
from gateway.config.site import Site
from gateway.core.point import INTERNAL_PREFIX

TAG: Final = "DEVICE/TAG"


class NamedAddresses(msgspec.Struct, frozen=True):
    """The tags that are served under their names."""

    formats: dict[str, str]  # by link name: the address of `TAG`
    tags: dict[str, dict[str, list[str]]]  # by link name and device


class ServerSessions(msgspec.Struct, frozen=True):
    """The `session_settings` of each server with events, by link name."""

    settings: dict[str, str]


def server_sessions(site: Site) -> ServerSessions | None:
    """Return what decides whether a reload keeps the clients of servers with events."""
    names = [name for name, link in site.links.items() if isinstance(link.model, EventServerLink)]
    return ServerSessions({name: session_settings(site, name) for name in names}) if names else None


def named_addresses(site: Site) -> NamedAddresses | None:
    """Return the tags that a site serves under their names, or None if there are none."""
    facts = NamedAddresses({}, {})
    for rule in site.expose:
        if rule.points and not is_numbered(rule):
            facts.formats[rule.link] = rule.points[0].model.place(TAG) or TAG
            by_device = facts.tags.setdefault(rule.link, {})
            for exposed in rule.points:
                device, tag = exposed.device, exposed.declared.tag
                if device.startswith(INTERNAL_PREFIX):
                    device, _, tag = source_tag(site, exposed).partition("/")
                by_device.setdefault(device, []).append(tag)
    return facts if facts.tags else None
