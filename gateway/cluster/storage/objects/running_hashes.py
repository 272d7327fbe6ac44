"""Compute the SHA-256 of objects during their upload, so that a commit need not read the chunks again."""

from __future__ import annotations

import hashlib
from typing import Final

from gateway.cluster.storage.entries import DIGEST_BYTES
from gateway.cluster.storage.objects.chunk_files import digest_of

UPLOADS_MAX: Final = 100  # number of uploads tracked; for older ones the commit reads the chunks again


class RunningHash:
    """The incremental hash of the chunks of one upload stream, in order."""

    def __init__(self) -> None:
        self.object_hash: Final = hashlib.sha256()
        self.digests = bytearray()
        self.size = 0

    def add(self, data: bytes) -> bytes:
        """Add a chunk to the hash and return the chunk's own digest. Blocks for about a millisecond."""
        digest = digest_of(data)
        self.object_hash.update(data)
        self.digests += digest
        self.size += len(data)
        return digest


class RunningHashes:
    """The running hashes of the most recent uploads of all applications."""

    def __init__(self) -> None:
        self._uploads: Final[dict[RunningHash, str]] = {}  # hash -> application, oldest first

    def start(self, application: str) -> RunningHash:
        """Start and return the running hash for a new upload stream."""
        if len(self._uploads) >= UPLOADS_MAX:
            del self._uploads[next(iter(self._uploads))]
        running = RunningHash()
        self._uploads[running] = application
        return running

    def find(self, application: str, digests: bytes, size: int) -> tuple[int, hashlib._Hash]:
        """Return how many leading chunks of `digests` were uploaded in one stream, and their hash.

        `size` is the total size according to the client. If it is wrong, the count is 0, so the chunks have
        to be read.
        """
        fitting = [
            running
            for running, owner in self._uploads.items()
            if owner == application and running.size <= size and digests.startswith(running.digests)
        ]
        if not fitting:
            return 0, hashlib.sha256()
        longest = max(fitting, key=lambda running: running.size)
        is_whole = longest.digests == digests
        if is_whole and longest.size != size:
            return 0, hashlib.sha256()
        return len(longest.digests) // DIGEST_BYTES, longest.object_hash.copy()
