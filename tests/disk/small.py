"""A real file system that a test can make full or slow."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path
from typing import Any

from gateway.disk.filesystem import File, RealFileSystem


class SmallDisk(RealFileSystem):
    """The real file system, which the test can make full. Syncs are skipped, as there are no power cuts."""

    def __init__(self, mount_point: Path = Path("/")) -> None:
        self.is_full = False
        self.on_sync: Callable[[], object] = lambda: None  # runs in place of each sync of a file
        self._mount_point = mount_point  # files elsewhere always have space

    def has_space(self, path: Path) -> bool:
        return not (self.is_full and path.is_relative_to(self._mount_point))

    def create(self, path: Path) -> File:
        return _FillableFile(super().create(path), self, path)

    def open(self, path: Path) -> File:
        return _FillableFile(super().open(path), self, path)

    def sync_directory(self, directory: Path) -> None:
        """Do nothing: there are no power cuts."""


class _FillableFile:
    def __init__(self, inner: File, disk: SmallDisk, path: Path) -> None:
        self._inner, self._disk, self._path = inner, disk, path

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def append(self, data: bytes) -> None:
        if not self._disk.has_space(self._path):
            raise OSError(errno.ENOSPC, "No space left on device")
        self._inner.append(data)

    def fdatasync(self) -> None:
        self._disk.on_sync()
