"""Records the source text of the running configuration, so that a reload parses only what has changed.

A file that contains only devices is not parsed again while its content is unchanged. Their tags are parsed
lazily if they are needed, for example to report a line number.
"""

from __future__ import annotations

from collections.abc import Callable
from collections.abc import Mapping as MappingOf
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import FilePosition, Key, Mapping, without

SECTION: Final = "devices"
TAGS: Final = "tags"


class DeviceText(msgspec.Struct, frozen=True, gc=False):
    """The recorded source text of one device."""

    written: bytes  # digest of the device as written in the file
    entry: bytes  # the device's part of the configuration version, with tag arrays expanded, compressed


class DeviceFile(msgspec.Struct, frozen=True):
    """The cached outline of a file that contains only devices, without their tags."""

    digest: bytes
    root: Mapping
    # device name, position of its `tags` key, position of the value
    tags: tuple[tuple[Key, FilePosition, FilePosition], ...]


class DeviceTexts(msgspec.Struct, frozen=True, kw_only=True):
    """The source text from which the devices of a configuration were built."""

    devices: MappingOf[Key, DeviceText] = {}
    templates: MappingOf[str, bytes] = {}  # template name → digest of its content
    scans: frozenset[str] = frozenset()  # names of the defined scan classes


class LazyMapping(Mapping):
    """A mapping that is parsed on first access."""

    __slots__ = ("_read",)

    def __init__(self, position: FilePosition, read: Callable[[], Mapping]) -> None:
        self.place = position  # `items` and `places` are set on first access
        self._read = read

    def __getattr__(self, name: str) -> Any:
        if name not in {"items", "places"}:
            raise AttributeError(name)
        node = self._read()
        self.items, self.places = node.items, node.places
        return getattr(self, name)


def device_file(root: Mapping, digest: bytes) -> DeviceFile | None:
    """Return the outline to cache for a file, or None if it contains anything other than devices."""
    section = root.items.get(SECTION)
    if len(root.items) != 1 or not isinstance(section, Mapping):
        return None
    devices, tags = Mapping(section.place), []
    for name, node in section.items.items():
        if not isinstance(node, Mapping):
            return None
        if isinstance(tags_node := node.items.get(TAGS), Mapping):
            tags.append((name, node.places[TAGS], tags_node.place))
            node = without(node, TAGS)
        devices.put(name, section.places[name], node)
    outline = Mapping(root.place)
    outline.put(SECTION, root.places[SECTION], devices)
    return DeviceFile(digest, outline, tuple(tags))


def lazy_tree(file: DeviceFile, path: Path, data: bytes) -> Mapping:
    """Rebuild a file's tree from its outline, with tags that are parsed on first access.

    `data` is the file's content.
    """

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
    for name, key_place, position in file.tags:
        device_outline = devices.items[name]
        assert isinstance(device_outline, Mapping)
        device = devices.items[name] = without(device_outline)
        device.put(TAGS, key_place, LazyMapping(position, partial(tags_of, name)))
    root = Mapping(file.root.place)
    root.put(SECTION, file.root.places[SECTION], devices)
    return root
