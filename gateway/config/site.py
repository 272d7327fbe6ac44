"""The configuration as the rest of the gateway uses it: names resolved, templates merged, faults found."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from gateway.config.console import ConsoleSection
from gateway.config.device_tags import tags_with
from gateway.config.device_texts import DeviceTexts
from gateway.config.journal import JournalSection
from gateway.config.models import (
    Commands,
    Device,
    Exposed,
    Exposure,
    HttpCaller,
    Link,
    ServerLink,
    Uplink,
)
from gateway.config.publish import Publish
from gateway.config.reuse import reused
from gateway.config.site_section import EventRule, HoldsText, SiteSection
from gateway.config.sources import Sources
from gateway.config.tag_spec import TagSpec as TagSpec  # noqa: PLC0414 - drivers import it from here
from gateway.config.values import HostPort
from gateway.config.virtual import is_read
from gateway.core.errors import InvariantError, PathPart, Problem
from gateway.core.point import Point, of_device

Path_ = tuple[PathPart, ...]
CONTINUOUS = 0
Spec = TypeVar("Spec")


class LinkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One wire. `name` is the device's own where the device needs no link."""

    name: str
    driver: str
    model: Link
    path: Path_

    @property
    def is_server(self) -> bool:
        """Whether others connect to it, and it has no devices."""
        return isinstance(self.model, ServerLink)


class ScanClass(msgspec.Struct, frozen=True, kw_only=True):
    """How often tags are read; `every_ns` 0 is continuous: the next scan starts when the last has ended."""

    name: str
    every_ns: int
    spread: bool = False


class DeviceSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One device. `attributes` are what topics may name: link, template, unit and the user's own."""

    name: str
    link: str
    driver: str
    model: Device
    tags: Mapping[str, TagSpec]
    template: str | None
    attributes: dict[str, str]
    path: Path_
    found: frozenset[str] = frozenset()  # names of the tags that its driver found: see `found_tags`
    found_in: str = ""  # the file that has them

    def as_read(self) -> DeviceSpec:
        """The device with the tags that its driver reads alone: without those calculated from others."""
        read = tags_with(self.tags, is_read)
        return self if read is self.tags else msgspec.structs.replace(self, tags=read)


class UplinkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One northbound end."""

    name: str
    kind: str
    model: Uplink
    path: Path_


class PublishRule(msgspec.Struct, frozen=True, kw_only=True):
    """One `publish:` rule; the first match of a rule does not hide later rules."""

    index: int
    uplink: str
    model: Publish
    qos: int
    path: Path_

    @property
    def is_per_tag(self) -> bool:
        """Whether each value is a message of its own; else one message holds a scan of a device."""
        return "{tag}" in self.model.topic

    @property
    def about(self) -> str:
        """Its topic, or what it is about where the uplink has no topics; for people."""
        return self.model.topic or ",".join(self.model.match)


class CommandRule(msgspec.Struct, frozen=True, kw_only=True):
    """One `commands:` rule."""

    index: int
    uplink: str
    model: Commands
    path: Path_


class CallerSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One program that may send commands over HTTP."""

    name: str
    model: HttpCaller
    token_digest: bytes  # SHA-256; the token itself is not kept


class ExposedPoint(msgspec.Struct, frozen=True, kw_only=True, gc=False):  # as `TagSpec`
    """One point on one server. Points of a pattern share their model."""

    device: str
    declared: Point  # as the template of the device has it, for all its devices
    model: Exposed
    path: Path_

    @property
    def point(self) -> Point:
        """That of the device, made when somebody asks for it."""
        return of_device(self.declared, self.device)


class ExposeRule(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `expose:`, its patterns worked out."""

    index: int
    link: str
    model: Exposure
    points: tuple[ExposedPoint, ...]
    path: Path_

    def said(self) -> tuple[object, ...]:
        """What it says, wherever it is written: a server stays as long as this does."""
        return (self.model, tuple((one.device, one.declared, one.model) for one in self.points))


class BridgedPoint(msgspec.Struct, frozen=True, kw_only=True):
    """One point and the tags that it goes to."""

    source: Point
    target: Point
    quality: Point | None = None


class BridgeRule(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `bridge:` that leads to devices, its pattern worked out. The others are `expose` rules."""

    index: int
    model: Any  # DeviceBridge, which is made from this module
    points: tuple[BridgedPoint, ...]
    path: Path_


class Site(msgspec.Struct, frozen=True, kw_only=True):
    """A whole configuration without a fault. `directory` is where its main file is."""

    version: str  # digest of what the user wrote: the same after reformatting or reordering of keys
    name: str
    site: str
    time_zone: str | None = None  # of days and months; None: that of this machine
    directory: Path
    http: HostPort
    callers: dict[str, CallerSpec] = {}
    journal: JournalSection
    links: dict[str, LinkSpec]
    scans: dict[str, ScanClass]
    devices: dict[str, DeviceSpec]
    has_windows: bool = False  # whether there are tags over time
    uplinks: dict[str, UplinkSpec]
    publish: tuple[PublishRule, ...]
    commands: tuple[CommandRule, ...]
    expose: tuple[ExposeRule, ...]
    bridge: tuple[BridgeRule, ...] = ()
    console: ConsoleSection
    feature_sections: Mapping[str, SiteSection] = {}  # by key
    sections: frozenset[str] = frozenset()  # the top-level keys that are present, even if empty, and usable
    left_out_sections: frozenset[str] = frozenset()  # present, but their feature cannot be used
    left_out: tuple[str, ...] = ()  # a line for each part that does not run because of a feature
    sources: Sources
    texts: DeviceTexts  # what the devices were made from
    locate: Callable[[Iterable[Problem]], list[str]]

    def section(self, kind: type[Spec]) -> Spec | None:
        """Return a feature's section by its type, or None if the site has none."""
        return next((spec for spec in self.specs.values() if isinstance(spec, kind)), None)

    @property
    def specs(self) -> dict[str, object]:
        """The results of reading the features' sections, by key."""
        return {key: item.spec for key, item in self.feature_sections.items() if item.spec is not None}

    @property
    def events(self) -> list[EventRule]:
        """The rules by which uplinks send the events of features."""
        return [rule for section in self.feature_sections.values() for rule in section.events]

    def with_spec(self, key: str, spec: object) -> Site:
        """Return the site with another spec for one of its features' sections."""
        section = msgspec.structs.replace(self.feature_sections[key], spec=spec)
        return msgspec.structs.replace(self, feature_sections={**self.feature_sections, key: section})

    def leaving_out(self, keys: Collection[str], lines: Iterable[str]) -> Site:
        """Return the site without some sections of features. `lines` give the reasons."""
        return msgspec.structs.replace(
            self,
            feature_sections={key: item for key, item in self.feature_sections.items() if key not in keys},
            sections=self.sections.difference(keys),
            left_out_sections=self.left_out_sections.union(keys),
            left_out=(*self.left_out, *lines),
        )

    def devices_of(self, link: str) -> list[DeviceSpec]:
        """What a link's driver has to do with."""
        return [device.as_read() for device in self.devices.values() if device.link == link]

    def exposed_on(self, link: str) -> list[ExposeRule]:
        """What a server shows."""
        return [rule for rule in self.expose if rule.link == link]

    def beside(self, before: Site) -> Site:
        """The same site, with the devices of the one before that are as they were: none is there twice."""
        return msgspec.structs.replace(
            self, devices=reused(self.devices, before.devices), sources=self.sources.beside(before.sources)
        )

    def without_text(self) -> Site:
        """To be kept: with all worked out nobody asks for lines any more, and the files' tree is large."""
        site = msgspec.structs.replace(self, locate=_no_lines)
        for key, spec in self.specs.items():
            if isinstance(spec, HoldsText):
                site = site.with_spec(key, spec.without_text())
        return site

    def located(self, problems: Iterable[Problem]) -> list[str]:
        """Problems that a room found, as `file:line:column: found …, expected …`, once for each place.

        What came from a template is pointed out in the template, with the devices that use it.
        """
        return self.locate(problems)


def _no_lines(_problems: Iterable[Problem]) -> list[str]:
    raise InvariantError("the text of this configuration was given up")
