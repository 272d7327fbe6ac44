"""Tags that a driver finds at a device with `match` or `watch: health`, and that the gateway writes down.

They are in `found/DEVICE.yaml` of the state directory, so that a configuration is known before a device
answers. They count as if they stood among the tags of the device; there the configuration can add to them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from collections.abc import Mapping as MappingOf
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.draft import DraftTag, tag_lines
from gateway.config.faults import Collector
from gateway.config.reader import read
from gateway.config.scalars import did_you_mean
from gateway.config.site import DeviceSpec
from gateway.config.sources import Sources
from gateway.config.tree import FilePosition, Mapping, Node, is_null, merged, plain, without
from gateway.core.figures import counted

MATCH: Final = "match"
WATCH: Final = "watch"
DIRECTORY: Final = "found"
TAGS: Final = "tags"
GONE: Final = "gone"
_NAMED: Final = 3  # tags in a message; the others are counted
_HEAD: Final = """\
# The tags that the gateway found at {device}. It writes this file anew when there are others.
# Change a tag in the configuration: `tags: {{NAME: {{unit: bar}}}}`; `tags: {{NAME: null}}` leaves it out.
# Tags under `gone` are no longer at the device. Delete their lines, then reload the gateway, to forget them.
"""

TagKeys = dict[str, dict[str, Any]]
"""Name → what users would write of the tag."""


class Found(msgspec.Struct, frozen=True):
    """What one device has, and what it had before."""

    tags: TagKeys = {}
    gone: TagKeys = {}

    def now(self, tags: Iterable[tuple[str, dict[str, Any]]]) -> Found:
        """After looking again: `tags` with the names that they should have.

        A tag keeps its name as long as its address (`at`) or its name is the same.
        """
        known = {**self.gone, **self.tags}
        names = {keys["at"]: name for name, keys in known.items()}
        found = list(tags)
        there = {names[keys["at"]] for _, keys in found if keys["at"] in names}
        result: TagKeys = {}
        for wanted, keys in found:
            name = names.get(keys["at"]) or free_name(wanted, {*there, *result})
            result[name] = keys
        return Found(result, {name: keys for name, keys in known.items() if name not in result})

    def text(self, device: str) -> bytes:
        """As its file has it."""
        lines = [_HEAD.format(device=device)]
        for section, tags in ((TAGS, self.tags), (GONE, self.gone)):
            if tags:
                listed = [DraftTag(name, keys) for name, keys in tags.items()]
                lines += [f"{section}:\n", *(f"{line}\n" for line in tag_lines(listed, indent=2))]
        return "".join(lines).encode()


def free_name(wanted: str, taken: Iterable[str]) -> str:
    """`wanted`, or with a number behind it."""
    name, count = wanted, 1
    while name in taken:
        count += 1
        name = f"{wanted}-{count}"
    return name


def file_of(directory: Path, device: str) -> Path:
    """`directory`: the gateway's state."""
    return directory / DIRECTORY / f"{device}.yaml"


def read_found(data: bytes) -> Found:
    """What a file has; nothing where it cannot be read, as the device is asked again then."""
    node, _ = read(data, "")
    sections = plain(node) if isinstance(node, Mapping) else {}
    return Found(*(_sound(sections.get(section)) for section in (TAGS, GONE)))


def _sound(tags: object) -> TagKeys:
    given = tags if isinstance(tags, dict) else {}
    return {
        str(name): keys
        for name, keys in given.items()
        if isinstance(keys, dict) and isinstance(keys.get("at"), str)
    }


class FoundTags:
    """Those of one configuration."""

    def __init__(self, state: Path | None, tried: MappingOf[str, bytes], sources: Sources) -> None:
        """`state`: the gateway's state directory. `tried`: files by device that are not written yet."""
        self._state: Final = state
        self._tried: Final = tried
        self._sources: Final = sources
        self.names: Final[dict[str, frozenset[str]]] = {}  # by device
        self.files: Final[dict[str, str]] = {}  # by device
        self.awaited: Final[dict[str, FilePosition]] = {}  # devices at which nobody has looked yet

    def add_to(self, root: Mapping, faults: Collector) -> None:
        """Put them among the tags of their devices. What is wrong with them is left out, with a warning."""
        devices, templates = root.items.get("devices"), root.items.get("templates")
        if self._state is None or not isinstance(devices, Mapping):
            return
        for name, node in [*devices.items.items()]:
            if not isinstance(name, str) or not isinstance(node, Mapping):
                continue
            use = node.items.get("use")
            template = _child(templates, None if use is None else plain(use))
            if _finds_tags(node) or _finds_tags(template):
                faults.growing.add(name)
                found = self._read(name, devices.places[name], faults)
                if found is None:
                    self.awaited[name] = devices.places[name]
                own = node.items.get(TAGS)
                if own is None or is_null(own) or isinstance(own, Mapping):
                    device = devices.items[name] = without(node)
                    said = own if isinstance(own, Mapping) else Mapping(node.place)
                    place = node.places.get(TAGS, devices.places[name])
                    device.put(TAGS, place, self._together(name, found, said, _child(template, TAGS), faults))

    def _read(self, device: str, place: FilePosition, faults: Collector) -> Mapping | None:
        """The tags of a device; None where nobody has looked for them."""
        assert self._state is not None
        path = file_of(self._state, device)
        data = self._tried.get(device)
        if data is None:
            if not self._sources.matches(path.parent, path.name):
                return None
            try:
                data = self._sources.read(path)
            except OSError as error:
                expected = "a readable file; the tags are looked for again"
                faults.leave_out((place, f"{path}, which cannot be read ({error.strerror})", expected))
                return None
        self.files[device] = str(path)
        faults.lenient.add(str(path))
        root, wrong = read(data, str(path))
        faults.read(wrong)
        if wrong or not isinstance(root, Mapping):
            return None
        gone = _child(root, GONE)
        if gone.items:
            found = f"{_listed([*map(str, gone.items)])} of {device}, no longer at the device"
            faults.warn((gone.place, found, "these lines deleted, unless they come back"))
        return merged(gone, _child(root, TAGS))

    def _together(
        self, device: str, found: Mapping | None, own: Mapping, template: Mapping, faults: Collector
    ) -> Mapping:
        """`own` and `template`: tags that the configuration has."""
        known = {*template.items, *(() if found is None else found.items)}
        waiting = [key for key, tag in own.items.items() if key not in known and not _has_source(tag)]
        if found is None:
            found = Mapping(own.place)
        else:
            for key in waiting:
                if not is_null(own.items[key]):
                    hint = did_you_mean(str(key), map(str, known))
                    text = f"tag {key}, which {device} does not have"
                    faults.leave_out((own.places[key], text, f"one that is there, or `at`{hint}"))
        own = without(own, *waiting)
        addressed = {key for key, tag in own.items.items() if isinstance(tag, Mapping) and "at" in tag.items}
        tags = merged(found, own)
        self.names[device] = frozenset(
            str(key) for key in found.items if key in tags.items and key not in addressed
        )
        return tags


def origins(devices: Iterable[DeviceSpec]) -> Iterator[str]:
    """Where found tags come from, a line for each device that has any."""
    for one in devices:
        if one.found:
            count = len(one.found)
            tags = counted(count, "tag")
            yield f"{one.name}: {tags} found at the device, as written down in {one.found_in}"


def _finds_tags(device: Mapping) -> bool:
    watch = device.items.get(WATCH)  # other drivers watch other things, with keys of their own
    return MATCH in device.items or (watch is not None and plain(watch) == "health")


def _has_source(tag: Node) -> bool:
    """Whether it says where its value comes from."""
    return isinstance(tag, Mapping) and ("at" in tag.items or "expr" in tag.items)


def _child(node: Node | None, key: Any) -> Mapping:
    found = node.items.get(key) if isinstance(node, Mapping) and isinstance(key, str) else None
    return found if isinstance(found, Mapping) else Mapping(FilePosition("", 1, 1))


def _listed(names: list[str]) -> str:
    more = len(names) - _NAMED
    return ", ".join(names[:_NAMED]) + (f" and {more} more tags" if more > 0 else "")
