"""Persists all shadows in one file, which is replaced atomically. Every method blocks."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.core.changes.write_meaning import WriteMeaning
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.features.shadows.meanings import PathMeaning
from gateway.features.shadows.other_side import SavedSide

FILE: Final = "shadows"


class Owner(msgspec.Struct, frozen=True):
    """The device and tags that the paths of a replica stand for."""

    shadow: str  # the key that the replica would have if the device's name were its identity
    uids: dict[str, str] = {}  # by tag name

    def identity(self, tag: str) -> str:
        """Return the identity of a tag's desired value, or "" for a name that a renamed tag has given up."""
        if tag not in self.uids and tag in self.uids.values():
            return ""
        return f"{self.shadow} {self.uids.get(tag, tag)}"


class DetachedValue(msgspec.Struct, frozen=True):
    """A desired value that is in no replica."""

    choices: list[Any]  # several if an operator must choose
    at_ms: int
    meaning: WriteMeaning | None = None


class SavedShadows(msgspec.Struct, frozen=True, omit_defaults=True):
    """The persisted state of all shadows, keyed by the uplink's identity and the topic."""

    sides: dict[str, SavedSide] = {}
    # false if saved while the gateway was running, so the last changes may be missing
    is_complete: bool = True
    # content of the shared files at the last scan, with the same keys as `sides`
    files: dict[str, dict[str, Any]] = {}
    owners: dict[str, Owner] = {}  # only where a `uid` is involved
    detached: dict[str, DetachedValue] = {}  # by `Owner.identity`
    meanings: dict[str, dict[str, PathMeaning]] = {}  # by key of `sides` and writable tag


class ShadowStorage:
    """Reads and writes the shadows file in the state directory."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = AtomicFile(filesystem, state / FILE)

    def read(self) -> SavedShadows:
        """Return the last saved state. Raises `StorageError`."""
        return self._file.read_json(SavedShadows, default=SavedShadows())

    def save(self, saved: SavedShadows) -> None:
        """Write the state durably to disk. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(saved))
