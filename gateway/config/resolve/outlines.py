"""Builds the `Outline` of a site."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec

from gateway.config.model import uid_of
from gateway.config.resolve.discovered_tags import DISCOVERED_AT
from gateway.config.site import DeviceSpec, LinkSpec, Site, TagSpec
from gateway.config.tags.device_tags import OwnTags, per_template, summary_of
from gateway.core.changes.outline import DeviceOutline, Outline, TagOutline
from gateway.core.identity import IdentityEntry

_decode_tags: Final = msgspec.msgpack.Decoder(dict[str, TagOutline]).decode


def outline_of(site: Site, devices: Iterable[str] | None = None) -> Outline:
    """Return the outline of a site, with all links, and with all devices or only the named ones."""
    names = site.devices if devices is None else [name for name in devices if name in site.devices]
    specs = [site.devices[name] for name in names]
    return _outline(site, {spec.name: _device(site, spec, _device_tags(spec)) for spec in specs})


def outline_without_tags(site: Site) -> Outline:
    """Return the links and devices of a site. `encoded_tags` supplies the rest."""
    return _outline(site, {name: _device(site, spec, {}) for name, spec in site.devices.items()})


def encoded_tags(site: Site) -> Iterator[bytes]:
    """Yield the tags of each device as MessagePack, which needs a fifth of the memory of their objects."""
    for spec in site.devices.values():
        yield msgspec.msgpack.encode(_device_tags(spec)) if spec.found else summary_of(spec.tags, _encoded)


def encoded_outline(site: Site) -> bytes:
    """Return `outline_of(site)` as MessagePack, without creating objects for all tags at once."""
    outline = outline_without_tags(site)
    devices = {
        name: (device.uid, device.link, device.station, msgspec.Raw(tags))
        for (name, device), tags in zip(outline.devices.items(), encoded_tags(site), strict=True)
    }
    return msgspec.msgpack.encode(msgspec.structs.asdict(outline) | {"devices": devices})


def _outline(site: Site, devices: dict[str, DeviceOutline]) -> Outline:
    return Outline(
        links=tuple([link_entry(spec, site.devices) for spec in site.links.values()]),
        devices=devices,
        ports={name: port for name, spec in site.links.items() if spec.is_server and (port := _port(spec))},
    )


def link_entry(spec: LinkSpec, devices: Mapping[str, DeviceSpec]) -> IdentityEntry:
    """Return the name, `uid` and address of a link or server."""
    model, device = spec.model, devices.get(spec.name)
    uid = uid_of(model)
    if device is not None and device.model.host is not None:  # an implicit link is renamed with its device
        uid = device.uids.device
    address = model.field_address()  # stored as a digest, because a URL may contain a secret
    digest = hashlib.sha256(f"{spec.driver} {spec.is_server} {address}".encode()).hexdigest()[:16]
    return IdentityEntry(spec.name, uid, address and digest)


def _port(spec: LinkSpec) -> str:
    port = getattr(getattr(spec.model, "listen", None), "port", 0)
    transport = "udp" if getattr(spec.model, "transport", "") == "udp" else "tcp"
    return f"{spec.driver} {transport} {port}" if port else ""


def _device(site: Site, spec: DeviceSpec, tags: dict[str, TagOutline]) -> DeviceOutline:
    link = site.links.get(spec.link)
    station = "" if link is None else link.model.field_address_of(spec.name, spec.model)
    return DeviceOutline(spec.uids.device, spec.link, station, tags)


def _device_tags(spec: DeviceSpec) -> dict[str, TagOutline]:
    if isinstance(spec.tags, OwnTags):  # ten times as fast as building them again
        tags = _decode_tags(summary_of(spec.tags, _encoded))
    else:
        tags = per_template(spec.tags, _tags)
    found = {
        name: msgspec.structs.replace(tags[name], address=address, path="")
        for name in spec.found
        if name in tags and (address := discovered_address(spec, spec.tags[name]))
    }
    return tags | found if found else tags


def discovered_address(device: DeviceSpec, tag: TagSpec) -> str:
    """Return what replaces the address of a discovered tag, or "" for other tags."""
    # Discovery keeps such a name with its variable, whereas both its address and its path can change.
    return f"discovered {tag.name}" if tag.name in device.found and hasattr(tag.model, DISCOVERED_AT) else ""


def _encoded(specs: Mapping[str, TagSpec]) -> bytes:
    return msgspec.msgpack.encode(_tags(specs))


def _tags(specs: Mapping[str, TagSpec]) -> dict[str, TagOutline]:
    return {
        name: TagOutline(
            uid_of(spec.model),
            spec.model.field_address(),
            spec.point.type,
            spec.point.unit,
            spec.point.writable,
            str(getattr(spec.model, DISCOVERED_AT, None) or ""),
        )
        for name, spec in specs.items()
    }
