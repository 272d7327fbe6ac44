"""Watches the changes to a real folder: what a power cut before each would leave, or one of them fails."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

from gateway.fleet.content import store

Entry = tuple[int, bytes]  # mode, and the content or the target of a link
Image = dict[str, Entry]  # a folder with all below it, by whole paths

# The functions of `os` that change something, each with the place of the argument that says where.
_CHANGES = {
    "replace": 1, "rename": 1, "link": 1, "symlink": 1, "unlink": 0, "mkdir": 0, "rmdir": 0,
    "pwrite": 0, "fsync": 0, "fdatasync": 0,
}  # fmt: skip


def image_of(top: Path) -> Image:
    places = (f"{place}/{name}" for place, folders, files in os.walk(top) for name in (*folders, *files))
    return {place: _entry_at(Path(place)) for place in places}


def restore(top: Path, image: Image) -> None:
    shutil.rmtree(top)
    top.mkdir()
    for place, (mode, data) in sorted(image.items()):
        path = Path(place)
        if stat.S_ISLNK(mode):
            path.symlink_to(data.decode())
        elif stat.S_ISDIR(mode):
            path.mkdir(stat.S_IMODE(mode))
        else:
            path.write_bytes(data)
            path.chmod(stat.S_IMODE(mode))


class WatchedDisk:
    """Calls `before(function)` before each change below `top`."""

    def __init__(self, top: Path, before: Callable[[str], None]) -> None:
        self._top, self._before = top, before
        self._unsynced: set[int] = set()  # inodes of files
        self._names: list[tuple[Path, Entry | None]] = []  # not synced, each with what it named before

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        with (
            mock.patch.multiple(os, **{name: self._watched(name) for name in _CHANGES}),
            mock.patch.object(store, "sync_file_system", self._sync_all),
        ):
            yield

    def after_power_cut(self) -> Iterator[Image]:
        """With all that was not synced, without its contents, and without its names too."""
        image = image_of(self._top)
        yield image
        image = {
            place: (mode, b"" if self._unsynced and os.lstat(place).st_ino in self._unsynced else data)
            for place, (mode, data) in image.items()
        }
        yield dict(image)
        for path, before in reversed(self._names):
            image = {place: one for place, one in image.items() if not f"{place}/".startswith(f"{path}/")}
            if before is not None and str(path.parent) in image:
                image[str(path)] = before
        yield image

    def _watched(self, name: str) -> Callable[..., Any]:
        real = getattr(os, name)

        def call(*arguments: Any, **options: Any) -> Any:
            path = _path_of(arguments[_CHANGES[name]], options.get("dir_fd"))
            if path.is_relative_to(self._top):
                self._before(name)
                self._note(name, path, arguments[0])
            return real(*arguments, **options)

        return call

    def _note(self, name: str, path: Path, first: Any) -> None:
        if name == "pwrite":
            self._unsynced.add(os.fstat(first).st_ino)
        elif "sync" in name:
            self._names = [one for one in self._names if one[0].parent != path]
            self._unsynced.discard(os.fstat(first).st_ino)
        elif name in {"replace", "rename", "unlink"}:
            self._names.append((path, _entry_at(path) if os.path.lexists(path) else None))

    def _sync_all(self, _folder: Path) -> None:
        self._before("fsync")
        self._names.clear()
        self._unsynced.clear()


class FailingWrite:
    """For `WatchedDisk`: the n-th write or sync of a folder fails, which is before or after a rename."""

    def __init__(self, at: int) -> None:
        self._at = at
        self.count = 0

    def __call__(self, function: str) -> None:
        if function in {"pwrite", "fsync"}:
            self.count += 1
            if self.count == self._at:
                raise OSError(errno.EIO, os.strerror(errno.EIO))


def _entry_at(path: Path) -> Entry:
    mode = path.lstat().st_mode
    if stat.S_ISLNK(mode):
        return mode, bytes(path.readlink())
    return mode, b"" if stat.S_ISDIR(mode) else path.read_bytes()


def _path_of(place: Any, folder: int | None) -> Path:
    if isinstance(place, int):
        return Path(f"/proc/self/fd/{place}").readlink()
    return Path(place) if folder is None else _path_of(folder, None) / place
