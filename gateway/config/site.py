"""The configuration as the rest of the gateway uses it: names resolved, templates merged, faults found."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import msgspec

from gateway.cluster.cache.config import CacheSection
from gateway.cluster.config import ClusterSection
from gateway.config.alarms import AlarmPublish, AlarmsSection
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
from gateway.config.sources import Sources
from gateway.config.tag import Tag
from gateway.config.values import HostPort
from gateway.config.virtual import is_read
from gateway.core.errors import InvariantError, PathPart, Problem
from gateway.core.point import Point, of_device
from gateway.features.forecasts.config import AnalyzeSection

if TYPE_CHECKING:  # a site without documents does not load their models
    from gateway.cluster.storage.config import StorageSection
    from gateway.cluster.storage.sites.config import SitesSpec
    from gateway.config.document_models import DocumentsSpec
    from gateway.features.alarms.notifications.config import NotifySpec
    from gateway.features.shadows.config import ShadowSpec
    from gateway.fleet.config import FleetSpec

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


class TagSpec(msgspec.Struct, frozen=True, kw_only=True, gc=False):  # there are many, none in a cycle
    """One tag of one device; the model is shared by devices whose template says the same."""

    name: str
    model: Tag
    point: Point
    written: Path_ = ()  # where it is not among the tags of its device

    @property
    def path(self) -> Path_:
        """Where it is written."""
        return self.written or ("devices", self.point.device, "tags", self.name)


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


class AlarmRule(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `alarms: publish:`."""

    index: int
    uplink: str
    model: AlarmPublish
    qos: int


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
    alarms: AlarmsSection
    alarm_rules: tuple[AlarmRule, ...] = ()
    shadows: tuple[ShadowSpec, ...] = ()  # of devices, as `sync` says
    cluster: ClusterSection | None = None
    cache: CacheSection | None = None
    storage: StorageSection | None = None  # only with a cluster
    sites: SitesSpec | None = None  # only with storage
    analyze: AnalyzeSection
    console: ConsoleSection
    notify: NotifySpec | None = None  # who is told of alarms
    fleet: FleetSpec | None = None
    documents: DocumentsSpec | None = None
    specs: tuple[object, ...] = ()
    sections: frozenset[str] = frozenset()  # the top-level keys that are present, even if empty
    sources: Sources
    texts: DeviceTexts  # what the devices were made from
    locate: Callable[[Iterable[Problem]], list[str]]

    def section(self, kind: type[Spec]) -> Spec | None:
        """Return a feature's section by its type, or None if the site has none."""
        return next((spec for spec in self.specs if isinstance(spec, kind)), None)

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
        documents = None if self.documents is None else self.documents.without_text()
        return msgspec.structs.replace(
            self,
            locate=_no_lines,
            documents=documents,
            specs=tuple(documents if spec is self.documents else spec for spec in self.specs),
        )

    def located(self, problems: Iterable[Problem]) -> list[str]:
        """Problems that a room found, as `file:line:column: found …, expected …`, once for each place.

        What came from a template is pointed out in the template, with the devices that use it.
        """
        return self.locate(problems)


def _no_lines(_problems: Iterable[Problem]) -> list[str]:
    raise InvariantError("the text of this configuration was given up")
