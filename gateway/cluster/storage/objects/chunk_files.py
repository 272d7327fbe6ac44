"""Store object chunks on this member's disk, one file per chunk, named by its SHA-256. All calls block."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.core.errors import StorageError, StorageFull
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem
from gateway.disk.free_space import FREE_BYTES_MIN, check_free_space
from gateway.disk.marker_files import MarkerFiles

FOLDERS: Final = 256  # one per value of the digest's first byte
# suffix of a randomly named temporary file, used until the chunk is durable
_TEMPORARY_SUFFIX: Final = ".new"
_OWNER: Final = "owner"  # the file that names the store to which the chunks belong
_DAMAGED: Final = "damaged-"  # followed by a digest: the marker of a chunk that is known to be damaged
_NAME: Final = re.compile(r"[0-9a-f]{64}")


def digest_of(data: bytes) -> bytes:
    """Return the SHA-256 digest that identifies a chunk."""
    return hashlib.sha256(data).digest()


def _size_of(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


class DamagedChunkError(StorageError):
    """A stored chunk cannot be read, or its content differs from what was written."""


class ChunkFiles:
    """A directory of chunk files.

    Methods raise `StorageError`, or `StorageFull` if there is no free space.
    """

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self.directory: Final = directory
        self._filesystem: Final = filesystem
        self._sizes: Final = [0] * FOLDERS  # bytes in each folder; only the writing thread changes them
        self._markers: Final = MarkerFiles(filesystem, directory, prefix=_DAMAGED)

    def prepare(self) -> None:
        """Remove temporary files left by an earlier run, and sync the directories so that its chunks are
        durable.
        """
        for folder in range(FOLDERS):
            directory = self._folder(folder)
            with self._translate_errors():
                names = self._names(directory)
                for name in names:
                    if name.endswith(_TEMPORARY_SUFFIX):
                        self._filesystem.unlink(directory / name)
                if names:
                    self._filesystem.sync_directory(directory)

    def keep(self, digest: bytes, data: bytes) -> None:
        """Store a chunk durably. An existing copy that is damaged is rewritten."""
        path = self._path(digest)
        directory = path.parent
        if self._is_intact(digest, data):
            self.touch(digest)
            return
        with self._translate_errors():
            self._filesystem.make_directory(directory)
            check_free_space(self._filesystem, directory, len(data))
            new = directory / f"{secrets.token_hex(8)}{_TEMPORARY_SUFFIX}"
            file = self._filesystem.create(new)
            try:
                file.append(data)
                file.fdatasync()
            except OSError:
                with contextlib.suppress(OSError):  # the original error is more informative
                    self._filesystem.unlink(new)
                raise
            finally:
                file.close()
            replaced = _size_of(path)
            self._filesystem.rename(new, path)
            self._sizes[digest[0]] += len(data) - replaced
            self._filesystem.sync_directory(directory)

    def _is_intact(self, digest: bytes, data: bytes) -> bool:
        try:
            return self.read(digest, checked=False) == data
        except DamagedChunkError:
            return False

    def read(self, digest: bytes, *, checked: bool = True) -> bytes | None:
        """Return a chunk, or None if it is not stored here. Raises `DamagedChunkError` if it is corrupt.

        If `checked` is false, the digest is not verified. This is for callers that verify the data in another
        way.
        """
        path = self._path(digest)
        try:
            file = self._filesystem.open_read(path)
            try:
                data = file.pread(CHUNK_BYTES + 1, 0)
            finally:
                file.close()
        except FileNotFoundError:
            return None
        except OSError as error:  # for example an unreadable sector
            raise DamagedChunkError(f"{path}: {error.strerror or error}") from error
        if checked and digest_of(data) != digest:
            raise DamagedChunkError(f"{path}: content does not match its checksum")
        return data

    def digests(self, folders: range) -> set[bytes]:
        """Return the digests of the stored chunks whose first byte is in `folders`."""
        with self._translate_errors():
            names = [name for folder in folders for name in self._names(self._folder(folder))]
        return {bytes.fromhex(name) for name in names if _NAME.fullmatch(name)}

    def has(self, digest: bytes) -> bool:
        """Return whether the chunk's file exists, whether intact or damaged."""
        return self._path(digest).exists()

    def touch(self, digest: bytes) -> bool:
        """Mark a chunk as recently used. Return False if it is not stored here."""
        try:
            os.utime(self._path(digest))
        except FileNotFoundError:
            return False
        return True

    def age_s(self, digest: bytes, *, now_ns: int) -> float:
        """Return the wall-clock seconds since the chunk was last stored or touched, or 0 if it is not stored
        here.
        """
        try:
            return (now_ns - self._path(digest).stat().st_mtime_ns) / 1e9
        except FileNotFoundError:
            return 0.0

    def remove(self, digest: bytes) -> None:
        """Delete an unused chunk. Reads that are in progress are not affected."""
        with self._translate_errors(), contextlib.suppress(FileNotFoundError):
            size = _size_of(self._path(digest))
            self._filesystem.unlink(self._path(digest))
            self._sizes[digest[0]] -= size

    def measure(self, folder: int) -> None:
        """Add up the sizes of a folder's chunks for `usage`. Call it on the thread that writes them."""
        with self._translate_errors():
            directory = self._folder(folder)
            self._sizes[folder] = sum(_size_of(directory / name) for name in self._names(directory))

    def usage(self) -> tuple[int, int]:
        """Return the bytes that the chunks use, and the bytes that more chunks may use."""
        with self._translate_errors():
            existing = next(path for path in (self.directory, *self.directory.parents) if path.exists())
            return max(0, sum(self._sizes)), max(0, self._filesystem.free_bytes(existing) - FREE_BYTES_MIN)

    def marked_damaged(self) -> set[bytes]:
        """Return the stored chunks that were last given to `mark_damaged`, also in an earlier run."""
        with self._translate_errors():
            self._markers.load()
            names = [name.removeprefix(_DAMAGED) for name in self._markers.names]
            return set(filter(self.has, map(bytes.fromhex, filter(_NAME.fullmatch, names))))

    def mark_damaged(self, digests: frozenset[bytes]) -> None:
        """Record durably that exactly these chunks are damaged."""
        with self._translate_errors():
            self._markers.replace(_DAMAGED + digest.hex() for digest in digests)

    def read_owner(self) -> bytes | None:
        """Return the record of the chunks' owner, or None. Raises `DamagedChunkError` if it is unreadable."""
        try:
            return AtomicFile(self._filesystem, self.directory / _OWNER).read()
        except StorageError as error:
            raise DamagedChunkError(str(error)) from error

    def write_owner(self, record: bytes) -> None:
        """Replace the record of the chunks' owner durably."""
        with self._translate_errors():
            self._filesystem.make_directory(self.directory)
        AtomicFile(self._filesystem, self.directory / _OWNER).write(record)

    def _folder(self, folder: int) -> Path:
        return self.directory / f"{folder:02x}"

    def _path(self, digest: bytes) -> Path:
        return self._folder(digest[0]) / digest.hex()

    def _names(self, directory: Path) -> list[str]:
        try:
            return self._filesystem.listdir(directory)
        except FileNotFoundError:
            return []

    @contextlib.contextmanager
    def _translate_errors(self) -> Iterator[None]:
        """Convert an `OSError` to a `StorageError` or `StorageFull` that names the directory."""
        try:
            yield
        except OSError as error:
            kind = StorageFull if error.errno in DISK_FULL_ERRNOS else StorageError
            raise kind(f"{self.directory}: {error.strerror or error}") from error
