"""The validated configuration as the rest of the gateway uses it, with names resolved
and templates merged.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from gateway.config.keys.console import ConsoleSection
from gateway.config.keys.journal import JournalSection
from gateway.config.keys.publish import Publish
from gateway.config.models import (
    Commands,
    Device,
    EventServerLink,
    Exposed,
    Exposure,
    HttpCaller,
    Link,
    ServerLink,
    UplinkModel,
)
from gateway.config.parsing.device_texts import DeviceTexts
from gateway.config.parsing.reuse import reuse_equal
from gateway.config.parsing.sources import Sources
from gateway.config.referenced_files import MayStop, ReferencedFile, needed_files, no_connection
from gateway.config.site_section import EventRule, HoldsText, SiteSection
from gateway.config.tags.device_tags import filter_tags
from gateway.config.tags.tag_spec import TagSpec as TagSpec  # noqa: PLC0414 - drivers import it from here
from gateway.config.tags.virtual import is_read
from gateway.config.values import HostPort
from gateway.core.errors import InvariantError, PathPart, Problem
from gateway.core.identity import NO_UIDS, Identities, Uids
from gateway.core.pair.pair_identity import PairIdentity
from gateway.core.point import Point, with_device
from gateway.core.values.conversion import Conversion, WireForm
from gateway.core.values.point_kind import PointTraits

Path_ = tuple[PathPart, ...]
CONTINUOUS = 0
Spec = TypeVar("Spec")


class LinkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A validated link: one connection or port. An implicit link is named after its device."""

    name: str
    driver: str
    model: Link
    path: Path_
    gateway: str = ""  # the gateway's name, for drivers that identify themselves to a peer
    pair: str = ""  # the name of the redundant pair, if its gateways take turns on this link

    @property
    def is_server(self) -> bool:
        """Whether this is a server link, which accepts connections and has no devices."""
        return isinstance(self.model, ServerLink)


class ScanClass(msgspec.Struct, frozen=True, kw_only=True):
    """How often tags are read.

    An `every_ns` of 0 means continuous: each scan starts when the previous one ends.
    """

    name: str
    every_ns: int
    spread: bool = False


class RatioTags(msgspec.Struct, frozen=True):
    """What a device's CT ratio does to its tags: see `gateway.config.resolve.ct_ratio`."""

    multiplied: list[str]
    respelled: list[str]  # those of `multiplied` whose unit has another spelling
    undecided: list[str]


class DeviceSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A validated device.

    `attributes` are its topic placeholders: link, template, unit and user-defined ones.
    """

    name: str
    link: str
    driver: str
    model: Device
    tags: Mapping[str, TagSpec]
    template: str | None
    attributes: dict[str, str]
    path: Path_
    found: frozenset[str] = frozenset()  # names of the tags that the driver discovered: see `discovered_tags`
    found_in: str = ""  # the file that stores the discovered tags
    pattern: str = ""  # for a discovered device, the entry of `Site.device_patterns` that it comes from
    found_at: frozenset[str] = frozenset()  # addresses of all discovered tags, including omitted ones
    uids: Uids = NO_UIDS
    intervals: tuple[ScanClass, ...] = ()  # the scan classes that its tags define by a duration
    ratio: RatioTags | None = None  # None without a CT ratio

    @property
    def is_enabled(self) -> bool:
        """Whether the gateway communicates with the device."""
        return not self.model.is_disabled()

    def as_read(self) -> DeviceSpec:
        """Return the device with only the tags that its driver reads, excluding virtual tags."""
        read = filter_tags(self.tags, is_read)
        return self if read is self.tags else msgspec.structs.replace(self, tags=read)


class Habits(msgspec.Struct, frozen=True):
    """The usual keys of a map's devices, and of their links."""

    map: str
    settings: Mapping[str, object]
    link_settings: Mapping[str, object]
    replaced_by: str | None = None


class UplinkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A validated uplink (northbound connection)."""

    name: str
    kind: str
    model: UplinkModel
    path: Path_


class PublishRule(msgspec.Struct, frozen=True, kw_only=True):
    """A validated `publish:` rule. A match does not prevent later rules from applying."""

    index: int
    uplink: str
    model: Publish
    qos: int
    path: Path_

    @property
    def is_per_tag(self) -> bool:
        """Whether each value is sent as a separate message, rather than one message per device scan."""
        return "{tag}" in self.model.topic

    @property
    def about(self) -> str:
        """A label for display: the rule's topic, or its patterns if the uplink has no topics."""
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


# gc=False for the same reason as in `TagSpec`
class WriteTerms(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The parts of a tag's `write` that a conversion needs."""

    low: float = -math.inf
    high: float = math.inf
    has_expr: bool = False
    is_ambiguous: bool = False  # see `Conversion.is_ambiguous`


class ExposedPoint(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One point on one server. Points of a pattern share their model."""

    device: str
    declared: Point  # the point as declared, which may be shared by all devices of a template
    model: Exposed
    path: Path_
    declared_traits: PointTraits | None = None  # None: they follow from the type
    terms: WriteTerms = WriteTerms()
    settings: dict[str, object] = {}  # its keys as they are written, without `at` and `stride`
    step: int | None = None  # its position among the matches, if a pattern gives it an address

    @property
    def traits(self) -> PointTraits:
        """The meaning of the point's values and commands, after the entry's `expr`."""
        return self.declared_traits or PointTraits.of_type(self.declared.type)

    def conversion(self, wire: WireForm) -> Conversion:
        """Return the conversion between the point and a wire form, with the tag's write limits."""
        terms = self.terms
        return Conversion(
            point=self.traits,
            wire=wire,
            low=terms.low,
            high=terms.high,
            takes_codes=terms.has_expr,
            is_ambiguous=terms.is_ambiguous,
        )

    @property
    def point(self) -> Point:
        """The point bound to its device, created on access."""
        return with_device(self.declared, self.device)


class ExposeRule(msgspec.Struct, frozen=True, kw_only=True):
    """A validated `expose:` entry with its patterns expanded."""

    index: int
    link: str
    model: Exposure
    points: tuple[ExposedPoint, ...]
    path: Path_
    omitted: tuple[str, ...] = ()  # arrays and structures that a pattern matches, but the server omits
    stopped: tuple[Problem, ...] = ()  # see `Site.stopped_mappings`

    def content(self) -> tuple[object, ...]:
        """Return the rule's content without its file location, for comparison.

        A server keeps running while it is unchanged.
        """
        return (
            self.model,
            tuple(
                (exposed.device, exposed.declared, exposed.model, exposed.declared_traits, exposed.terms)
                for exposed in self.points
            ),
        )


class BridgedPoint(msgspec.Struct, frozen=True, kw_only=True):
    """A bridged source point with its target tag and optional quality tag."""

    source: Point
    target: Point
    quality: Point | None = None


class BridgeRule(msgspec.Struct, frozen=True, kw_only=True):
    """A `bridge:` entry that targets devices, with its pattern expanded.

    Bridges to servers become `expose` rules.
    """

    index: int
    model: Any  # DeviceBridge, whose module imports this one
    points: tuple[BridgedPoint, ...]
    path: Path_
    stopped: tuple[Problem, ...] = ()  # see `Site.stopped_mappings`


class Site(msgspec.Struct, frozen=True, kw_only=True, dict=True):  # `dict` holds the cached properties
    """A complete, validated configuration. `directory` contains its main file."""

    version: str  # digest of what the user wrote: the same after reformatting or reordering of keys
    name: str
    site: str
    time_zone: str | None = None  # for day and month boundaries; None means the machine's zone
    directory: Path
    http: HostPort
    callers: dict[str, CallerSpec] = {}
    journal: JournalSection
    links: dict[str, LinkSpec]
    scans: dict[str, ScanClass]
    devices: dict[str, DeviceSpec]
    written_devices: dict[str, DeviceSpec] | None = None  # set if `devices` have provisional identities
    # not among `devices`: see `gateway.config.resolve.device_patterns`
    device_patterns: dict[str, DeviceSpec] = {}
    habits: Mapping[str, Habits] = {}  # of the maps in use, by the name that devices have in `use`
    supplied_devices: tuple[str, ...] = ()  # the names of the `devices` whose values a feature supplies
    has_windows: bool = False  # whether any tag uses a time-based function
    uplinks: dict[str, UplinkSpec]
    publish: tuple[PublishRule, ...]
    commands: tuple[CommandRule, ...]
    expose: tuple[ExposeRule, ...]
    bridge: tuple[BridgeRule, ...] = ()
    console: ConsoleSection
    feature_sections: Mapping[str, SiteSection] = {}  # by section key
    sections: frozenset[str] = frozenset()  # the top-level keys that are present, even if empty, and usable
    left_out_sections: frozenset[str] = frozenset()  # present, but their feature cannot be used
    # one message for each part that is skipped because its feature is unusable
    left_out: tuple[str, ...] = ()
    # why a link, device or uplink of the files is absent, such as for a missing extra; by section and name
    skipped: Mapping[tuple[str, str], str] = {}
    files: tuple[ReferencedFile, ...] = ()  # those that its keys name: see `needed_files`
    plugin_files: tuple[str, ...] = ()  # the names of those that it uses, without suffix
    may_stop: MayStop = no_connection  # as given to `load`
    console_secrets_dir: Path | None = None  # where a credential that is set in the console appears
    sources: Sources
    texts: DeviceTexts  # source text of the devices, to detect changes on reload
    locate: Callable[[Iterable[Problem]], list[str]]

    def section(self, kind: type[Spec]) -> Spec | None:
        """Return a feature's section by its type, or None if the site has none."""
        return next((spec for spec in self.specs.values() if isinstance(spec, kind)), None)

    @property
    def pair(self) -> PairIdentity | None:
        """The gateway's place in a redundant pair, if it is in one."""
        return next((item.pair for item in self.feature_sections.values() if item.pair is not None), None)

    @property
    def public_name(self) -> str:
        """The gateway's name for receivers, which the two gateways of a pair share."""
        return self.name if (pair := self.pair) is None else pair.name

    @property
    def specs(self) -> dict[str, object]:
        """The results of reading the features' sections, by key."""
        return {key: item.spec for key, item in self.feature_sections.items() if item.spec is not None}

    @property
    def events(self) -> list[EventRule]:
        """The rules by which uplinks send the events of features."""
        return [rule for section in self.feature_sections.values() for rule in section.events]

    def retained_by_features(self, uplink: str) -> set[bytes]:
        """Return the topics on which features retain messages at an uplink's broker."""
        pairs = [pair for section in self.feature_sections.values() for pair in section.retained]
        return {topic.encode() for name, topic in pairs if name == uplink}

    def with_spec(self, key: str, spec: object) -> Site:
        """Return a copy of the site with the spec of one feature section replaced."""
        section = msgspec.structs.replace(self.feature_sections[key], spec=spec)
        return msgspec.structs.replace(self, feature_sections={**self.feature_sections, key: section})

    def leaving_out(self, keys: Collection[str], lines: Iterable[str]) -> Site:
        """Return a copy of the site without the given feature sections. `lines` give the reasons."""
        return msgspec.structs.replace(
            self,
            feature_sections={key: item for key, item in self.feature_sections.items() if key not in keys},
            sections=self.sections.difference(keys),
            left_out_sections=self.left_out_sections.union(keys),
            left_out=(*self.left_out, *lines),
        )

    def devices_of(self, link: str) -> list[DeviceSpec]:
        """Return the devices and device patterns on a link, with only the tags that its driver reads."""
        return [device.as_read() for device in self._devices_by_link.get(link, ())]

    def enabled_devices_of(self, link: str) -> list[DeviceSpec]:
        """Return the part of `devices_of` that the link's running driver gets."""
        return [device.as_read() for device in self._devices_by_link.get(link, ()) if device.is_enabled]

    def disabled_devices_of(self, link: str) -> list[DeviceSpec]:
        """Return the part of `devices_of` that gets no traffic."""
        return [device.as_read() for device in self._devices_by_link.get(link, ()) if not device.is_enabled]

    @cached_property
    def _devices_by_link(self) -> dict[str, list[DeviceSpec]]:
        by_link: dict[str, list[DeviceSpec]] = {}
        for device in (*self.devices.values(), *self.device_patterns.values()):
            by_link.setdefault(device.link, []).append(device)
        return by_link

    @cached_property
    def identities(self) -> Identities:
        """Converts between the names and the identities of devices and tags."""
        return Identities({name: device.uids for name, device in self.devices.items() if device.uids})

    @cached_property
    def written_identities(self) -> Identities:
        """The identities that the files state, without those of `gateway.config.resolve.provisional_uids`."""
        if self.written_devices is None:
            return self.identities
        return Identities({name: device.uids for name, device in self.written_devices.items()})

    @cached_property
    def has_spilling_buffer(self) -> bool:
        """Whether any publish rule or event server has a buffer with `durability: spill`."""
        models = [link.model for link in self.links.values()]
        buffers = [rule.model.buffer for rule in self.publish]
        buffers += [model.buffer for model in models if isinstance(model, EventServerLink)]
        return any(buffer.durability == "spill" for buffer in buffers)

    def stopped_mappings(self) -> tuple[Problem, ...]:
        """Return the directions of exposed and bridged points that have no right conversion.

        The site runs without them. Each is a warning of `gateway check`, and together they raise an alarm.
        """
        by_rule = [rule.stopped for rule in self.expose] + [rule.stopped for rule in self.bridge]
        return tuple(problem for problems in by_rule for problem in problems)

    def undecided_ratios(self) -> tuple[Problem, ...]:
        """Return the tags that a CT ratio may have to multiply. They are reported like `stopped_mappings`."""
        return tuple(
            Problem(
                (*device.tags[tag].path, "unit"),
                f"{name}/{tag} in {device.tags[tag].point.unit}, which the CT ratio does not multiply, "
                "because its scale or its users may allow for the ratio already",
                "`primary` in this tag: switched off to multiply it, or on to leave it",
            )
            for name, device in self.devices.items()
            for tag in (device.ratio.undecided if device.ratio else ())
        )

    def needed_files(self) -> list[ReferencedFile]:
        """Return each file that a start with this configuration reads."""
        of_devices = {file for device in self.devices.values() for file in device.model.files()}
        return needed_files(self.files, of_devices, self.sources)

    def exposed_on(self, link: str) -> list[ExposeRule]:
        """Return the `expose` rules of a server link."""
        return [rule for rule in self.expose if rule.link == link]

    def beside(self, before: Site) -> Site:
        """Return an equal site that reuses the unchanged device objects of `before`, to save memory."""
        devices = reuse_equal(self.devices, before.devices)
        for name, device in self.devices.items():  # equality ignores the order of tags
            if devices[name] is not device and list(devices[name].tags) != list(device.tags):
                devices[name] = device
        return msgspec.structs.replace(
            self,
            devices=devices,
            sources=self.sources.beside(before.sources),
        )

    def without_text(self) -> Site:
        """Return a copy without the large YAML tree, for long-term use.

        It can no longer report file positions.
        """
        site = msgspec.structs.replace(self, locate=_locate_unavailable)
        for key, spec in self.specs.items():
            if isinstance(spec, HoldsText):
                site = site.with_spec(key, spec.without_text())
        return site

    def located(self, problems: Iterable[Problem]) -> list[str]:
        """Format problems from other packages as `file:line:column: found …, expected …`, without duplicates.

        A problem that comes from a template is reported at the template, with the devices that use it.
        """
        return self.locate(problems)


def _locate_unavailable(_problems: Iterable[Problem]) -> list[str]:
    raise InvariantError("the source text of this configuration was discarded")
