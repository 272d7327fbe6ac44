"""Intercept changes to a real folder, to simulate a power cut before each change or to make one
of them fail.
"""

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

Entry = tuple[int, bytes]  # the mode, and the file's content or the symlink's target
Image = dict[str, Entry]  # snapshot of a directory tree, keyed by full path

# The `os` functions that modify the file system, each with the index of its path or file descriptor argument.
_CHANGES = {
    "replace": 1, "rename": 1, "link": 1, "symlink": 1, "unlink": 0, "mkdir": 0, "rmdir": 0,
    "pwrite": 0, "fsync": 0, "fdatasync": 0,
}  # fmt: skip


def image_of(top: Path) -> Image:
    paths = (
        f"{directory}/{name}" for directory, folders, files in os.walk(top) for name in (*folders, *files)
    )
    return {path: _entry_at(Path(path)) for path in paths}


def restore(top: Path, image: Image) -> None:
    shutil.rmtree(top)
    top.mkdir()
    for location, (mode, data) in sorted(image.items()):
        path = Path(location)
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
        self._unsynced: set[int] = set()  # inodes of files with unsynced writes
        # unsynced directory entries, each with its previous content
        self._names: list[tuple[Path, Entry | None]] = []

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        with (
            mock.patch.multiple(os, **{name: self._wrap_call(name) for name in _CHANGES}),
            mock.patch.object(store, "sync_file_system", self._sync_all),
        ):
            yield

    def after_power_cut(self) -> Iterator[Image]:
        """Yield the three states that a power cut now could leave.

        Unsynced data survives in the first. The second loses unsynced file contents, and the third also loses
        unsynced directory entries.
        """
        image = image_of(self._top)
        yield image
        image = {
            location: (mode, b"" if self._unsynced and os.lstat(location).st_ino in self._unsynced else data)
            for location, (mode, data) in image.items()
        }
        yield dict(image)
        for path, before in reversed(self._names):
            image = {
                location: entry
                for location, entry in image.items()
                if not f"{location}/".startswith(f"{path}/")
            }
            if before is not None and str(path.parent) in image:
                image[str(path)] = before
        yield image

    def _wrap_call(self, name: str) -> Callable[..., Any]:
        real = getattr(os, name)

        def call(*arguments: Any, **options: Any) -> Any:
            path = _path_of(arguments[_CHANGES[name]], options.get("dir_fd"))
            if path.is_relative_to(self._top):
                self._before(name)
                self._record_call(name, path, arguments[0])
            return real(*arguments, **options)

        return call

    def _record_call(self, name: str, path: Path, first: Any) -> None:
        if name == "pwrite":
            self._unsynced.add(os.fstat(first).st_ino)
        elif "sync" in name:
            self._names = [change for change in self._names if change[0].parent != path]
            self._unsynced.discard(os.fstat(first).st_ino)
        elif name in {"replace", "rename", "unlink"}:
            self._names.append((path, _entry_at(path) if os.path.lexists(path) else None))

    def _sync_all(self, _folder: Path) -> None:
        self._before("fsync")
        self._names.clear()
        self._unsynced.clear()


class FailingWrite:
    """A `WatchedDisk` callback that fails the n-th write or fsync, so that the error comes before or after a
    rename.
    """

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


def _path_of(target: Any, folder: int | None) -> Path:
    if isinstance(target, int):
        return Path(f"/proc/self/fd/{target}").readlink()
    return Path(target) if folder is None else _path_of(folder, None) / target
