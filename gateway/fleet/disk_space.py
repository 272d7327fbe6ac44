"""The disk space that downloading or importing an update must leave free."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.disk.filesystem import RealFileSystem
from gateway.disk.free_space import check_free_space

SMALL_UPDATE_BYTES: Final = 1_000_000
SMALL_UPDATE_RESERVE_BYTES: Final = 4 << 20


def check_space_for_update(directory: Path, size_bytes: int) -> None:
    """Raise `StorageFull` if too little would stay free, or `OSError`.

    A small update may use the reserve for measured values: it may be the configuration that frees space.
    """
    filesystem = RealFileSystem()
    is_small = size_bytes <= SMALL_UPDATE_BYTES
    if not is_small or filesystem.free_bytes(directory) - size_bytes < SMALL_UPDATE_RESERVE_BYTES:
        check_free_space(filesystem, directory, size_bytes)
