"""The outline of a configuration: what each entry is and addresses. Unlike a `Site`, it can be stored.

`Succession` compares the outlines before and after an edit, in these terms:

- peer: the address that a link connects to.
- station: a device's address on its link, such as a unit number.
- location: a peer and a station, which together identify a physical device.
- field point: a location and a tag's address, which together identify a physical value.
- successor: the new entry that continues an old one. `gateway.core.identity.match` finds it.
- heir: the new tag that reads an old tag's field point. Usually this is its successor.
- same signal: a client that was served the old tag may be served the new one instead.

For example, `pump/speed` has `uid: speed` and reads register 10. An edit renames it to `pump/rpm`, moves it
to register 12, and adds `pump/flow` at register 10. The successor of `pump/speed` is `pump/rpm`, which is the
same signal at another field point. Its heir is `pump/flow`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from typing import Final

import msgspec

from gateway.core.changes.tag_matching import match_tags
from gateway.core.identity import IdentityEntry, as_written, match
from gateway.core.point import ValueType


class TagOutline(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One tag."""

    uid: str
    address: str  # within its device; empty for a calculated tag
    type: ValueType
    unit: str
    is_writable: bool = False  # releases up to 0.3.0 neither store nor read it
    path: str = ""  # takes precedence over `address`; releases up to 0.4.0 neither store nor read it

    @property
    def followed(self) -> str:
        """The address that the driver follows."""
        return self.path or self.address

    def is_at(self, other: TagOutline) -> bool:
        """Return whether two tags have the same address. If both have a path, only that counts."""
        return self.followed == other.followed or (
            self.address == other.address and not (self.path and other.path)
        )


class DeviceOutline(msgspec.Struct, frozen=True, array_like=True):
    """One device. Those of a template share their `tags`."""

    uid: str
    link: str  # empty if all its tags are calculated
    station: str  # its address on the link
    tags: dict[str, TagOutline]


class Outline(msgspec.Struct, frozen=True, kw_only=True):
    """The links, devices and tags of a configuration, or those that one owner of state refers to."""

    links: tuple[IdentityEntry, ...] = ()  # including the servers
    devices: dict[str, DeviceOutline] = {}
    ports: dict[str, str] = {}  # the protocol and port of each server that listens on one

    @property
    def is_provisional(self) -> bool:
        """Whether a device or tag has a provisional `uid`."""
        return any(
            _is_provisional(device.uid) or any(_is_provisional(tag.uid) for tag in device.tags.values())
            for device in self.devices.values()
        )

    def tag(self, name: str) -> TagOutline | None:
        """Return the tag `device/tag`, or None if there is none."""
        device, _, tag = name.partition("/")
        return self.devices[device].tags.get(tag) if device in self.devices else None

    def has(self, name: str) -> bool:
        """Return whether a device or tag exists."""
        return name in self.devices or self.tag(name) is not None

    def identity(self, name: str) -> str:
        """Return the identity of one of its devices or tags."""
        device, slash, tag = name.partition("/")
        item = self.devices[device]
        return f"{item.uid or device}{slash}{tag and (item.tags[tag].uid or tag)}"


class Succession:
    """Matches the entries of two outlines. Each mapping is from old name to new name."""

    def __init__(self, old: Outline, new: Outline) -> None:
        self.old: Final = old
        self.new: Final = new
        self.links: Final = match(_links(old, new), _links(new, old))

    @cached_property
    def devices(self) -> dict[str, str]:
        """The devices that remain."""
        return match(
            [
                IdentityEntry(name, item.uid, self._old_location(item))
                for name, item in self.old.devices.items()
            ],
            [
                IdentityEntry(name, item.uid, self._new_location(item))
                for name, item in self.new.devices.items()
            ],
        )

    @cached_property
    def tags(self) -> dict[str, str]:
        """The tags that remain, as `device/tag`. A tag that moves to another device is found by address."""
        pairs: dict[str, str] = {}
        for before, after in self.devices.items():
            old, new = self.old.devices[before].tags, self.new.devices[after].tags
            names = {tag: tag for tag in old} if old == new else _match_tags(old, new)
            pairs.update((f"{before}/{tag}", f"{after}/{now}") for tag, now in names.items())
        if len(pairs) == sum(len(device.tags) for device in self.old.devices.values()):
            return pairs
        left = [IdentityEntry(name, address=at) for name, at in self._old_field_points() if name not in pairs]
        if not left:
            return pairs
        taken, wanted = set(pairs.values()), {entry.address for entry in left}
        free = {name: at for name, at in self._new_field_points() if at in wanted and name not in taken}
        moved = match(left, [IdentityEntry(name, address=at) for name, at in free.items()])
        return pairs | {old: new for old, new in moved.items() if self.is_same_field_point(old, new)}

    def links_by_devices(self) -> dict[str, str]:
        """Return `links`, and those that only their devices identify, such as the links to one broker."""
        old, new = self.old.devices, self.new.devices
        return {old[name].link: new[now].link for name, now in self.devices.items()} | self.links

    def is_lost(self, identity: str) -> bool:
        """Return whether a device or tag has this identity in the old outline, and none in the new one."""
        device, slash, tag = identity.partition("/")
        old, new = (devices.get(device) for devices in self._by_identity)
        if old is None or (slash and not _has_tag(old, tag)):
            return False
        return new is None or bool(slash and not _has_tag(new, tag))

    @cached_property
    def _by_identity(self) -> list[dict[str, DeviceOutline]]:
        return [
            {item.uid or name: item for name, item in side.devices.items()} for side in (self.old, self.new)
        ]

    def keeps_identity(self, old_name: str, new_name: str | None) -> bool:
        """Return whether a device or tag has a successor with its identity."""
        return new_name is not None and self.old.identity(old_name) == self.new.identity(new_name)

    @cached_property
    def is_ambiguous(self) -> bool:
        """Whether a device or tag is matched by address to an identity that another one had."""
        return any(
            old != new and self.old.has(new) and self.keeps_identity(new, new)
            for pairs in (self.devices, self.tags)
            for old, new in pairs.items()
        )

    def is_undecided(self, old_name: str) -> bool:
        """Return whether the successor of a device or tag is a guess, because an edit is not answered."""
        return not self._undecided.isdisjoint((old_name, old_name.partition("/")[0]))

    @cached_property
    def _undecided(self) -> set[str]:
        return {name for name in self.questioned() if not self._is_decided(name)}

    def questioned(self) -> set[str]:
        """Return the names that an ambiguous edit reuses, and those that had their addresses."""
        names = set(_questioned(self.old.devices, self.new.devices, self.devices))
        for before, after in self.devices.items():
            old, new = self.old.devices[before].tags, self.new.devices[after].tags
            if old != new:
                moves = ((tag, self.tags.get(f"{before}/{tag}", "").partition("/")) for tag in old)
                successors = {tag: now for tag, (device, _, now) in moves if device == after}
                names.update(f"{before}/{tag}" for tag in _questioned(old, new, successors))
        return names

    def _is_decided(self, name: str) -> bool:
        """Return whether the successor has an entry's identity, or a `uid` gives its name to another."""
        if not self.old.has(name):
            return True
        device, _, tag = name.partition("/")
        if self.keeps_identity(name, (self.tags if tag else self.devices).get(name)):
            return True
        holder = self.new.tag(f"{self.devices.get(device)}/{tag}") if tag else self.new.devices.get(name)
        if holder is None or not _is_stated(holder.uid):
            return False
        return holder.uid != as_written(self.old.identity(name).rpartition("/")[2])

    def is_same_signal(self, old_name: str, new_name: str) -> bool:
        """Return whether a client that was served one tag gets the same signal from the other.

        That holds for a tag that has moved, and for two names of an address at which nothing has moved.
        """
        if self.tags.get(old_name) == new_name:
            devices = old_name.partition("/")[0], new_name.partition("/")[0]
            return self.is_same_field_point(old_name, new_name) or not self._takes_over(*devices)
        return (
            self.is_same_field_point(old_name, new_name)
            and self.is_same_field_point(old_name, self.tags.get(old_name, new_name))
            and self.is_same_field_point(self._predecessors.get(new_name, old_name), new_name)
        )

    @cached_property
    def _predecessors(self) -> dict[str, str]:
        return {new: old for old, new in self.tags.items()}

    def _takes_over(self, old_name: str, new_name: str) -> bool:
        """Return whether a device gets another device's address without its own name as `uid`."""
        device = self.new.devices[new_name]
        is_moved = device.uid != new_name and not self.is_same_location(old_name, new_name)
        return is_moved and self._new_location(device) in self._old_locations

    @cached_property
    def _old_locations(self) -> set[str]:
        return set(map(self._old_location, self.old.devices.values()))

    def heir(self, old_name: str) -> str | None:
        """Return the tag that now has a tag's field point, preferably its successor, or None."""
        successor, tag = self.tags.get(old_name), self.old.tag(old_name)
        if tag is None or (successor is not None and self.is_same_field_point(old_name, successor)):
            return successor
        location = self._old_location(self.old.devices[old_name.partition("/")[0]])
        return self._by_field_point.get(f"{location} {tag.address}")

    @cached_property
    def _by_field_point(self) -> dict[str, str]:
        return {at: name for name, at in self._new_field_points()}

    def is_same_field_point(self, old_name: str, new_name: str) -> bool:
        """Return whether two tags have the same location and address, whatever their names.

        A link whose host was corrected is the same link. Tags without an address must match otherwise.
        """
        old, new = self.old.tag(old_name), self.new.tag(new_name)
        if old is None or new is None or not old.is_at(new):
            return False
        if not old.address:
            return self.tags.get(old_name) == new_name
        return self.is_same_location(old_name.partition("/")[0], new_name.partition("/")[0])

    def is_same_location(self, old_name: str, new_name: str) -> bool:
        """Return whether two devices have the same location, whatever their names."""
        return self._old_location(self.old.devices[old_name]) == self._new_location(
            self.new.devices[new_name]
        )

    @cached_property
    def _new_peers(self) -> dict[str, str]:
        """The peer of each new link. Several links may have the same peer."""
        return {link.name: link.address or link.name for link in self.new.links}

    @cached_property
    def _old_peers(self) -> dict[str, str]:
        """The peer of each old link, in terms of `_new_peers`.

        A link with a new address normally has the same peer, whose address was corrected. But if one link
        takes an address that another gives up, the peers stay with the addresses, regardless of `uid`.
        """
        old, new = {link.name: link.address for link in self.old.links}, self._new_peers
        unchanged = {name: now for name, now in self.links.items() if old[name] == new[now]}
        given_up = {old[name] for name in old.keys() - unchanged.keys()}
        traded = given_up & {new[name] for name in new.keys() - unchanged.values()}
        return old | {
            name: new[now] for name, now in self.links.items() if traded.isdisjoint((old[name], new[now]))
        }

    def _old_location(self, device: DeviceOutline) -> str:
        return _location(self._old_peers.get(device.link, ""), device)

    def _new_location(self, device: DeviceOutline) -> str:
        return _location(self._new_peers.get(device.link, device.link), device)

    def _old_field_points(self) -> Iterator[tuple[str, str]]:
        for name, device in self.old.devices.items():
            yield from _field_points(name, device, self._old_location(device))

    def _new_field_points(self) -> Iterator[tuple[str, str]]:
        for name, device in self.new.devices.items():
            yield from _field_points(name, device, self._new_location(device))


def identifying_ports(old: Iterable[str], new: Iterable[str]) -> set[str]:
    """Return the ports that have one server on each side. Such a port is its address, whatever the host."""
    before, after = Counter(old), Counter(new)
    return {port for port in before if port and before[port] == after[port] == 1}


def _links(side: Outline, other: Outline) -> list[IdentityEntry]:
    unique = identifying_ports(side.ports.values(), other.ports.values())
    ports = {name: port for name, port in side.ports.items() if port in unique}
    return [link._replace(address=ports[link.name]) if link.name in ports else link for link in side.links]


def _questioned(
    old: Mapping[str, DeviceOutline | TagOutline],
    new: Mapping[str, DeviceOutline | TagOutline],
    successors: Mapping[str, str],
) -> Iterator[str]:
    """Yield the names that get a provisional `uid` or lose their match without one, and their sources."""
    uids = {entry.uid for entry in old.values()}
    reused = {name for name, entry in new.items() if entry.uid not in uids and _is_provisional(entry.uid)}
    for name in old.keys() & new.keys():
        has_uid = bool(new[name].uid) or _is_stated(old[name].uid)
        if not has_uid and successors.get(name) != name:
            reused.add(name)
    yield from reused
    yield from (name for name, now in successors.items() if now in reused)


def _is_stated(uid: str) -> bool:
    return bool(uid) and not _is_provisional(uid)


def _is_provisional(uid: str) -> bool:
    return bool(uid) and uid != as_written(uid)


def _has_tag(device: DeviceOutline, identity: str) -> bool:
    tag = device.tags.get(identity)
    return (tag is not None and not tag.uid) or any(item.uid == identity for item in device.tags.values())


def _location(peer: str, device: DeviceOutline) -> str:
    return peer and f"{peer} {device.station}"


def _field_points(name: str, device: DeviceOutline, location: str) -> Iterator[tuple[str, str]]:
    for tag, item in device.tags.items():
        if location and item.address:
            yield f"{name}/{tag}", f"{location} {item.address}"


def _match_tags(old: dict[str, TagOutline], new: dict[str, TagOutline]) -> dict[str, str]:
    writable = {name for name, tag in new.items() if tag.is_writable}
    return match_tags(_entries(old, new), _entries(new, old), writable)


def _entries(tags: dict[str, TagOutline], other: dict[str, TagOutline]) -> list[IdentityEntry]:
    """Identify each tag by its path, unless the other side knows it only by its address."""
    followed = {tag.followed for tag in other.values()}
    return [
        IdentityEntry(
            name,
            tag.uid,
            tag.address if tag.followed not in followed and tag.address in followed else tag.followed,
        )
        for name, tag in tags.items()
    ]
