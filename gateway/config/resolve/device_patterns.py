"""Device patterns: entries of `devices` that stand for any number of devices, which a driver discovers.

The gateway stores each pattern's devices in `found/devices/PATTERN.yaml` in the state directory. They are
added to the `devices` section before it is validated, so everything else treats them like configured devices.
"""

from __future__ import annotations

import hashlib
import re
import unicodedata
from collections.abc import Container, Iterator
from collections.abc import Mapping as MappingOf
from pathlib import Path
from typing import Annotated, Any, Final

from pydantic import BeforeValidator, Field

from gateway.config.faults import Collector, validate
from gateway.config.kinds import Kinds
from gateway.config.model import UID, takes_uid, uid_of
from gateway.config.models import Device
from gateway.config.parsing.device_texts import LazyMapping
from gateway.config.parsing.reader import read
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.sources import Sources
from gateway.config.parsing.tree import FilePosition, Mapping, merge_nodes, to_python, without
from gateway.config.resolve.discovered_tags import child_mapping, discovered_tags_path
from gateway.config.resolve.identities import device_identity
from gateway.config.site import Site
from gateway.config.values import NAME_EXPECTED, NAME_SIZE_MAX, fault, is_name
from gateway.core.formatting import format_count

DEVICES: Final = "devices"
_PREFIX_SIZE: Final = 48  # characters
_LABEL_SIZE: Final = 64  # bytes, because a device's name can become a file name
_UNSAFE: Final = re.compile(r"[^\w.\-]+")
_HEADER: Final = (
    "# Devices that the gateway discovered for {pattern}. It adds a line for each new device.\n"
    "# To remove or rename one, edit its line and reload the gateway. A removed device returns when it sends "
    "again.\n"
)

StoredDevices = dict[str, dict[str, Any]]
"""Device name → the keys that identify the device, as they would appear in the configuration."""


def _prefix(value: object) -> str:
    if not isinstance(value, str) or len(value) > _PREFIX_SIZE or (value and not is_name(value)):
        expected = f"the start of a name, such as room-, with at most {_PREFIX_SIZE} characters; or ''"
        raise fault(format_value(value), expected)
    return value


class DiscoveringDevice(Device):
    """The device keys of a driver that can discover devices."""

    # Limit (Configuration): Devices that one entry with wildcards discovers.
    # Beyond: Further devices are ignored, and the link's status shows a warning.
    # Key: `max_devices` of the device
    max_devices: int = Field(
        200, ge=1, le=10_000, description="With wildcards: the maximum number of devices to discover."
    )
    prefix: Annotated[str, BeforeValidator(_prefix)] | None = Field(
        None,
        description="With wildcards: the start of the discovered devices' names. Default: this entry's name "
        "and a hyphen.",
    )

    def is_pattern(self) -> bool:
        """Return whether this entry is a pattern rather than a single device."""
        raise NotImplementedError

    def accepts(self, keys: MappingOf[str, Any]) -> bool:
        """Return whether this pattern covers the device that `keys` identify. They may have been edited."""
        raise NotImplementedError

    def name_prefix(self, pattern: str) -> str:
        """Return the start of the discovered devices' names, given the name of this entry."""
        return default_prefix(pattern) if self.prefix is None else self.prefix


def default_prefix(pattern: str) -> str:
    """Return the start of the names of a pattern's devices if it has no `prefix`."""
    return f"{pattern[: _PREFIX_SIZE - 1]}-"


def device_name(prefix: str, label: str, taken: Container[str]) -> str:
    """Return a valid name, not in `taken`, for the device that its source calls `label`."""
    safe = _UNSAFE.sub("-", unicodedata.normalize("NFC", label)).strip("-._")
    stem = prefix + safe.encode()[:_LABEL_SIZE].decode(errors="ignore")
    digest = hashlib.sha256(label.encode()).hexdigest()[:6]
    unique = f"{stem}-{digest}" if safe else f"{stem}{digest}"
    name, count = stem if safe else unique, 0
    while name in taken:
        count += 1
        name = unique if count == 1 else f"{unique}-{count}"
    assert len(name) <= NAME_SIZE_MAX
    return name


def stored_key(pattern: str) -> str:
    """Return the key of a pattern's file in `Kinds.tried`."""
    return f"{DEVICES}/{pattern}"


def stored_path(state: Path, identity: str) -> Path:
    """Return the path of the file with the devices of the pattern that has this identity."""
    return discovered_tags_path(state, stored_key(identity))


def parse_stored(data: bytes) -> StoredDevices:
    """Parse a pattern's file. Invalid entries are omitted, as their devices are discovered again."""
    entries = to_python(child_mapping(read(data, "")[0], DEVICES))
    return {name: keys for name, keys in entries.items() if is_name(name) and isinstance(keys, dict)}


def format_stored(pattern: str, devices: StoredDevices) -> bytes:
    """Serialise a pattern's devices as the content of its file."""
    from gateway.config.draft import DraftTag, tag_lines

    lines = tag_lines((DraftTag(name, keys) for name, keys in devices.items()), indent=2)
    return "\n".join([f"{_HEADER.format(pattern=pattern)}{DEVICES}:", *lines, ""]).encode()


def describe_patterns(site: Site, state: Path) -> Iterator[str]:
    """Yield one line for each pattern, with the number of its devices and their file."""
    for name, pattern in site.device_patterns.items():
        assert isinstance(pattern.model, DiscoveringDevice)
        count = sum(device.pattern == name for device in site.devices.values())
        limit = format_count(pattern.model.max_devices, "device")
        where = f", stored in {stored_path(state, pattern.uids.device or name)}" if count else " so far"
        yield f"{name}: {count} of at most {limit} discovered{where}"


class DevicePatterns:
    """Finds the patterns of a configuration, and adds their stored devices to it."""

    def __init__(self, state: Path | None, kinds: Kinds, sources: Sources, errors: Collector) -> None:
        """`state` is the gateway's state directory."""
        self._state: Final = state
        self._kinds: Final = kinds
        self._sources: Final = sources
        self._errors: Final = errors
        self._identities: Final[set[str]] = set()  # of all devices so far
        self.names: Final[set[str]] = set()
        self.origins: Final[dict[str, str]] = {}  # the pattern of each discovered device

    def add_to(self, root: Mapping) -> None:
        """Append the stored devices to the `devices` section. Invalid ones are skipped with a warning."""
        devices, templates = child_mapping(root, DEVICES), child_mapping(root, "templates")
        models = self._models_by_link(child_mapping(root, "links"))
        patterns: list[tuple[str, Mapping, DiscoveringDevice]] = []
        configured: list[DiscoveringDevice] = []
        for name, node in devices.items.items() if models else ():
            if not isinstance(name, str) or not is_name(name) or not isinstance(node, Mapping):
                continue
            use = node.items.get("use")
            template = child_mapping(templates, None if use is None else to_python(use))
            settings = merge_nodes(*(without(part, "use", "defaults", "tags") for part in (template, node)))
            keys = to_python(settings)
            if isinstance(link := keys.get("link"), str) and link in models:
                model, errors = validate(models[link], settings, keys, node.place)  # reported by `Devices`
                if model is not None and not errors and model.is_pattern():
                    patterns.append((name, node, model))
                elif model is not None:
                    configured.append(model)
        self.names.update(name for name, _, _ in patterns)
        if patterns:
            self._identities.update(device_identity(root, self._kinds, str(name)) for name in devices.items)
        for name, node, model in patterns:
            self._errors.device_prefixes.add(model.name_prefix(name))
            self._add_devices(name, node, model, devices, configured)

    def _models_by_link(self, links: Mapping) -> dict[object, type[DiscoveringDevice]]:
        models: dict[object, type[DiscoveringDevice]] = {}
        for name in links.items:
            node = child_mapping(links, name).items.get("driver")
            driver = None if node is None else to_python(node)
            if isinstance(driver, str) and driver in self._kinds.drivers:
                model = self._kinds.drivers[driver].device
                if issubclass(model, DiscoveringDevice):
                    models[name] = model
        return models

    def _add_devices(
        self,
        pattern: str,
        node: Mapping,
        model: DiscoveringDevice,
        devices: Mapping,
        known: list[DiscoveringDevice],
    ) -> None:
        """Add one pattern's devices to `devices`, except those in `known`, and add their models to that."""
        stored = self._read(pattern, uid_of(model) or pattern, devices.places[pattern])
        own_keys = (UID,) if takes_uid(type(model)) else ()  # neither inherited nor part of the address
        node = without(node, *own_keys)
        if stored.items and isinstance(tags := node.items.get("tags"), LazyMapping):
            node.items["tags"] = without(tags)  # `DeviceCache` assumes that a lazy device is unchanged
        identities: dict[tuple[str, ...], set[str]] = {}  # of the link's devices, by the identifying keys
        for name, entry in stored.items.items():
            position, keys = stored.places[name], to_python(entry)
            if not isinstance(name, str) or not is_name(name):
                self._errors.leave_out((position, f"{format_value(name)} as a device's name", NAME_EXPECTED))
                continue
            uid = str((own_keys and isinstance(keys, dict) and keys.pop(UID, None)) or name)
            if not isinstance(entry, Mapping) or not model.accepts(keys):
                problem = f"device {name}, which {pattern} does not cover and which is skipped"
                self._errors.warn(
                    (position, problem, "this line to be deleted, unless the device will return")
                )
                continue
            fields = tuple(sorted(keys))
            if fields not in identities:
                identities[fields] = {_identity(other, fields) for other in known if other.link == model.link}
            device = model.model_copy(update=keys)
            if (identity := _identity(device, fields)) in identities[fields]:
                continue  # a configured device, or another pattern's, takes its place
            if name in devices.items or uid in self._identities:
                taken = f"name {name}" if name in devices.items else f"identity {uid}"
                problem = f"the {taken}, which another device has"
                self._errors.leave_out((position, problem, "a unique name: it gets one when it sends again"))
                continue
            identities[fields].add(identity)
            self._identities.add(uid)
            known.append(device)
            devices.put(name, position, merge_nodes(node, entry))
            self.origins[name] = pattern

    def _read(self, pattern: str, identity: str, position: FilePosition) -> Mapping:
        nothing = Mapping(position)
        if self._state is None:
            return nothing
        path = stored_path(self._state, identity)
        data = self._kinds.tried.get(stored_key(pattern))
        if data is None:
            try:
                if not self._sources.matches(path.parent, path.name):
                    return nothing
                data = self._sources.read(path)
            except OSError as error:
                problem = f"{path}, which cannot be read ({error.strerror})"
                self._errors.leave_out((position, problem, "a readable file: its devices are skipped"))
                return nothing
        self._errors.lenient.add(str(path))
        root, errors = read(data, str(path))
        self._errors.read(errors)
        return child_mapping(root, DEVICES)


def _identity(model: Device, fields: tuple[str, ...]) -> str:
    return repr([getattr(model, field, None) for field in fields])
