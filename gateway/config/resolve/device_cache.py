"""Detects unchanged devices, so that a reload validates only the tags of changed ones."""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Iterable
from collections.abc import Mapping as MappingOf
from typing import Final

from gateway.config.parsing.device_texts import TAGS, DeviceText, DeviceTexts, LazyMapping
from gateway.config.parsing.tree import Key, Mapping, without
from gateway.config.site import DeviceSpec
from gateway.config.tags.tag_tables import TagTable
from gateway.config.tags.version import entry

# zlib level; device definitions are so repetitive that higher levels gain little
_COMPRESSION_LEVEL: Final = 1


class DeviceCache:
    """Finds the devices that are unchanged since the previous configuration, and records the current
    definitions.
    """

    def __init__(
        self, previous_texts: DeviceTexts, specs: MappingOf[str, DeviceSpec], scans: Iterable[str]
    ) -> None:
        """`previous_texts` and `specs` come from the running configuration.

        `scans` are the new configuration's scan classes. Devices are reused only if no class was removed.
        """
        self._specs: Final = specs
        self._previous: Final = previous_texts
        self._scans: Final = frozenset(scans)
        self._devices: dict[Key, DeviceText] = {}
        self._templates: dict[str, bytes] = {}
        # digest, entry and tags node from the last `find` call
        self._last_lookup: tuple[bytes, bytes, object] = b"", b"", None

    def record_template(self, name: str, node: Mapping) -> None:
        """Record the digest of a template. Call this before the template is expanded."""
        self._templates[name] = _digest(entry(name, node), node)

    def find(self, name: str, node: Mapping, template: str | None) -> DeviceSpec | None:
        """Return the previous spec if the device and its template are unchanged.

        On None, the caller must call `record`.
        """
        text = self._previous.devices.get(name)
        tags = node.items.get(TAGS)
        digests: dict[object, bytes] = {}  # of the devices with this table, by their other keys
        other_keys = b""
        if text is not None and isinstance(tags, TagTable):
            digests, other_keys = tags.columns.derived, entry(name, without(node, TAGS))
        if text is None or not (isinstance(tags, LazyMapping) or digests.get(other_keys) == text.written):
            serialised = entry(name, node)
            digest = digests[other_keys] = _digest(serialised, node)
            self._last_lookup = digest, serialised, tags
            if text is None or text.written != digest:
                return None
        self._devices[name] = text
        if not self._previous.scans <= self._scans:
            return None
        if template is not None and self._templates[template] != self._previous.templates.get(template):
            return None
        spec = self._specs.get(name)
        if spec and spec.ratio and (spec.ratio.respelled or spec.ratio.undecided):
            return None  # these tags depend on the rest of the site
        return spec

    def record(self, name: str, node: Mapping) -> None:
        """Record the definition of a changed device, with its tag arrays expanded."""
        if name not in self._devices:
            digest, serialised, tags = self._last_lookup
            if node.items.get(TAGS) is not tags:
                serialised = entry(name, node)
            self._devices[name] = DeviceText(digest, zlib.compress(serialised, _COMPRESSION_LEVEL))

    def entry(self, name: Key) -> bytes | None:
        """Return the device's contribution to the configuration version, or None if it is not recorded."""
        text = self._devices.get(name)
        return None if text is None else zlib.decompress(text.entry)

    def texts(self) -> DeviceTexts:
        """Return the recorded definitions, for comparison on the next reload."""
        return DeviceTexts(devices=self._devices, templates=self._templates, scans=self._scans)


def _digest(serialised: bytes, node: Mapping) -> bytes:
    """Return the digest of an entry and of the order of its tags, which decides served addresses."""
    tags = node.items.get(TAGS)
    names = tags.names if isinstance(tags, TagTable) else tags.items if isinstance(tags, Mapping) else ()
    return hashlib.sha256(serialised + repr(list(names)).encode()).digest()
