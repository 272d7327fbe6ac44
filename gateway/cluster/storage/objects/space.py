"""Measure the disk space of chunks, and free those of deleted objects early when it is short."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from gateway.api.management.wire import ObjectSpace
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.objects.census import GROUPS, Census
from gateway.cluster.storage.objects.chunk_files import FOLDERS, ChunkFiles
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.objects.ownership import Ownership
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.indexer import Indexer
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

FREE_EVERY_S: Final = 2.0
MEASURE_EVERY_S: Final = 3600.0  # interval for measuring all files again; changes are added in between
SHORT_FOR_S: Final = 15.0  # a shortage lasts this much longer, so that a series of deletions is freed whole
CATCH_UP_TIMEOUT_S: Final = 30.0


class Space:
    """The space for chunks on this member's disk. Keep `run` running.

    A chunk is freed early only if the index has seen the deletion of its last object, and every member has
    confirmed that it does not need the chunk. The others are left to the sweep.
    """

    def __init__(
        self,
        files: ChunkFiles,
        copy: StoreCopy,
        indexer: Indexer,
        replicas: Replicas,
        *,
        census: Census,
        ownership: Ownership,
        needs: ChunkNeeds,
        is_backup_running: Callable[[], bool],
    ) -> None:
        self._files: Final = files
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._disk: Final = replicas.disk
        self._members: Final = replicas.members
        self._census: Final = census
        self._ownership: Final = ownership
        self._needs: Final = needs
        self._is_backup_running: Final = is_backup_running
        self._freeing: Final = asyncio.Lock()
        self._short_until_s = 0.0
        self.state: ObjectSpace | None = None  # None until all files are measured
        self.obstacle = ""  # why deleted objects are not freed although space is short

    async def run(self) -> None:
        """Measure and free the space until cancelled."""
        loop, measure_s = asyncio.get_running_loop(), 0.0
        while True:
            try:
                if loop.time() >= measure_s:
                    await self.measure()
                    measure_s = loop.time() + MEASURE_EVERY_S
                await self.free()
            except GatewayError as error:
                if str(error) != self.obstacle:
                    _log.warning("cannot free the space of deleted objects", extra={"reason": str(error)})
                self.obstacle = str(error)
            await asyncio.sleep(FREE_EVERY_S)

    async def measure(self) -> None:
        """Measure all chunk files, in short jobs between which uploads continue. Raises `StorageError`."""
        for folder in range(FOLDERS):
            await self._disk.writer.run(partial(self._files.measure, folder))

    async def _update_state(self) -> bool:
        """Return whether space is short."""
        self.state = ObjectSpace(*await self._disk.reader.run(self._files.usage))
        now_s = asyncio.get_running_loop().time()
        if self.state.is_short or self._disk.is_full:
            self._short_until_s = now_s + SHORT_FOR_S
        return now_s < self._short_until_s

    async def free(self) -> None:
        """Remove the chunks of deleted objects if space is short. Raises `GatewayError`."""
        async with self._freeing:
            obstacle = ""
            deleted = await self._deleted_chunks() if await self._update_state() else set()
            if deleted:
                # From here on, a chunk that is stored or claimed stays. An earlier claim belongs to a call
                # that a member reports as a need, or that has ended before the index is read again.
                with self._disk.watching(deleted):
                    obstacle = await self._free(deleted)
                await self._update_state()
            self.obstacle = obstacle

    async def _deleted_chunks(self) -> set[bytes]:
        """Return the chunks on this disk whose last object was deleted."""
        deleted = await self._indexer.call(EntryIndex.deleted_chunks)
        if not deleted:
            return deleted
        absent = await self._disk.reader.run(lambda: {one for one in deleted if not self._files.has(one)})
        await self._indexer.call(lambda index: index.forget_deleted(absent))
        return deleted - absent

    async def _free(self, deleted: set[bytes]) -> str:
        """Remove those chunks that nothing needs. Return why none can be removed, or an empty string."""
        digests, others = sorted(deleted), self._members.responding()
        unconfirmed = set(self._members.possible_holders())
        needed = await self._needs.among(digests)
        for member, response in zip(
            others, await asyncio.gather(*[member.needs(digests) for member in others]), strict=True
        ):
            if response is None:
                unconfirmed.add(member.name)
            else:
                unconfirmed.discard(member.name)
                needed |= response
        if unconfirmed:
            return f"member {min(unconfirmed)} may need them, and does not respond"
        unused = deleted - needed
        if not unused:
            return ""
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S):
                await self._ownership.check()  # also catches up with the store
                await self._indexer.wait_for_revision(self._copy.revision)
        except TimeoutError:
            return "the index has not caught up with the store"
        unindexed = self._census.unindexed_chunks()
        unused &= await self._indexer.call(EntryIndex.deleted_chunks)
        # A backup that starts after this has a store without these objects.
        if await self._disk.reader.run(self._is_backup_running):
            return "a backup is running"
        if not self._ownership.may_delete:
            return "this store may not be their only owner"
        for group in GROUPS:
            await self._disk.free({digest for digest in unused - unindexed if digest[0] in group})
        return ""
