"""Background maintenance of objects: expiry, and the removal of unused chunks and surplus copies."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import islice
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import DETAILS, LOCKS, VERSIONS, split_version_key
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.objects.census import GROUPS, Census
from gateway.cluster.storage.objects.members import rank
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.objects.ownership import Ownership
from gateway.cluster.storage.objects.receipts import RECEIPT_LIFETIME_S
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

PING_EVERY_S: Final = 2.0  # interval for pinging the other members
SAVE_EVERY_S: Final = 2.0  # interval for saving the promises to unfinished uploads
EXPIRE_EVERY_S: Final = 30.0  # interval for deleting expired objects and repairing damaged chunks
SWEEP_EVERY_S: Final = 3600.0  # interval for finding unused and missing chunks
UNUSED_S: Final = RECEIPT_LIFETIME_S + 3600  # includes a margin for clock skew between members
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
        census: Census,
        ownership: Ownership,
        needs: ChunkNeeds,
        retention: Retention,
        clock: Clock,
    ) -> None:
        self._engine: Final = engine
        self.expiry_engine = engine  # deletes expired objects; see `ObjectStorage.write_through`
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._census: Final = census
        self._ownership: Final = ownership
        self._needs: Final = needs
        self._retention: Final = retention
        self._clock: Final = clock

    async def run(self) -> None:
        """Run the maintenance tasks until cancelled."""
        ping = self._replicas.members.ping_all
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._repeat(ping, PING_EVERY_S), name="objects: members")
            tasks.create_task(self._repeat(self._needs.save, SAVE_EVERY_S), name="objects: promises")
            tasks.create_task(self._repeat(self.expire_objects, EXPIRE_EVERY_S), name="objects: expiry")
            tasks.create_task(self._repeat(self.sweep, SWEEP_EVERY_S), name="objects: sweep")

    async def _repeat(self, work: Callable[[], Awaitable[None]], every_s: float) -> None:
        while True:
            await asyncio.sleep(every_s)
            try:
                await work()
            except GatewayError as error:  # retried in the next iteration
                _log.warning("object maintenance failed", extra={"reason": str(error)})

    # Objects

    async def expire_objects(self) -> None:
        """Delete expired objects and marks, and repair chunks that were found to be damaged."""
        for digest in list(self._replicas.disk.damaged):
            await self._replicas.read(digest)
        for mark, revision in self._replicas.members.expired_marks():
            await self._engine.change(Transaction((Check(mark, revision=revision),), (Delete(mark),)))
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
        """Remove unused chunks and surplus copies, and recount.

        A gateway that is no longer a member keeps everything, because it may have the last copies. So does
        one whose chunks may belong to another store.
        """
        await self.tidy()
        await self._ownership.check()
        # a stale index would miss chunks that are in use
        await self._indexer.wait_for_revision(await self._engine.confirm())
        disk, unindexed = self._replicas.disk, self._census.unindexed_chunks()
        for folders in GROUPS:
            if not self._replicas.members.is_member:
                return
            deleted = await self._indexer.call(partial(EntryIndex.deleted_chunks, folders=folders))
            local_chunks = await disk.reader.run(partial(disk.files.digests, folders))
            await self._indexer.call(partial(EntryIndex.forget_deleted, digests=deleted - local_chunks))
            used = await self._census.used_chunks(folders, unindexed)
            if self._ownership.may_delete:
                await self._remove_unused(folders, local_chunks - used)
                await self._remove_surplus((local_chunks & used) - disk.damaged)
            else:  # the day's delay starts again once the owner is known
                await self._remove_unused(folders, set())
        await self._census.count_all()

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

        if self._ownership.may_delete:
            await self._replicas.disk.writer.run(remove)
            self._replicas.disk.damaged.difference_update(digests)

    async def _remove_surplus(self, local_chunks: set[bytes]) -> None:
        """Remove the local copies that are not needed, unless a member is unreachable or leaving."""
        members, copies = self._replicas.members, self._replicas.copies
        survey = await self._census.survey(local_chunks, local=local_chunks)
        if members.leaving() or survey.responded != {
            members.own,
            *(other.name for other in members.others()),
        }:
            return
        surplus = [
            digest
            for digest, holders in survey.holders.items()
            # only one member at a time removes a surplus copy
            if len(holders) > copies
            and max(holders, key=partial(rank, digest)) == members.own
            and await self._replicas.is_intact_on(digest, holders - {members.own}, copies=copies)
        ]
        if surplus:
            await self._remove(surplus, self._clock.wall_ns())
            self._replicas.disk.renew_epoch()
