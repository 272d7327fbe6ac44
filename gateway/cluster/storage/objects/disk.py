"""This member's chunks, for tasks: files are read and written on two threads of their own."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Final

from gateway.aio.threads import Worker
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunk
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.core.errors import StorageFull

DISCARDABLE_MAX: Final = 32_768  # new chunks that are remembered; older ones are left to the sweep


class ChunkDisk:
    """One of the places where a chunk can be. `ChunkHolder` is another member's.

    With `S3Chunks` it is the only one.
    """

    name: Final = "this member"

    def __init__(self, files: ChunkFiles | S3Chunks) -> None:
        self.files: Final = files
        self.writer: Final = Worker(
            "storage-chunks"
        )  # one job at a time: none removes what another counts on
        self.reader: Final = Worker("storage-reads")  # so that no reader waits for a sync
        self.damaged: Final[set[bytes]] = set()  # found so, and not mended yet
        self.damaged_count = 0
        self.is_full = False
        # New chunks that have not been accessed, oldest first, with the number of `keep` calls not undone.
        self._discardable: Final[dict[bytes, int]] = {}
        self._discarding: Final = threading.Lock()

    async def begin(self) -> None:
        """Raises `StorageError`."""
        await self.writer.run(self.files.begin)

    async def keep(self, digest: bytes, data: bytes) -> None:
        """Have a chunk durable. Raises `StorageError`."""
        try:
            await self.writer.run(lambda: self._keep(digest, data))
        except StorageFull:
            self.is_full = True
            raise
        self.is_full = False
        self.damaged.discard(digest)

    def _keep(self, digest: bytes, data: bytes) -> None:
        with self._discarding:
            if digest in self._discardable:
                self._discardable[digest] += 1
            # Other members use the chunks in an S3 store without this member's knowledge.
            elif isinstance(self.files, ChunkFiles) and not self.files.has(digest):
                if len(self._discardable) >= DISCARDABLE_MAX:
                    del self._discardable[next(iter(self._discardable))]
                self._discardable[digest] = 1
        self.files.keep(digest, data)

    async def discard(self, digest: bytes) -> None:
        """Undo the caller's `keep`, unless the chunk was here before, was accessed, or is kept by another."""

        def discard() -> None:
            with self._discarding:
                if self._discardable.get(digest, 0) > 1:
                    self._discardable[digest] -= 1
                elif self._discardable.pop(digest, 0):
                    self.files.remove(digest)

        await self.writer.run(discard)

    def _pin(self, digest: bytes) -> bytes:
        """Protect a chunk from `discard`, and return its digest."""
        with self._discarding:
            self._discardable.pop(digest, None)
        return digest

    async def read(self, digest: bytes) -> bytes | None:
        """A good chunk; None where there is none. One that is damaged is noted in `damaged`."""
        try:
            return await self.reader.run(lambda: self.files.read(self._pin(digest)))
        except DamagedChunk:
            if digest not in self.damaged:
                self.damaged.add(digest)
                self.damaged_count += 1
            return None

    async def has(self, digests: Sequence[bytes]) -> set[bytes]:
        """Which of these are here."""
        has = self.files.has
        found = await self.reader.run(lambda: {digest for digest in digests if has(self._pin(digest))})
        return found - self.damaged

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Which of these are here; they stay for a day."""
        touch = self.files.touch
        found = await self.writer.run(lambda: {digest for digest in digests if touch(self._pin(digest))})
        return found - self.damaged

    def close(self) -> None:
        """Wait for what is under way."""
        self.writer.close()
        self.reader.close()
