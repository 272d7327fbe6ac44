"""Free space check before large writes, which keeps disk space in reserve for measured values."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.core.errors import StorageFull
from gateway.disk.filesystem import FileSystem

FREE_BYTES_MIN: Final = 256 << 20


def check_free_space(filesystem: FileSystem, directory: Path, size: int) -> None:
    """Raise `StorageFull` if writing `size` bytes would leave too little free space. May raise `OSError`."""
    free = filesystem.free_bytes(directory)
    if free - size < FREE_BYTES_MIN:
        needs = f"{size} bytes are needed, and {FREE_BYTES_MIN >> 20} MB are reserved for measured values"
        raise StorageFull(f"{directory}: {needs}: only {free >> 20} MB free")
