"""The field addresses of single tags, for state that is stored with its address."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final

import msgspec

from gateway.config.resolve.outlines import discovered_address, link_entry
from gateway.config.section_models.heartbeat import OWN_ADDRESS, heartbeat_of
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.core.contracts.abilities import implements
from gateway.core.identity import IdentityEntry, match
from gateway.core.outputs import OutputFollowingLink, OutputResolvingLink, overlap, split_output
from gateway.core.point import INTERNAL_PREFIX

_CHECKSUM_SIZE: Final = 4


class FieldPoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """The place of a tag or device, whatever its name. This is a stored format."""

    link: IdentityEntry
    station: str
    address: str = ""  # empty for a device, and for a tag without an address
    outputs: tuple[str, ...] = ()  # see `Device.field_outputs`
    found_at: tuple[str, ...] = ()  # a discovered tag's output as other tags address it, which can change
    # the outputs as its link last resolved them; set only for inhibits and blocks
    resolved: tuple[str, ...] = ()

    def is_same_variable(self, other: FieldPoint) -> bool:
        """Return whether two places differ at most in what discovery or the link found."""
        return msgspec.structs.replace(self, found_at=other.found_at, resolved=other.resolved) == other


class KnownTags(msgspec.Struct, frozen=True):
    """The writable tags that the links to one peer had at some time. This is a stored format."""

    link: IdentityEntry
    checksums: bytes  # the CRC-32 of each identity, which keeps an override small

    def has(self, identity: str) -> bool:
        """Return whether a tag was among them."""
        checksum, size = _checksum(identity), _CHECKSUM_SIZE
        return any(self.checksums[at : at + size] == checksum for at in range(0, len(self.checksums), size))


class FieldPoints:
    """Looks up the identities and places of one configuration. Nothing is computed before it is needed."""

    def __init__(
        self,
        site: Site,
        compiled_links: Mapping[str, object] | None = None,
        disabled_links: Mapping[str, object] | None = None,
    ) -> None:
        """`disabled_links` are compiled with only their disabled devices."""
        self._compiled_links: Final = compiled_links or {}
        self._disabled_links: Final = disabled_links or {}
        self._link_specs: Final = site.links
        self.devices: Final = site.devices
        self.identities: Final = site.identities
        self.written_identities: Final = site.written_identities
        self._known_tags: Final[dict[IdentityEntry, KnownTags]] = {}
        self._successors: Final[dict[IdentityEntry, frozenset[str]]] = {}
        self._writers: Final[dict[str, dict[str, list[tuple[str, list[str]]]]]] = {}  # see `_writers_on`

    @cached_property
    def links(self) -> dict[str, IdentityEntry]:
        """The links and servers by name."""
        return {name: link_entry(spec, self.devices) for name, spec in self._link_specs.items()}

    def tag(self, name: str) -> TagSpec | None:
        """Return the tag `device/tag`, or None if there is none."""
        device, _, tag = name.partition("/")
        return self.devices[device].tags.get(tag) if device in self.devices else None

    def identity(self, name: str) -> str:
        """Return the identity of a device or tag. An internal point follows the tag that it comes from."""
        if not name.startswith(INTERNAL_PREFIX):
            return self.identities.of(name)
        source, space, rest = name.removeprefix(INTERNAL_PREFIX).partition(" ")
        return f"{INTERNAL_PREFIX}{self.identities.of(source)}{space}{rest}"

    def owner(self, identity: str) -> str | None:
        """Return the name of the device or tag that has an identity, or None."""
        name = self.identities.name_of(identity)
        return name if name is not None and (name in self.devices or self.tag(name) is not None) else None

    def of(self, name: str) -> FieldPoint | None:
        """Return the place of a device or tag, or None if it has no link."""
        device, tag = self.devices.get(name.partition("/")[0]), self.tag(name)
        if device is None or device.link not in self.links:
            return None
        link, station = self.links[device.link], self._station(device)
        if tag is None:
            return FieldPoint(link, station)
        return FieldPoint(link, station, _address(device, tag), _outputs(device, tag), _found_at(device, tag))

    def links_of(self, point: FieldPoint) -> frozenset[str]:
        """Return the names of the links that now reach a stored point."""
        return self._links_after(point.link)

    def readers(self, point: FieldPoint) -> Iterator[str]:
        """Yield the tags that have the address of a stored point."""
        links = self._links_after(point.link) if point.address else ()
        for device in self.devices.values():
            if device.link in links and self._station(device) == point.station:
                for name, tag in device.tags.items():
                    if _address(device, tag) == point.address:
                        yield f"{device.name}/{name}"

    def writers(self, point: FieldPoint) -> Iterator[str]:
        """Yield the tags whose commands reach an output of a stored point, some of them repeatedly."""
        for output in (*point.outputs, *point.found_at):
            whole, steps = split_output(output)
            for link in sorted(self._links_after(point.link)):
                for name, other_steps in self._writers_on(link).get(whole, ()):
                    if overlap(steps, other_steps):
                        yield name

    def resolved_outputs(self, name: str) -> tuple[str, ...]:
        """Return the outputs of a tag as far as its compiled link can resolve them now."""
        device = self.devices.get(name.partition("/")[0])
        if device is None:
            return ()
        parts = (self._compiled_links if device.is_enabled else self._disabled_links).get(device.link)
        return tuple(parts.resolved_outputs(name)) if implements(parts, OutputResolvingLink) else ()

    def follow(self, points: Iterable[FieldPoint]) -> None:
        """Have the links keep resolving the outputs of these stored points, and of no others."""
        outputs: dict[str, list[tuple[str, str]]] = {}
        for point in points:
            for link in self._links_after(point.link):
                texts = (*point.outputs, *point.found_at)
                outputs.setdefault(link, []).extend((point.station, text) for text in texts)
        for link, parts in self._compiled_links.items():
            if implements(parts, OutputFollowingLink):
                parts.follow_outputs(outputs.get(link, ()))

    def followed_outputs(self, point: FieldPoint, name: str) -> tuple[str, ...]:
        """Return the outputs of a followed point as the link of the tag `name` last resolved them."""
        parts = self._compiled_links.get(self.devices[name.partition("/")[0]].link)
        if not implements(parts, OutputFollowingLink):
            return ()
        outputs = (parts.followed_output(point.station, text) for text in (*point.outputs, *point.found_at))
        return tuple(filter(None, outputs))

    def resolves_to(self, name: str, link: IdentityEntry, outputs: Sequence[str]) -> bool:
        """Return whether a tag now resolves to an output that overlaps one of `outputs` on a stored link."""
        return any(
            whole == other_whole and overlap(steps, other_steps)
            for whole, steps in map(split_output, self.resolved_outputs(name))
            for other_whole, other_steps in map(split_output, outputs)
        ) and self.is_on_link(name, link)

    def known_tags(self, link: IdentityEntry) -> KnownTags:
        """Return the writable tags that a link, and all others to the same peer, have now."""
        if link not in self._known_tags:
            checksums = [
                _checksum(self.identity(f"{device.name}/{tag.name}"))
                for device in self.devices.values()
                if device.link in self._links_after(link)
                for tag in per_template(device.tags, _writable)
            ]
            self._known_tags[link] = KnownTags(link, b"".join(sorted(checksums)))
        return self._known_tags[link]

    def is_on_link(self, name: str, link: IdentityEntry) -> bool:
        """Return whether a tag is on the successor of a stored link, or on a link to the same peer."""
        device = self.devices.get(name.partition("/")[0])
        return device is not None and device.link in self._links_after(link)

    def also_sets(self, name: str, point: FieldPoint) -> bool:
        """Return whether a tag's commands set an output of a stored point that `writers` does not relate."""
        device, tag = self.devices.get(name.partition("/")[0]), self.tag(name)
        if device is None or tag is None or device.link not in self._links_after(point.link):
            return False
        outputs = (*point.outputs, *point.found_at)
        return any(tag.model.also_sets(device.model, device.name, output) for output in outputs)

    def heartbeat_sets(self, name: str, point: FieldPoint) -> bool:
        """Return whether `name` is a heartbeat with its own address, which is an output of a stored point."""
        device_name, _, tag = name.partition("/")
        if tag != OWN_ADDRESS or not self.is_on_link(name, point.link):
            return False
        model = self.devices[device_name].model
        if (heartbeat := heartbeat_of(model)) is None:  # a reload has removed it
            return False
        address = f"{model.station()} {heartbeat.describe_output()}"
        return any(split_output(output)[0] == address for output in point.outputs)

    def _station(self, device: DeviceSpec) -> str:
        return self._link_specs[device.link].model.field_address_of(device.name, device.model)

    def _links_after(self, link: IdentityEntry) -> frozenset[str]:
        """Return the successor of a stored link, and all links to the same peer."""
        if link not in self._successors:
            links = self.links.values()
            same = [other.name for other in links if link.address and other.address == link.address]
            self._successors[link] = frozenset([*same, *match([link], links).values()])
        return self._successors[link]

    def _writers_on(self, link: str) -> dict[str, list[tuple[str, list[str]]]]:
        """Return the writable tags of a link by address, each with the part of it that it writes."""
        if link not in self._writers:
            writers = self._writers[link] = {}
            for device in self.devices.values():
                for tag in per_template(device.tags, _writable) if device.link == link else ():
                    for output in (*_outputs(device, tag), *_found_at(device, tag)):
                        whole, steps = split_output(output)
                        writers.setdefault(whole, []).append((f"{device.name}/{tag.name}", steps))
        return self._writers[link]


def _checksum(identity: str) -> bytes:
    return zlib.crc32(identity.encode()).to_bytes(_CHECKSUM_SIZE)


def _writable(specs: Mapping[str, TagSpec]) -> Sequence[TagSpec]:
    return [spec for spec in specs.values() if spec.point.writable]


def _address(device: DeviceSpec, tag: TagSpec) -> str:
    return discovered_address(device, tag) or tag.model.field_address()


def _found_at(device: DeviceSpec, tag: TagSpec) -> tuple[str, ...]:
    is_found = tag.point.writable and discovered_address(device, tag)
    return tuple(device.model.field_outputs(tag.model)) if is_found else ()


def _outputs(device: DeviceSpec, tag: TagSpec) -> tuple[str, ...]:
    if tag.point.writable and (address := discovered_address(device, tag)):
        return (f"{device.model.field_address()} {address}",)
    outputs = device.model.field_outputs(tag.model) if tag.point.writable else ()
    return tuple([output.replace("{device}", device.name) for output in outputs])
