"""Objects too large for the journal: a file for each, called by its SHA-256, beside the records that name it.

A file is whole and on disk before its record is written. It goes when no record names it any more.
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

from gateway.core.document import Document
from gateway.core.errors import StorageError, StorageFull
from gateway.disk.filesystem import NO_ROOM, FileSystem

CHUNK_BYTES: Final = 1 << 20
_UNFINISHED: Final = ".part"
_DIGEST: Final = re.compile(r"[0-9a-f]{64}")


class Spool:
    """Everything blocks and may be called from any thread, but for `settle` and `is_held`."""

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        self.directory: Final = directory
        self._filesystem = filesystem
        self._numbers = itertools.count(1)
        self.room_bytes = 0  # what the next object may need, as far as those before tell
        self._held: dict[str, None] = {}  # finished, and no record names them yet
        self._names = threading.Lock()  # while a name is given or taken away

    def open(self) -> None:
        """Make the folder. Raises `OSError`."""
        self._filesystem.make_directory(self.directory)

    def begin(self, type_: str, *, received_ns: int = 0) -> Incoming:
        """A new object of this type, to be written piece by piece. Raises `StorageError`."""
        path = self.directory / f"{next(self._numbers)}{_UNFINISHED}"
        return Incoming(self, self._filesystem, path, type_, received_ns)

    def expect(self, size_bytes: int) -> None:
        """Twice as much should be free for the next one."""
        self.room_bytes = max(self.room_bytes, 2 * size_bytes)

    def keep(self, document: Document) -> Document:
        """A document in memory that is too large for the journal. Raises `StorageError`."""
        with self.begin(document.type, received_ns=document.received_ns) as incoming:
            incoming.write(document.data or b"")
            return incoming.finish()

    def finish(self, part: Path, digest: str) -> None:
        """Give a whole and synced file its name, durably. Raises `OSError`."""
        with self._names:
            self._filesystem.rename(part, self.directory / digest)
            self._held[digest] = None
        self._filesystem.sync_directory(self.directory)

    def read(self, document: Document, most: int = 0) -> bytes:
        """All bytes of a document, or about the first `most` where that is not 0. Raises `StorageError`."""
        if document.data is not None:
            return document.data
        parts, size = [], 0
        for chunk in self.chunks(document):
            parts.append(chunk)
            size += len(chunk)
            if most and size >= most:
                break
        return b"".join(parts)  # unlike other copies, a large join releases the GIL

    def part(self, document: Document, begin: int, count: int) -> bytes:
        """So many bytes from there on, fewer at the end. Nothing says whether they are what was stored.

        Raises `StorageError`.
        """
        if document.data is not None:
            return document.data[begin : begin + count]
        path = self.directory / document.spool
        try:
            file = self._filesystem.open_read(path)
            try:
                return file.pread(count, begin)
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error

    def path_of(self, document: Document) -> Path | None:
        """The file that it is; None: it stands in the journal."""
        return None if document.data is not None else self.directory / document.spool

    def chunks(self, document: Document) -> Iterator[bytes]:
        """The bytes of a document, from wherever they are.

        Raises `StorageError`, behind the last piece where they are not what was stored: a receiver must not
        have been told before that this was all.
        """
        if document.data is not None:
            yield document.data
            return
        path = self.directory / document.spool
        try:
            file = self._filesystem.open_read(path)
            try:
                offset, found = 0, hashlib.sha256()
                while chunk := file.pread(CHUNK_BYTES, offset):
                    found.update(chunk)
                    yield chunk
                    offset += len(chunk)
            finally:
                file.close()
        except OSError as error:
            raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error
        if found.hexdigest() != document.digest:
            raise StorageError(
                f"{path}: is damaged: found {offset} bytes with SHA-256 {found.hexdigest()[:12]}…, expected"
                f" {document.size_bytes}"
            )

    def is_held(self, digest: str) -> bool:
        """Whether it was written and waits for its record."""
        return digest in self._held

    def settle(self, digest: str) -> None:
        """A record names it now, or nobody wants it."""
        self._held.pop(digest, None)

    def present(self) -> set[str]:
        """The objects that are there. Raises `OSError`."""
        return {name for name in self._filesystem.listdir(self.directory) if _DIGEST.fullmatch(name)}

    def size_bytes(self, digest: str) -> int:
        """Of one that is there. Raises `OSError`."""
        file = self._filesystem.open_read(self.directory / digest)
        try:
            return file.size()
        finally:
            file.close()

    def remove_all_but(self, wanted: Iterable[str]) -> None:
        """At start: what a crash left without a record. Raises `OSError`."""
        kept = set(wanted)
        for name in self._filesystem.listdir(self.directory):
            if name not in kept and (name.endswith(_UNFINISHED) or _DIGEST.fullmatch(name)):
                self._filesystem.unlink(self.directory / name)

    def remove(self, digest: str, named: Container[str]) -> None:
        """No record named it; `named`: those that one names by now. Raises `OSError`."""
        with self._names:
            if digest not in self._held and digest not in named:
                with contextlib.suppress(FileNotFoundError):
                    self._filesystem.unlink(self.directory / digest)


class Incoming:
    """One object on its way in. Blocking, for one thread at a time. Every method raises `StorageError`.

    with spool.begin("json") as incoming:
        incoming.write(piece)
        document = incoming.finish()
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
        """The next piece."""
        try:
            self._file.append(data)
        except OSError as error:
            raise self._failure(error) from error
        self._hash.update(data)
        self.size_bytes += len(data)

    def finish(self) -> Document:
        """All of it is there: on disk once this returns, for good once a record names it."""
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
        """Remove what there is of it, unless it is finished."""
        if self._is_open:
            self._is_open = False
            self._file.close()
            with contextlib.suppress(OSError):  # the next start removes it
                self._filesystem.unlink(self._path)

    def _failure(self, error: OSError) -> StorageError:
        is_full = error.errno in NO_ROOM
        if is_full:  # the next try finds more room, as far as delivered documents can give way
            self._spool.expect(self.size_bytes + CHUNK_BYTES)
        kind = StorageFull if is_full else StorageError
        return kind(f"{self._path}: cannot be written: {error.strerror or error}")
