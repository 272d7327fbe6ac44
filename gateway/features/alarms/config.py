"""The section `alarms`."""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec
from pydantic import Field

from gateway.config.alarms import Priority
from gateway.config.model import Model, Name
from gateway.config.publish import Patterns
from gateway.config.site import Site
from gateway.config.values import Duration, Text

_SHELVE_MAX: Final = "30d"


class AlarmPublish(Model):
    """Where changes of alarms are sent."""

    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(
        min_length=1,
        description="Topic. It can contain {gateway}, {site}, {device}, {tag}, {condition} and {priority}. "
        "An alarm of a device has no tag: the level with {tag} is left out.",
    )
    match: Patterns = Field(
        ("*/*",),
        description="Patterns of device/tag, as in `publish`. Alarms of a device itself match where the tag "
        "is `*`.",
    )
    priority: Priority = Field("low", description="Lowest priority that is sent.")
    qos: Literal[0, 1] | None = Field(None, description="MQTT quality of service. Default: the uplink's.")


class AlarmCommands(Model):
    """A topic on which people acknowledge, comment and shelve alarms."""

    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(
        min_length=1, description="Topic of the commands. It can contain {gateway} and {site}."
    )
    reply: Text = Field("", description="Topic of the answers, which are JSON. Default: no answers.")
    qos: Literal[0, 1] = Field(1, description="MQTT quality of service of the subscription and the answers.")


class AlarmsSection(Model):
    """Alarms of the whole gateway."""

    publish: tuple[AlarmPublish, ...] = Field(
        (), strict=False, description="Where changes of alarms are sent. Every matching rule applies."
    )
    commands: tuple[AlarmCommands, ...] = Field(
        (), strict=False, description="Topics on which alarms are acknowledged, commented and shelved."
    )
    own: bool = Field(
        True,
        description="Whether there are alarms about the gateway itself: links, uplinks, disk, clock and "
        "certificates. They come with a section `alarms`, `notify` or `console`.",
    )
    flood: int = Field(
        10,
        ge=0,
        le=100_000,
        description="More new alarms than this within ten minutes are a flood; 0: never.",
    )
    shelve_max_ns: Annotated[int, Duration("1m", _SHELVE_MAX)] = Field(
        "24h",
        validate_default=True,
        alias="shelve_max",
        description="Longest time that an alarm can be shelved.",
    )


class AlarmRule(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `alarms: publish:`."""

    index: int
    uplink: str
    model: AlarmPublish
    qos: int


class AlarmsSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The section, and its checked `publish` rules."""

    section: AlarmsSection
    rules: tuple[AlarmRule, ...] = ()


def alarms_of(site: Site) -> AlarmsSpec:
    """Return the site's section, or the defaults: tags can have alarms without it."""
    return site.section(AlarmsSpec) or AlarmsSpec(section=AlarmsSection.model_validate({}))
