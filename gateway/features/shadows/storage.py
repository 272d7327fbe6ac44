"""What of shadows is on disk: one file that is replaced whole. Every method blocks."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile
from gateway.features.shadows.other_side import SavedSide

FILE: Final = "shadows"


class SavedShadows(msgspec.Struct, frozen=True):
    """By uplink and topic."""

    sides: dict[str, SavedSide] = {}
    is_complete: bool = True  # False: written while the gateway ran, so that the last changes may be missing
    files: dict[str, dict[str, Any]] = {}  # as `sides`: what shared files had when they were looked at last


class ShadowStorage:
    """In the state directory."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = WholeFile(filesystem, state / FILE)

    def read(self) -> SavedShadows:
        """What was saved last. Raises `StorageError`."""
        return self._file.read_json(SavedShadows, default=SavedShadows())

    def save(self, saved: SavedShadows) -> None:
        """Durable when it returns. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(saved))
