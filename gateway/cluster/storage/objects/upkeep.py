"""Background maintenance of objects: remove unused chunks and replace missing or damaged ones."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

from gateway.cluster.storage.conflicting_values import conflicting_chunks
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import CHUNK_BYTES, DETAILS, LOCKS, VERSIONS, split_version_key
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.objects.chunk_files import FOLDERS
from gateway.cluster.storage.objects.members import ChunkHolder, MemberUnavailableError, rank
from gateway.cluster.storage.objects.receipts import RECEIPT_LIFETIME_S
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.objects.set_aside import set_aside_chunks
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

PING_EVERY_S: Final = 10.0  # interval for pinging unreachable members
EXPIRE_EVERY_S: Final = 30.0  # interval for deleting expired objects and repairing damaged chunks
SWEEP_EVERY_S: Final = 3600.0  # interval for finding unused and missing chunks
SCRUB_EVERY_S: Final = 7 * 86_400.0  # every chunk is read once per this interval
SCRUB_BYTES_PER_S: Final = 4 << 20  # maximum read rate of the scrub
UNUSED_S: Final = RECEIPT_LIFETIME_S + 3600  # includes a margin for clock skew between members
MEMBER_GRACE_S: Final = 3600.0  # the chunks of a member that is unreachable for longer are copied elsewhere
_FOLDERS_AT_ONCE: Final = 16
_TIDY_MAX: Final = 50  # keys per transaction; each needs two conditions
_DELETES_AT_ONCE: Final = 50
_TIDY_STEP: Final = 500


class Upkeep:
    """The periodic maintenance tasks of the object storage. Start them with `run`."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        replicas: Replicas,
        *,
        retention: Retention,
        clock: Clock,
    ) -> None:
        self._engine: Final = engine
        self.expiry_engine = engine  # deletes expired objects; see `ObjectStorage.write_through`
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._retention: Final = retention
        self._clock: Final = clock
        self.chunks = 0  # chunks on this disk at the last sweep
        self.lost = 0  # chunks that objects reference but no member has, at the last sweep

    async def run(self) -> None:
        """Run the maintenance tasks until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._repeat(self.ping_members, PING_EVERY_S), name="objects: members")
            tasks.create_task(self._repeat(self.expire_objects, EXPIRE_EVERY_S), name="objects: expiry")
            tasks.create_task(self._repeat(self.sweep, SWEEP_EVERY_S), name="objects: sweep")
            tasks.create_task(self._repeat(self.scrub, SCRUB_EVERY_S), name="objects: scrub")

    async def _repeat(self, work: Callable[[], Awaitable[None]], every_s: float) -> None:
        while True:
            await asyncio.sleep(min(every_s, SWEEP_EVERY_S))
            try:
                await work()
            except GatewayError as error:  # retried in the next iteration
                _log.warning("object maintenance failed", extra={"reason": str(error)})
                continue
            await asyncio.sleep(max(0.0, every_s - SWEEP_EVERY_S))

    async def ping_members(self) -> None:
        """Check whether unreachable members respond again."""
        for member in self._replicas.members.others():
            if member.away_since_ns and not member.is_away:
                with suppress(MemberUnavailableError):
                    await member.ping()

    # Objects

    async def expire_objects(self) -> None:
        """Delete expired objects, and repair chunks that were found to be damaged."""
        for digest in list(self._replicas.disk.damaged):
            await self._replicas.read(digest)
        now_ms = self._clock.wall_ns() // 1_000_000
        expired = await self._indexer.call(lambda index: index.expired_keys(now_ms))
        errors: list[BaseException] = []
        # concurrently, so that a rejected or slow delete does not block the others
        for at in range(0, len(expired), _DELETES_AT_ONCE):
            deletes = [self._delete(*entry) for entry in expired[at : at + _DELETES_AT_ONCE]]
            errors += filter(None, await asyncio.gather(*deletes, return_exceptions=True))
        if errors:
            raise next((error for error in errors if not isinstance(error, GatewayError)), errors[0])

    async def _delete(self, key: bytes, revision: int) -> None:
        item = self._copy.get(key)
        if item is None or item.changed != revision:
            return
        try:
            checks, operations = self._retention.replace(key, item)
        except Failure:  # the object is locked
            return
        unchanged = Check(key, revision=item.changed)
        await self.expiry_engine.change(
            Transaction((unchanged, *checks), (Delete(key), Delete(DETAILS + key), *operations))
        )

    async def tidy(self) -> None:
        """Remove the leftover details, locks and versions of keys that were deleted directly, as by `gateway
        cluster`.
        """
        checks: list[Check] = []
        operations: list[Put | Delete] = []
        for prefix in (DETAILS, LOCKS, VERSIONS):
            first, end = prefix, end_of(prefix)
            while step := tuple(islice(self._copy.range(first, end), _TIDY_STEP)):
                for internal_key, item in step:
                    key = (
                        split_version_key(internal_key)[0]
                        if prefix == VERSIONS
                        else internal_key[len(prefix) :]
                    )
                    holder = self._copy.get(key)
                    if len(operations) < _TIDY_MAX and self._is_orphaned(prefix, key, holder, item):
                        revision = 0 if holder is None else holder.changed
                        checks += Check(internal_key, revision=item.changed), Check(key, revision=revision)
                        operations.append(Delete(internal_key))
                first = step[-1][0] + b"\0"
                await asyncio.sleep(0)  # let other tasks serve requests
        if operations:
            await self._engine.change(Transaction(tuple(dict.fromkeys(checks)), tuple(operations)))

    def _is_orphaned(self, prefix: bytes, key: bytes, holder: Item | None, item: Item) -> bool:
        if holder is None:
            return True
        if prefix == DETAILS:
            return holder.changed != item.changed
        details = self._copy.details(key, holder)
        return prefix == VERSIONS and (details is None or details.manifest is None)

    # Chunks

    async def sweep(self) -> None:
        """Copy under-replicated chunks to this member and remove unused ones."""
        await self.tidy()
        # a stale index would miss chunks that are in use
        await self._indexer.wait_for_revision(await self._engine.confirm())
        chunks = lost = 0
        disk, set_aside = self._replicas.disk, set_aside_chunks(self._copy) | conflicting_chunks(self._copy)
        for first in range(0, FOLDERS, _FOLDERS_AT_ONCE):
            folders = range(first, first + _FOLDERS_AT_ONCE)
            local_chunks = await disk.reader.run(partial(disk.files.digests, folders))
            used = await self._indexer.call(partial(EntryIndex.used_chunks, folders=folders))
            used |= {digest for digest in set_aside if digest[0] in folders}
            await self._remove_unused(folders, local_chunks - used)
            lost += await self._balance((local_chunks & used) - disk.damaged, used)
            chunks += len(local_chunks)
        if lost > self.lost:
            _log.error("object chunks are missing from all members", extra={"chunks": lost})
        self.chunks, self.lost = chunks, lost

    async def _remove_unused(self, folders: range, unused: set[bytes]) -> None:
        now_ns = self._clock.wall_ns()
        now_s = now_ns // 1_000_000_000
        since = await self._indexer.call(lambda index: index.unused_since(folders, unused, now_s))
        old = [digest for digest in unused if now_s - since[digest] > RECEIPT_LIFETIME_S]
        if old:
            await self._remove(old, now_ns)

    async def _remove(self, digests: list[bytes], now_ns: int) -> None:
        """Remove the chunks, except those that were used recently."""
        files = self._replicas.disk.files

        def remove() -> None:
            for digest in digests:
                if files.age_s(digest, now_ns=now_ns) > UNUSED_S:
                    files.remove(digest)

        await self._replicas.disk.writer.run(remove)
        self._replicas.disk.damaged.difference_update(digests)

    async def _balance(self, local_chunks: set[bytes], used: set[bytes]) -> int:
        """Copy or remove local chunks so that each has the right number of copies.

        Return how many have none.
        """
        replicas, members = self._replicas, self._replicas.members
        if not used:
            return 0
        digests, chunks_by_member = sorted(used), {members.own: local_chunks}
        away: list[ChunkHolder] = []
        for member in members.others():
            try:
                chunks_by_member[member.name] = await member.has(digests)
            except MemberUnavailableError:
                away.append(member)
        now_ns = self._clock.monotonic_ns()
        if any(now_ns - member.away_since_ns < MEMBER_GRACE_S * 1e9 for member in away):
            return 0  # the member may return with all its chunks
        lost, surplus = 0, list[bytes]()
        for digest in digests:
            names = sorted(chunks_by_member, key=lambda name: rank(digest, name))
            holders = [name for name in names if digest in chunks_by_member[name]]
            without = [name for name in names if digest not in chunks_by_member[name]]
            if not holders:
                lost += 1
            elif members.own in without[: max(0, replicas.copies - len(holders))]:
                await replicas.copy_to_local(digest)
            elif not away and members.own in holders[replicas.copies :][-1:]:
                surplus.append(digest)  # only one member at a time removes a surplus copy
        if surplus:
            await self._remove(surplus, self._clock.wall_ns())
        return lost

    async def scrub(self) -> None:
        """Read all chunks, and repair those that are corrupt on disk."""
        disk, first = self._replicas.disk, random.randrange(FOLDERS)  # noqa: S311 - only varies the start
        for folder in (*range(first, FOLDERS), *range(first)):
            for digest in await disk.reader.run(partial(disk.files.digests, range(folder, folder + 1))):
                if await disk.read(digest) is None and digest in disk.damaged:
                    await self._replicas.read(digest)
                await asyncio.sleep(CHUNK_BYTES / SCRUB_BYTES_PER_S)
