"""Persists all shadows in one file, which is replaced atomically. Every method blocks."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.features.shadows.other_side import SavedSide

FILE: Final = "shadows"


class SavedShadows(msgspec.Struct, frozen=True):
    """The persisted state of all shadows, keyed by uplink and topic."""

    sides: dict[str, SavedSide] = {}
    # false if saved while the gateway was running, so the last changes may be missing
    is_complete: bool = True
    # content of the shared files at the last scan, with the same keys as `sides`
    files: dict[str, dict[str, Any]] = {}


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
