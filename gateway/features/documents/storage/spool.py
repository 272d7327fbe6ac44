"""Stores objects that are too large for the journal, each in a file named after its SHA-256 digest.

A file is complete and on disk before its record is written. It is deleted when no record references it any
more.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import re
import threading
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from typing import Final, Self

from gateway.core.documents.document import Document, join_chunks
from gateway.core.errors import StorageError, StorageFull
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem

CHUNK_BYTES: Final = 1 << 17  # the allocator keeps a few chunks for each thread that has read any
_MARGIN_BYTES: Final = 1 << 20  # added to the space estimate after a write has failed
_UNFINISHED: Final = ".part"
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")


class Spool:
    """The directory of large objects.

    Methods block and are thread-safe, except for `release` and `is_pending`.
    """

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self.directory: Final = directory
        self._filesystem = filesystem
        self._numbers = itertools.count(1)
        self.room_bytes = 0  # estimated space for the next object, based on earlier ones
        self._held: dict[str, None] = {}  # finished objects that no record references yet
        self._rename_lock = threading.Lock()  # held while a file is renamed or deleted

    def open(self) -> None:
        """Create the spool directory. Raises `OSError`."""
        self._filesystem.make_directory(self.directory)

    def start_object(self, type_: str, *, received_ns: int = 0) -> Incoming:
        """Start a new object of this type, to be written in chunks. Raises `StorageError`."""
        path = self.directory / f"{next(self._numbers)}{_UNFINISHED}"
        return Incoming(self, self._filesystem, path, type_, received_ns)

    def expect(self, size_bytes: int) -> None:
        """Raise the space estimate for the next object to at least twice this size."""
        self.room_bytes = max(self.room_bytes, 2 * size_bytes)

    def finish(self, part: Path, digest: str) -> None:
        """Durably rename a complete, synced file to its digest. Raises `OSError`."""
        with self._rename_lock:
            self._filesystem.rename(part, self.directory / digest)
            self._held[digest] = None
        self._filesystem.sync_directory(self.directory)

    def read(self, document: Document, most: int = 0) -> bytes:
        """Return a document's bytes, or about the first `most` of them if that is not 0.

        Raises `StorageError`.
        """
        if document.data is not None:
            return document.data
        if 0 < most < document.size_bytes and len(head := self.part(document, 0, most)) == most:
            return head  # joining chunks would need twice the memory
        return join_chunks(self.chunks(document), most)

    def part(self, document: Document, offset: int, count: int) -> bytes:
        """Return up to `count` bytes of a document from `offset`, without verifying the digest.

        Raises `StorageError`.
        """
        if document.data is not None:
            return document.data[offset : offset + count]
        path = self.directory / document.spool
        try:
            file = self._filesystem.open_read(path)
            try:
                return file.pread(count, offset)
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error

    def path_of(self, document: Document) -> Path | None:
        """Return the path of a document's file, or None if the document is stored inline in the journal."""
        return None if document.data is not None else self.directory / document.spool

    def chunks(self, document: Document) -> Iterator[bytes]:
        """Yield the bytes of a document in chunks, from memory or from the spool.

        Raises `StorageError`. A digest mismatch is raised after the last chunk, so the caller must not signal
        the end of the data to a receiver before the iteration has finished.
        """
        if document.data is not None:
            yield document.data
            return
        path = self.directory / document.spool
        try:
            file = self._filesystem.open_read(path)
            try:
                offset, checksum = 0, hashlib.sha256()
                while chunk := file.pread(CHUNK_BYTES, offset):
                    checksum.update(chunk)
                    yield chunk
                    offset += len(chunk)
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error
        if checksum.hexdigest() != document.digest:
            raise StorageError(
                f"{path}: file is damaged: found {offset} bytes with SHA-256 {checksum.hexdigest()[:12]}…, "
                f"expected {document.size_bytes}"
            )

    def is_pending(self, digest: str) -> bool:
        """Return whether an object has been written and is waiting for its record."""
        return digest in self._held

    def release(self, digest: str) -> None:
        """Release the hold on an object, because a record now references it or it is no longer needed."""
        self._held.pop(digest, None)

    def present(self) -> set[str]:
        """Return the digests of the objects on disk. Raises `OSError`."""
        return {name for name in self._filesystem.listdir(self.directory) if _DIGEST.fullmatch(name)}

    def size_bytes(self, digest: str) -> int:
        """Return the size of an existing object. Raises `OSError`."""
        file = self._filesystem.open_read(self.directory / digest)
        try:
            return file.size()
        finally:
            file.close()

    def remove_all_but(self, digests: Iterable[str]) -> None:
        """Delete all objects except `digests`, and any unfinished files that a crash left.

        Raises `OSError`.
        """
        keep = set(digests)
        for name in self._filesystem.listdir(self.directory):
            if name not in keep and (name.endswith(_UNFINISHED) or _DIGEST.fullmatch(name)):
                self._filesystem.unlink(self.directory / name)

    def remove(self, digest: str, named: Container[str]) -> None:
        """Delete an object unless it is held or in `named`, the currently referenced digests.

        Raises `OSError`.
        """
        with self._rename_lock:
            if digest not in self._held and digest not in named:
                with contextlib.suppress(FileNotFoundError):
                    self._filesystem.unlink(self.directory / digest)


class Incoming:
    """A spool object that is being written. Not thread-safe. Methods block and raise `StorageError`.

    Use it in `with spool.begin("json") as incoming:`. Call `write` for each chunk, then `finish` to get the
    document.
    """

    def __init__(
        self, spool: Spool, filesystem: FileSystem, path: Path, type_: str, received_ns: int
    ) -> None:
        self.size_bytes = 0
        self._spool = spool
        self._filesystem = filesystem
        self._path = path
        self._type = type_
        self._received_ns = received_ns
        self._hash = hashlib.sha256()
        self._is_open = True
        try:
            self._file = filesystem.create(path)
        except OSError as error:
            raise self._failure(error) from error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.abandon()

    def write(self, data: bytes) -> None:
        """Append a chunk."""
        try:
            self._file.append(data)
        except OSError as error:
            raise self._failure(error) from error
        self._hash.update(data)
        self.size_bytes += len(data)

    def finish(self) -> Document:
        """Sync the completed object and return its document.

        It is kept permanently once a record references it.
        """
        digest = self._hash.hexdigest()
        try:
            self._file.fdatasync()
            self._file.close()
            self._spool.finish(self._path, digest)
        except OSError as error:
            raise self._failure(error) from error
        self._is_open = False
        self._spool.expect(self.size_bytes)
        return Document(
            type=self._type,
            digest=digest,
            size_bytes=self.size_bytes,
            spool=digest,
            received_ns=self._received_ns,
        )

    def abandon(self) -> None:
        """Delete the partial file, unless the object is finished."""
        if self._is_open:
            self._is_open = False
            self._file.close()
            with contextlib.suppress(OSError):  # the next start removes it
                self._filesystem.unlink(self._path)

    def _failure(self, error: OSError) -> StorageError:
        is_full = error.errno in DISK_FULL_ERRNOS
        if is_full:  # makes retention free more space for the retry, by deleting delivered documents
            self._spool.expect(self.size_bytes + _MARGIN_BYTES)
        kind = StorageFull if is_full else StorageError
        return kind(f"{self._path}: cannot be written: {error.strerror or error}")
