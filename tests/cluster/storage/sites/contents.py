"""The content of a simulated site's objects and files, in memory."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.wire.files import FileReference


class Contents:
    """A `ChunkStore`, and a `FileStore` for the files of `gateway cluster put --file`."""

    def __init__(self) -> None:
        self.chunks: dict[bytes, bytes] = {}  # by SHA-256
        self.files: dict[str, bytes] = {}  # by SHA-256 in hex
        self._partial_files: dict[str, bytes] = {}
        self.on_write: Callable[[bytes], None] = lambda _data: None

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return the digests of the chunks that are missing."""
        return set(digests) - self.chunks.keys()

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk, or None."""
        return self.chunks.get(digest)

    async def keep(self, digest: bytes, data: bytes) -> None:
        """Store a chunk."""
        self.on_write(data)
        self.chunks[digest] = data

    def add_file(self, content: bytes) -> str:
        """Store a file, and return its digest."""
        self.on_write(content)
        digest = hashlib.sha256(content).hexdigest()
        self.files[digest] = content
        return digest

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Return a byte range of a file."""
        if reference.digest not in self.files:
            raise NoAnswer(f"no member has the file {reference.digest}", may_have_happened=False)
        return self.files[reference.digest][offset : offset + count]

    async def keep_file(self, reference: FileReference, offset: int, data: bytes, /) -> int | None:
        """Append data if `offset` matches. Return the next offset, or None once the file is complete."""
        if reference.digest in self.files:
            return None
        received = self._partial_files.pop(reference.digest, b"")
        if offset == len(received):
            self.on_write(data)
            received += data
        if len(received) < reference.size:
            self._partial_files[reference.digest] = received
            return len(received)
        self.add_file(received)
        return None
