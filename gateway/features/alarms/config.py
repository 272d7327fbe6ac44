"""The section `alarms`."""

from __future__ import annotations

import msgspec

from gateway.config.alarms import AlarmsSection
from gateway.config.site import AlarmRule, Site


class AlarmsSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The section, and its checked `publish` rules."""

    section: AlarmsSection
    rules: tuple[AlarmRule, ...] = ()


def alarms_of(site: Site) -> AlarmsSpec:
    """Return the site's section, or the defaults: tags can have alarms without it."""
    return site.section(AlarmsSpec) or AlarmsSpec(section=AlarmsSection.model_validate({}))
