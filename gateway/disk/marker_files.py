"""Empty files whose names carry information, because a full disk can usually still create them."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.disk.filesystem import FileSystem


class MarkerFiles:
    """The files of a directory whose names start with `prefix`. Methods block, and raise `OSError`."""

    def __init__(self, filesystem: FileSystem, directory: Path, *, prefix: str = "") -> None:
        self.directory: Final = directory
        self.names: frozenset[str] = frozenset()  # after a failure, all that may exist
        self._filesystem: Final = filesystem
        self._prefix: Final = prefix
        self._is_durable = True

    def has_on_disk(self, names: Iterable[str]) -> bool:
        """Return whether these markers survive a crash. Does not block, and may run during `replace`."""
        return self.names.issuperset(names) and self._is_durable

    def load(self) -> None:
        """Set `names` to the markers on the disk."""
        self.names = self._list()

    def replace(self, names: Iterable[str]) -> None:
        """Make `names` the only markers. The new ones are durable before any old one is removed."""
        wanted, filesystem, directory = frozenset(names), self._filesystem, self.directory
        if wanted == self.names and self._is_durable:
            return
        self._is_durable = False
        filesystem.make_directory(directory)
        present = self._list()
        self.names = present | wanted
        for name in sorted(wanted - present, reverse=True):
            filesystem.create(directory / name).close()
        filesystem.sync_directory(directory)
        for name in sorted(present - wanted):
            filesystem.unlink(directory / name)
        if present - wanted:
            filesystem.sync_directory(directory)
        self.names, self._is_durable = wanted, True

    def _list(self) -> frozenset[str]:
        try:
            names = self._filesystem.listdir(self.directory)
        except FileNotFoundError:
            return frozenset()
        return frozenset(name for name in names if name.startswith(self._prefix))
