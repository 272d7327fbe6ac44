"""Move a member's chunks from its disk to S3, and publish how many are left.

On probation the chunks are only copied: the other members can then read them, and a rollback finds them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import UNMOVED
from gateway.cluster.storage.objects.chunk_files import FOLDERS, DamagedChunkError
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count

_log = logging.getLogger("gateway.storage")

POLL_S: Final = 1.0
RETRY_DELAY_S: Final = 10.0


class S3Move:
    """The move of one member's chunks. Start `run`."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        disk: ChunkDisk,
        chunks: S3Chunks,
        *,
        member: str,
        register: Callable[[bytes], Awaitable[None]],
    ) -> None:
        """`register` is awaited with each digest before the chunk is stored in the bucket."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._disk: Final = disk
        self._chunks: Final = chunks
        self._member: Final = member
        self._register: Final = register
        self._left: int | None = None  # chunks on the disk
        self.obstacle = ""

    @property
    def is_paused(self) -> bool:
        """Whether a probation keeps the chunks on the disk."""
        return self._chunks.probation.is_active

    def unmoved(self, members: Collection[str]) -> tuple[tuple[str, int], ...] | None:
        """Return those of `members` that have chunks left, with the number. Return None if it is unknown."""
        if self._left is None or not self._copy.is_loaded:
            return None
        counts = {
            key[len(UNMOVED) :].decode(): int(item.value)
            for key, item in self._copy.range(UNMOVED, end_of(UNMOVED))
        }
        counts = {name: count for name, count in counts.items() if name in members or not members}
        return tuple(sorted(pair for pair in (counts | {self._member: self._left}).items() if pair[1]))

    async def run(self) -> None:
        """Move the chunks until cancelled, including those that a later probation leaves on the disk."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._publish())
            while True:
                writes = self._chunks.local_writes
                try:
                    self.obstacle = await self._move_all()
                except GatewayError as error:
                    self.obstacle = str(error)
                if self.obstacle:
                    _log.warning("cannot move chunks to S3, will retry", extra={"reason": self.obstacle})
                    await asyncio.sleep(RETRY_DELAY_S)
                    continue
                # A probation may also have begun and ended during the pass.
                while self.is_paused or (not self._left and writes == self._chunks.local_writes):  # noqa: ASYNC110 - set by other threads
                    await asyncio.sleep(POLL_S)

    async def _move_all(self) -> str:
        """Make one pass over the disk. Return a description of the damaged chunks, or an empty string."""
        files = self._chunks.local_files
        folders = [range(folder, folder + 1) for folder in range(FOLDERS)]
        self._left = await self._disk.reader.run(lambda: sum(len(files.digests(part)) for part in folders))
        had_chunks, left, damaged = bool(self._left), 0, 0
        if had_chunks:
            await self._disk.writer.run(partial(self._chunks.probe, self._member))
        for part in folders if had_chunks else ():
            for digest in await self._disk.reader.run(partial(files.digests, part)):
                await self._register(digest)
                try:
                    is_gone = await self._disk.writer.run(partial(self._chunks.move, digest))
                except DamagedChunkError:
                    is_gone, damaged = False, damaged + 1
                else:
                    self.obstacle = ""
                if is_gone:
                    self._left = max(1, self._left - 1)  # the end is reported only after the pass
                else:
                    left += 1
        self._left = left
        if damaged:
            return (
                f"found {format_count(damaged, 'damaged chunk')}: `gateway cluster verify` lists the objects"
            )
        if had_chunks and not left:
            _log.info("all chunks have been moved to S3")
        return ""

    async def _publish(self) -> None:
        """Keep this member's count in the store, so that the leader does not remove the member too early."""
        key = UNMOVED + self._member.encode()
        await self._copy.wait_for_revision(0)
        while True:
            stored, delay_s = self._copy.get(key), POLL_S
            if self._left is not None and self._left != (0 if stored is None else int(stored.value)):
                try:
                    await self._engine.change(Put(key, b"%d" % self._left) if self._left else Delete(key))
                except GatewayError as error:
                    _log.warning(
                        "cannot publish the progress of the move to S3", extra={"reason": str(error)}
                    )
                    delay_s = RETRY_DELAY_S
            await asyncio.sleep(delay_s)
