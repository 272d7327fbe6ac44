"""A directory of file contents, complete or partial, each named after its SHA-256 digest. All calls block."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.cluster.wire.files import FILE_BYTES_MAX, FileReference, checked_size
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import File, FileSystem
from gateway.disk.free_space import check_free_space

SYNC_BYTES: Final = 4 << 20  # bytes written between syncs; a long sync would delay the journal's syncs
_READ_BYTES: Final = 1 << 20
_PART: Final = ".part"  # suffix after the digest of an incomplete content
_NEW: Final = ".new"  # suffix after a random name, used while the digest is unknown
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")


class NewContent:
    """A content that is being written. Finish it with `keep` or `drop`."""

    def __init__(self, contents: Contents, path: Path, *, is_known: bool) -> None:
        """With `is_known`, the file already exists and writing resumes at its end."""
        self._contents: Final = contents
        self._path: Final = path
        self._hash = hashlib.sha256()
        self.size = 0
        self._file: File = contents.open(path, is_new=not is_known)
        self._synced = self.size
        self._is_closed = False
        if is_known:
            while data := self._file.pread(_READ_BYTES, self.size):
                self._hash.update(data)
                self.size += len(data)

    def add(self, data: bytes) -> None:
        """Append a chunk. Raises `StorageError`, or `GatewayError` if the content becomes too large."""
        checked_size(self.size + len(data))
        with self._contents.wrap_errors():
            self._file.append(data)
            self._hash.update(data)
            self.size += len(data)
            if self.size - self._synced >= SYNC_BYTES:
                self._file.fdatasync()
                self._synced = self.size

    def keep(self, digest: str = "") -> str:
        """Store the content durably under its digest and return that.

        Raises `StorageError` if it differs from `digest`.
        """
        actual_digest = self._hash.hexdigest()
        if digest and actual_digest != digest:
            self.drop()
            raise StorageError(
                f"found content {actual_digest}, expected {digest}: it was corrupted in transit"
            )
        with self._contents.wrap_errors():
            self._file.fdatasync()
            self.close()
            self._contents.filesystem.rename(self._path, self._contents.path(actual_digest))
            self._contents.filesystem.sync_directory(self._contents.directory)
        return actual_digest

    def close(self) -> None:
        """Close the file, keeping the partial content so that writing can resume later."""
        if not self._is_closed:
            self._is_closed = True
            self._contents.mark_closed(self._path)
            self._file.close()

    def drop(self) -> None:
        """Close and delete the partial content."""
        self.close()
        self._path.unlink(missing_ok=True)


class Contents:
    """The content directory. Every method raises `StorageError`."""

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self.directory: Final = directory
        self.filesystem: Final = filesystem
        self._new: Final[set[Path]] = set()  # temporary files that this process is writing

    def path(self, digest: str) -> Path:
        """Return the path of a content, whether or not it exists."""
        return self.directory / digest

    def scan(self) -> dict[str, os.stat_result]:
        """Delete abandoned temporary files, and return the file status of each complete content by digest."""
        if not self.directory.is_dir():
            return {}
        with self.wrap_errors():
            for path in self.directory.glob(f"*{_NEW}"):
                if path not in self._new:  # left over from an earlier run
                    path.unlink(missing_ok=True)
            return {
                entry.name: entry.stat()
                for entry in self.directory.iterdir()
                if _DIGEST.fullmatch(entry.name)
            }

    def new(self, size: int | None = None) -> NewContent:
        """Start a content whose digest is not known yet. `size` is None if that is unknown too."""
        self._check_free_space(FILE_BYTES_MAX if size is None else size)
        path = self.directory / f"{secrets.token_hex(8)}{_NEW}"
        self._new.add(path)
        return NewContent(self, path, is_known=False)

    def part(self, reference: FileReference) -> NewContent:
        """Start or resume a content with a known digest that arrives in chunks."""
        if _DIGEST.fullmatch(reference.digest) is None:
            raise GatewayError(f"found digest {reference.digest[:80]!r}, expected SHA-256 in hex")
        path = self.directory / f"{reference.digest}{_PART}"
        is_known = path.exists()
        if not is_known:
            self._check_free_space(reference.size)
        content = NewContent(self, path, is_known=is_known)
        if content.size <= reference.size:
            return content
        content.drop()
        return NewContent(self, path, is_known=False)

    def size(self, digest: str) -> int | None:
        """Return the size of a complete content, or None if it is not stored here."""
        try:
            return self.path(digest).stat().st_size if _DIGEST.fullmatch(digest) else None
        except FileNotFoundError:
            return None

    def partial_size(self, digest: str) -> int:
        """Return how many bytes of an incomplete content have arrived."""
        try:
            return (self.directory / f"{digest}{_PART}").stat().st_size if _DIGEST.fullmatch(digest) else 0
        except FileNotFoundError:
            return 0

    def read(self, digest: str, offset: int, count: int) -> bytes:
        """Read up to `count` bytes of a complete content."""
        with self.wrap_errors():
            file = self.filesystem.open_read(self.path(digest))
            try:
                return file.pread(count, offset)
            finally:
                file.close()

    def link(self, digest: str, to: Contents) -> None:
        """Hard-link a content into another directory on the same file system."""
        with self.wrap_errors(), contextlib.suppress(FileExistsError):
            to.filesystem.make_directory(to.directory)
            os.link(self.path(digest), to.path(digest))
            to.filesystem.sync_directory(to.directory)

    def remove(self, digest: str) -> None:
        """Delete a content, complete or partial. Reads in progress continue."""
        with self.wrap_errors():
            self.path(digest).unlink(missing_ok=True)
            (self.directory / f"{digest}{_PART}").unlink(missing_ok=True)

    def mark_closed(self, path: Path) -> None:
        """Record that a temporary file is no longer being written."""
        self._new.discard(path)

    def open(self, path: Path, *, is_new: bool) -> File:
        """Open or create a file for writing."""
        with self.wrap_errors():
            self.filesystem.make_directory(self.directory)
            return self.filesystem.create(path) if is_new else self.filesystem.open(path)

    def _check_free_space(self, size: int) -> None:
        with self.wrap_errors():
            self.filesystem.make_directory(self.directory)
            check_free_space(self.filesystem, self.directory, size)

    @contextlib.contextmanager
    def wrap_errors(self) -> Iterator[None]:
        """Convert an `OSError` into a `StorageError` that names the directory."""
        try:
            yield
        except OSError as error:
            raise StorageError(f"{self.directory}: {error.strerror or error}") from error
