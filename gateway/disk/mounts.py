"""Finds the mount that holds a directory, and whether its files outlast a reboot."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final, NamedTuple

_ESCAPED: Final = re.compile(r"\\([0-7]{3})")  # proc_pid_mountinfo(5): spaces, tabs, line ends, backslashes
_MEMORY_TYPES: Final = frozenset({"tmpfs", "ramfs", "devtmpfs", "rootfs"})
_UPPER: Final = "upperdir="


class Mount(NamedTuple):
    """A line of mountinfo."""

    place: Path
    device: str  # 8:2
    file_system: str  # ext4
    source: str  # /dev/sda2
    options: tuple[str, ...]  # of the file system

    @property
    def is_memory(self) -> bool:
        """Whether the file system itself is in RAM."""
        return self.file_system in _MEMORY_TYPES or self.source.startswith("/dev/zram")


def memory_mount(directory: Path) -> Mount | None:
    """Return the mount that holds, or would hold, a directory if what is written there is only in memory.

    That is a tmpfs, or an overlay whose changes go to one. Return None for a disk, and if it cannot be
    determined. It makes a few system calls, but reads no disk.
    """
    try:
        path, mounts = nearest_existing(directory), read_mounts()
        mount = mount_of(path, mounts)
        if mount is None or mount.is_memory:
            return mount
        upper = _upper_mount(mount, mounts)
        # In a container, `upperdir` is a path of the host, which may happen to be below one of the
        # container's own tmpfs. An overlay reports the size of the file system that really holds its changes.
        if upper and upper.is_memory and os.statvfs(upper.place).f_blocks == os.statvfs(path).f_blocks:
            return mount
    except OSError:  # not Linux, or a sandbox that hides it
        return None
    return None


def nearest_existing(directory: Path) -> Path:
    """Return the real path of a directory, or of its nearest parent that exists."""
    path = directory.resolve()
    while not path.exists():
        path = path.parent
    return path


def read_mounts(root: Path = Path("/")) -> list[Mount]:
    """Return this process's mounts. `root` contains /proc. Raises `OSError`."""
    mounts = []
    for line in (root / "proc/self/mountinfo").read_text(errors="surrogateescape").split("\n"):
        fields, _, tail = line.partition(" - ")
        columns, named = fields.split(" "), tail.split(" ")
        if len(columns) >= 5 and len(named) >= 3:
            options = tuple(map(_unescape, named[2].split(",")))
            mounts.append(
                Mount(Path(_unescape(columns[4])), columns[2], named[0], _unescape(named[1]), options)
            )
    return mounts


def mount_of(path: Path, mounts: list[Mount]) -> Mount | None:
    """Return the deepest mount that contains the path.

    Of several at one mount point, the last hides the others.
    """
    containing = [mount for mount in reversed(mounts) if path.is_relative_to(mount.place)]
    return max(containing, key=lambda mount: len(mount.place.parts), default=None)


def _upper_mount(mount: Mount, mounts: list[Mount]) -> Mount | None:
    """Return the mount that receives an overlay's changes."""
    upper = next((option.removeprefix(_UPPER) for option in mount.options if option.startswith(_UPPER)), None)
    return mount_of(Path(upper), mounts) if mount.file_system == "overlay" and upper else None


def _unescape(text: str) -> str:
    return _ESCAPED.sub(lambda code: chr(int(code[1], 8)), text)
