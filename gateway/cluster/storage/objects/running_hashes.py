"""SHA-256 of whole objects, worked out while they arrive: then a commit need not read them again."""

from __future__ import annotations

import hashlib
from typing import Final

from gateway.cluster.storage.objects.chunk_files import DIGEST_BYTES, digest_of

UPLOADS_MAX: Final = 100  # that are remembered: for others the chunks are read again


class RunningHash:
    """Of the chunks of one stream, in order."""

    def __init__(self) -> None:
        self.whole: Final = hashlib.sha256()
        self.digests = bytearray()
        self.size = 0

    def add(self, data: bytes) -> bytes:
        """The digest of a chunk. Blocks for a millisecond."""
        digest = digest_of(data)
        self.whole.update(data)
        self.digests += digest
        self.size += len(data)
        return digest


class RunningHashes:
    """The latest uploads of all applications."""

    def __init__(self) -> None:
        self._found: Final[dict[RunningHash, str]] = {}  # with the application, the oldest first

    def begin(self, application: str) -> RunningHash:
        """For a stream of chunks."""
        if len(self._found) >= UPLOADS_MAX:
            del self._found[next(iter(self._found))]
        running = RunningHash()
        self._found[running] = application
        return running

    def find(self, application: str, digests: bytes, size: int) -> tuple[int, hashlib._Hash]:
        """How many of these chunks came in one go from the first on, and their hash.

        `size`: of all of them, as the client says. Where that is wrong, they have to be read.
        """
        fitting = [
            running
            for running, whose in self._found.items()
            if whose == application and running.size <= size and digests.startswith(running.digests)
        ]
        if not fitting:
            return 0, hashlib.sha256()
        longest = max(fitting, key=lambda running: running.size)
        is_whole = longest.digests == digests
        if is_whole and longest.size != size:
            return 0, hashlib.sha256()
        return len(longest.digests) // DIGEST_BYTES, longest.whole.copy()
