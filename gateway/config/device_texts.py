"""What the running configuration was made from, so that a reload reads only what is new.

A file with devices alone is not parsed again while its bytes are the same. Whoever wants to see the tags of
such a device all the same, to name a line of them, gets them: they are parsed then.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Mapping as MappingOf
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.reader import read
from gateway.config.tree import FilePosition, Key, Mapping, without

SECTION: Final = "devices"
TAGS: Final = "tags"


class DeviceText(msgspec.Struct, frozen=True, gc=False):
    """What a device says."""

    written: bytes  # digest of it as the file has it
    entry: bytes  # its part of the configuration's version: arrays of tags written out, compressed


class DeviceFile(msgspec.Struct, frozen=True):
    """A file that has devices alone: what it says but for their tags."""

    digest: bytes
    root: Mapping
    tags: tuple[tuple[Key, FilePosition, FilePosition], ...]  # device, and where its tags are: key and value


class DeviceTexts(msgspec.Struct, frozen=True, kw_only=True):
    """What the devices of a configuration were made from."""

    devices: MappingOf[Key, DeviceText] = {}
    templates: MappingOf[str, bytes] = {}  # digests of what they say
    scans: frozenset[str] = frozenset()  # names of the classes that there are


class UnreadMapping(Mapping):
    """A mapping that is read when somebody looks into it."""

    __slots__ = ("_read",)

    def __init__(self, place: FilePosition, read: Callable[[], Mapping]) -> None:
        self.place = place  # `items` and `places` are not there yet
        self._read = read

    def __getattr__(self, name: str) -> Any:
        if name not in {"items", "places"}:
            raise AttributeError(name)
        node = self._read()
        self.items, self.places = node.items, node.places
        return getattr(self, name)


def device_file(root: Mapping, digest: bytes) -> DeviceFile | None:
    """What to remember of a file; None for one that has more than devices."""
    section = root.items.get(SECTION)
    if len(root.items) != 1 or not isinstance(section, Mapping):
        return None
    devices, tags = Mapping(section.place), []
    for name, node in section.items.items():
        if not isinstance(node, Mapping):
            return None
        if isinstance(found := node.items.get(TAGS), Mapping):
            tags.append((name, node.places[TAGS], found.place))
            node = without(node, TAGS)
        devices.put(name, section.places[name], node)
    outline = Mapping(root.place)
    outline.put(SECTION, root.places[SECTION], devices)
    return DeviceFile(digest, outline, tuple(tags))


def unparsed(file: DeviceFile, path: Path, data: bytes) -> Mapping:
    """The file's tree, with tags that are parsed when somebody looks at them. `data`: what is in the file."""

    @cache
    def parsed() -> Mapping:
        root, _ = read(data, str(path))
        assert isinstance(root, Mapping)
        return root

    def tags_of(name: Key) -> Mapping:
        devices = parsed().items[SECTION]
        assert isinstance(devices, Mapping)
        device = devices.items[name]
        assert isinstance(device, Mapping)
        tags = device.items[TAGS]
        assert isinstance(tags, Mapping)
        return tags

    section = file.root.items[SECTION]
    assert isinstance(section, Mapping)
    devices = without(section)
    for name, key_place, place in file.tags:
        own = devices.items[name]
        assert isinstance(own, Mapping)
        device = devices.items[name] = without(own)
        device.put(TAGS, key_place, UnreadMapping(place, partial(tags_of, name)))
    root = Mapping(file.root.place)
    root.put(SECTION, file.root.places[SECTION], devices)
    return root
