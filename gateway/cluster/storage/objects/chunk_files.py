"""Chunks of objects on this member's disk: a file each, named by its SHA-256. Blocking."""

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
from gateway.disk.filesystem import NO_ROOM, FileSystem
from gateway.disk.room import check_room

DIGEST_BYTES: Final = 32
FOLDERS: Final = 256  # by the first byte of the digest
_NEW: Final = ".new"  # behind a name at random, until all of it is durable
_NAME: Final = re.compile(r"[0-9a-f]{64}")


def digest_of(data: bytes) -> bytes:
    """By which a chunk is known."""
    return hashlib.sha256(data).digest()


class DamagedChunk(StorageError):
    """The disk gives back other bytes than it was given."""


class ChunkFiles:
    """The folder. Every method raises `StorageError`, and `StorageFull` where there is no room."""

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self.directory: Final = directory
        self._filesystem: Final = filesystem

    def begin(self) -> None:
        """Remove what an earlier run did not finish, and have durable what it did."""
        for folder in range(FOLDERS):
            directory = self._folder(folder)
            with self._told():
                names = self._names(directory)
                for name in names:
                    if name.endswith(_NEW):
                        self._filesystem.unlink(directory / name)
                if names:
                    self._filesystem.sync_directory(directory)

    def keep(self, digest: bytes, data: bytes) -> None:
        """Have a chunk durable. One that is damaged is written anew."""
        path = self._path(digest)
        directory = path.parent
        if self._is_good(digest, data):
            self.touch(digest)
            return
        with self._told():
            self._filesystem.make_directory(directory)
            check_room(self._filesystem, directory, len(data))
            new = directory / f"{secrets.token_hex(8)}{_NEW}"
            file = self._filesystem.create(new)
            try:
                file.append(data)
                file.fdatasync()
            except OSError:
                with contextlib.suppress(OSError):  # the first error tells more
                    self._filesystem.unlink(new)
                raise
            finally:
                file.close()
            self._filesystem.rename(new, path)
            self._filesystem.sync_directory(directory)

    def _is_good(self, digest: bytes, data: bytes) -> bool:
        try:
            return self.read(digest, checked=False) == data
        except DamagedChunk:
            return False

    def read(self, digest: bytes, *, checked: bool = True) -> bytes | None:
        """A chunk; None where it is not here. Raises `DamagedChunk` where it is not what was kept.

        Without `checked` the bytes are as the disk has them: for whoever checks them in another way.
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
        except OSError as error:  # such as a sector that cannot be read
            raise DamagedChunk(f"{path}: {error.strerror or error}") from error
        if checked and digest_of(data) != digest:
            raise DamagedChunk(f"{path}: found other bytes than were written")
        return data

    def digests(self, folders: range) -> set[bytes]:
        """Of the chunks whose first byte is one of these."""
        with self._told():
            names = [name for folder in folders for name in self._names(self._folder(folder))]
        return {bytes.fromhex(name) for name in names if _NAME.fullmatch(name)}

    def has(self, digest: bytes) -> bool:
        """Whether there is one, good or damaged."""
        return self._path(digest).exists()

    def touch(self, digest: bytes) -> bool:
        """Somebody counts on a chunk; False where it is not here."""
        try:
            os.utime(self._path(digest))
        except FileNotFoundError:
            return False
        return True

    def age_s(self, digest: bytes, *, now_ns: int) -> float:
        """Since somebody last counted on it, by the wall clock; 0 where it is not here."""
        try:
            return (now_ns - self._path(digest).stat().st_mtime_ns) / 1e9
        except FileNotFoundError:
            return 0.0

    def remove(self, digest: bytes) -> None:
        """Nobody needs it. Who reads it goes on."""
        with self._told(), contextlib.suppress(FileNotFoundError):
            self._filesystem.unlink(self._path(digest))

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
    def _told(self) -> Iterator[None]:
        """Faults of the disk with their place."""
        try:
            yield
        except OSError as error:
            kind = StorageFull if error.errno in NO_ROOM else StorageError
            raise kind(f"{self.directory}: {error.strerror or error}") from error
