"""A small file that is replaced whole, with a checksum: after a crash it is the old one or the new one."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final, TypeVar
from zlib import crc32

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem

UNFINISHED: Final = ".new"  # behind the name of what is being written
_CHECK_DIGITS: Final = 8
T = TypeVar("T")


def replace_file(
    filesystem: FileSystem, path: Path, data: bytes, *, mode: int | None = None, by_way_of: Path | None = None
) -> None:
    """Give a file other contents: after a power cut it has the old ones or these. Blocks. Raises `OSError`.

    `mode`: that of a real file, before anything is in it. `by_way_of`: where they are written first, in the
    same directory; by default the file's name with `UNFINISHED` behind it.
    """
    new = by_way_of or path.with_name(path.name + UNFINISHED)
    with contextlib.suppress(FileNotFoundError):
        filesystem.unlink(new)
    file = filesystem.create(new)
    try:
        if mode is not None:
            new.chmod(mode)
        file.append(data)
        file.fdatasync()
    finally:
        file.close()
    filesystem.rename(new, path)
    filesystem.sync_directory(path.parent)


def give_to_owner(path: Path) -> None:
    """What root wrote is for the user of its directory, as whom the gateway runs. Raises `OSError`."""
    if os.geteuid() == 0:
        owner = path.parent.stat()
        os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)  # that user may have made it


class WholeFile:
    """Every method blocks and raises `StorageError`."""

    def __init__(self, filesystem: FileSystem, path: Path) -> None:
        self._filesystem = filesystem
        self.path: Final = path

    def read(self) -> bytes | None:
        """What was written last; None where nothing ever was. Damage raises: it is not nothing."""
        try:
            file = self._filesystem.open_read(self.path)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be read: {error.strerror or error}") from error
        try:
            data = file.pread(file.size(), 0)
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be read: {error.strerror or error}") from error
        finally:
            file.close()
        check, _, body = data.partition(b"\n")
        if check != _check(body):
            raise StorageError(f"{self.path}: is damaged: its checksum is another")
        return body

    def read_json(self, kind: type[T], *, default: T) -> T:
        """What was written last, as JSON of this kind; `default` where nothing ever was."""
        body = self.read()
        try:
            return default if body is None else msgspec.json.decode(body, type=kind)
        except msgspec.MsgspecError as error:
            raise StorageError(f"{self.path}: is of another version: {error}") from error

    def write(self, body: bytes) -> None:
        """Durable once it returns."""
        try:
            replace_file(self._filesystem, self.path, _check(body) + b"\n" + body)
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be written: {error.strerror or error}") from error


def _check(body: bytes) -> bytes:
    return b"%0*x" % (_CHECK_DIGITS, crc32(body))
