"""The content of a simulated site's objects and files, in memory."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence


class Contents:
    """A `ChunkStore`, and the files of `gateway cluster put --file`."""

    def __init__(self) -> None:
        self.chunks: dict[bytes, bytes] = {}  # by SHA-256
        self.files: dict[str, bytes] = {}  # by SHA-256 in hex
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
