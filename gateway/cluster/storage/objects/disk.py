"""Asynchronous access to this member's chunks. Files are read and written on two dedicated threads."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from gateway.aio.environment import current_environment
from gateway.aio.tasks.threads import Worker
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunkError
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.core.errors import StorageError, StorageFull

_log = logging.getLogger("gateway.storage")

# maximum number of new chunks tracked for `discard`; older ones are left to the sweep
DISCARDABLE_MAX: Final = 32_768
# A claim outlasts the write that follows it, because a removed member is not asked for its needs.
CLAIMED_S: Final = 10.0


class ChunkDisk:
    """This member's chunk storage. `ChunkHolder` is the equivalent for another member.

    With `S3Chunks`, this is the only location of a chunk.
    """

    name: Final = "this member"

    def __init__(self, files: ChunkFiles | S3Chunks) -> None:
        self.files: Final = files
        # one job at a time, so that no job removes a chunk that another relies on
        self.writer: Final = Worker("storage-chunks")
        self.reader: Final = Worker("storage-reads")  # separate, so that reads do not wait for a sync
        self.damaged: Final[set[bytes]] = set()  # chunks found to be damaged and not yet repaired
        self.damaged_count = 0
        self.repaired_count = 0
        self.is_full = False
        self.before_keep: Callable[[bytes], Awaitable[None]] | None = None  # gets the digest
        self.epoch = b""  # changes whenever the members must recount their copies
        self.renew_epoch()
        # New chunks that have not been accessed, oldest first, with the number of `keep` calls not undone.
        self._discardable: Final[dict[bytes, int]] = {}
        self._discarding: Final = threading.Lock()
        self._untouched: set[bytes] = set()  # see `watching`
        self._claims: Final = deque[tuple[float, Sequence[bytes]]]()  # the recent ones, with their loop time

    def renew_epoch(self) -> None:
        """Make all members recount. They compare `epoch` at each ping."""
        self.epoch = current_environment().random_bytes(8)

    async def prepare(self) -> None:
        """Prepare the chunk storage after a start. Raises `StorageError`."""
        await self.writer.run(self.files.prepare)
        if isinstance(self.files, ChunkFiles):
            self.damaged.update(await self.writer.run(self.files.marked_damaged))

    async def _save_damaged(self) -> None:
        """Keep the damaged chunks from counting as copies after a restart."""
        files, digests = self.files, frozenset(self.damaged)
        if isinstance(files, ChunkFiles):
            try:
                await self.writer.run(lambda: files.mark_damaged(digests))
            except StorageError as error:
                _log.warning("cannot record which chunks are damaged", extra={"reason": str(error)})

    async def _on_intact(self, digest: bytes) -> None:
        if digest in self.damaged:
            self.damaged.discard(digest)
            self.repaired_count += 1
            await self._save_damaged()

    async def keep(self, digest: bytes, data: bytes) -> None:
        """Store a chunk durably. Raises `GatewayError`."""
        try:
            if self.before_keep is not None:
                await self.before_keep(digest)
            await self.writer.run(lambda: self._keep(digest, data))
        except StorageFull:
            self.is_full = True
            raise
        self.is_full = False
        await self._on_intact(digest)

    def _keep(self, digest: bytes, data: bytes) -> None:
        self._untouched.discard(digest)
        with self._discarding:
            if digest in self._discardable:
                self._discardable[digest] += 1
            # Other members use the chunks in an S3 store without this member's knowledge.
            elif isinstance(self.files, ChunkFiles) and not self.files.has(digest):
                if len(self._discardable) >= DISCARDABLE_MAX:
                    del self._discardable[next(iter(self._discardable))]
                self._discardable[digest] = 1
        try:
            self.files.keep(digest, data)
        except StorageFull:
            if digest in self.damaged:  # frees space, which its marker may also have lacked
                self.files.remove(digest)
            raise

    async def discard(self, digest: bytes) -> None:
        """Undo the caller's `keep`, unless the chunk already existed, was accessed, or was also stored by
        another caller.
        """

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
        """Return a chunk, or None if it is missing or damaged. A damaged chunk is recorded in `damaged`."""
        try:
            data = await self.reader.run(lambda: self.files.read(self._pin(digest)))
        except DamagedChunkError:
            if digest not in self.damaged:
                self.damaged.add(digest)
                self.damaged_count += 1
                self.renew_epoch()
                await self._save_damaged()
            return None
        if data is not None:  # a marker can outlast the damage, as after a crash during the repair
            await self._on_intact(digest)
        return data

    async def has(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return the digests of those chunks that are stored here and not known to be damaged."""
        has = self.files.has
        present = await self.reader.run(lambda: {digest for digest in digests if has(self._pin(digest))})
        return present - self.damaged

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return the digests of those chunks that are stored here, and protect them from
        removal for a day.
        """

        def claim() -> set[bytes]:
            self._untouched.difference_update(digests)
            return {digest for digest in digests if self.files.touch(self._pin(digest))}

        self._recent_claims().append((asyncio.get_running_loop().time(), digests))
        return await self.writer.run(claim) - self.damaged

    def _recent_claims(self) -> deque[tuple[float, Sequence[bytes]]]:
        since_s = asyncio.get_running_loop().time() - CLAIMED_S
        while self._claims and self._claims[0][0] <= since_s:
            self._claims.popleft()
        return self._claims

    @contextmanager
    def watching(self, digests: Iterable[bytes]) -> Iterator[None]:
        """Allow `free` for these chunks, unless they were just claimed, until they are stored or claimed."""
        self._untouched = set(digests).difference(*(claimed for _, claimed in self._recent_claims()))
        try:
            yield
        finally:
            self._untouched = set()

    async def free(self, digests: set[bytes]) -> None:
        """Remove those of these chunks that `watching` still allows. Raises `StorageError`."""

        def free() -> set[bytes]:
            removed = digests & self._untouched
            for digest in sorted(removed):
                self.files.remove(self._pin(digest))
            return removed

        if digests and (removed := await self.writer.run(free)):
            self.damaged.difference_update(removed)
            self.is_full = False

    def close(self) -> None:
        """Wait for the jobs in progress and stop the threads."""
        self.writer.close()
        self.reader.close()
