"""The change plan's facts about servers whose addresses are made from names."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.config.resolve.served_tables import is_numbered, source_tag
from gateway.config.site import Site
from gateway.core.point import INTERNAL_PREFIX

TAG: Final = "DEVICE/TAG"


class NamedAddresses(msgspec.Struct, frozen=True):
    """The tags that are served under their names."""

    formats: dict[str, str]  # by link name: the address of `TAG`
    tags: dict[str, dict[str, list[str]]]  # by link name and device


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
