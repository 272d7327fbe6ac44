"""Small checksummed files that are replaced atomically: a crash leaves either the old or the new contents."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final, TypeVar
from zlib import crc32

import msgspec

from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.format_marks import NewerFormatError, check_file

UNFINISHED: Final = ".new"  # suffix of the temporary file
_CHECK_DIGITS: Final = 8
T = TypeVar("T")


class CorruptFileError(StorageError):
    """A file's checksum is wrong, so that reading it again does not help."""


def replace_file(
    filesystem: FileSystem, path: Path, data: bytes, *, mode: int | None = None, temporary: Path | None = None
) -> None:
    """Replace a file's contents atomically and durably. Blocking. Raises `OSError`.

    `mode` sets the permissions of a real file before any data is written. `temporary` is the temporary file,
    in the same directory; it defaults to the file's name plus `UNFINISHED`.
    """
    check_file(path)
    new = temporary or path.with_name(path.name + UNFINISHED)
    _write_temporary(filesystem, new, data, mode)
    filesystem.rename(new, path)
    filesystem.sync_directory(path.parent)


def replace_files(filesystem: FileSystem, directory: Path, files: Mapping[str, bytes], *, mode: int) -> None:
    """Like `replace_file`, but replace no file unless all could be written. A crash can still split them."""
    for name, data in files.items():
        check_file(directory / name)
        _write_temporary(filesystem, directory / (name + UNFINISHED), data, mode)
    for name in files:
        filesystem.rename(directory / (name + UNFINISHED), directory / name)
        filesystem.sync_directory(directory)


def _write_temporary(filesystem: FileSystem, new: Path, data: bytes, mode: int | None) -> None:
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


def give_to_owner(path: Path) -> None:
    """If running as root, give the file to its directory's owner, the gateway's user. Raises `OSError`."""
    if os.geteuid() == 0:
        owner = path.parent.stat()
        # that user may have created a symlink here
        os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


class AtomicFile:
    """A checksummed file that is replaced atomically. Every method blocks and may raise `StorageError`."""

    def __init__(self, filesystem: FileSystem, path: Path, *, mode: int | None = None) -> None:
        self._mode: Final = mode
        self.filesystem: Final = filesystem
        self.path: Final = path

    def read(self) -> bytes | None:
        """Return the contents, or None if the file does not exist. A corrupt file raises `StorageError`."""
        check_file(self.path)
        try:
            file = self.filesystem.open_read(self.path)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be read: {describe_os_error(error, 'read')}") from error
        try:
            data = file.pread(file.size(), 0)
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be read: {describe_os_error(error, 'read')}") from error
        finally:
            file.close()
        return self._unwrap(data)

    def read_json(self, kind: type[T], *, default: T) -> T:
        """Decode the contents as JSON of type `kind`. Return `default` if the file does not exist."""
        body = self.read()
        try:
            return default if body is None else msgspec.json.decode(body, type=kind)
        except msgspec.MsgspecError as error:
            raise StorageError(f"{self.path}: has an incompatible format: {error}") from error

    def write(self, body: bytes) -> None:
        """Replace the contents atomically and durably."""
        try:
            replace_file(self.filesystem, self.path, self._wrap(body), mode=self._mode)
        except NewerFormatError:
            raise
        except OSError as error:
            raise StorageError(
                f"{self.path}: cannot be written: {describe_os_error(error, 'write')}"
            ) from error

    def _wrap(self, body: bytes) -> bytes:
        return _check(body) + b"\n" + body

    def _unwrap(self, data: bytes) -> bytes:
        check, _, body = data.partition(b"\n")
        if check != _check(body):
            raise CorruptFileError(f"{self.path}: is corrupt: checksum mismatch")
        return body


class PlainFile(AtomicFile):
    """An `AtomicFile` whose format has no checksum, so that only its owner can detect damage."""

    def _wrap(self, body: bytes) -> bytes:
        return body

    def _unwrap(self, data: bytes) -> bytes:
        return data


def _check(body: bytes) -> bytes:
    return b"%0*x" % (_CHECK_DIGITS, crc32(body))
