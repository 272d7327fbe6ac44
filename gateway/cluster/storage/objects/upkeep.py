"""What is done for objects while nobody asks: unused chunks go, missing and damaged ones are replaced."""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import CHUNK_BYTES, DETAILS, LOCKS, VERSIONS, split_version_key
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.index import EntryIndex
from gateway.cluster.storage.indexer import Indexer
from gateway.cluster.storage.objects.chunk_files import FOLDERS
from gateway.cluster.storage.objects.members import ChunkHolder, MemberAway, rank
from gateway.cluster.storage.objects.receipts import KEPT_S
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.set_aside import chunks_set_aside
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

GREET_EVERY_S: Final = 10.0  # members that are away
ENDED_EVERY_S: Final = 30.0  # objects whose time is over, and chunks that were found damaged
SWEEP_EVERY_S: Final = 3600.0  # unused and missing chunks
SCRUB_EVERY_S: Final = 7 * 86_400.0  # all chunks are read once in this time …
SCRUB_BYTES_PER_S: Final = 4 << 20  # … at most so fast
UNUSED_S: Final = KEPT_S + 3600  # clocks of members differ
AWAY_S: Final = 3600.0  # a member that is away for longer is replaced
_FOLDERS_AT_ONCE: Final = 16
_TIDY_MAX: Final = 50  # keys in one transaction, which has two conditions for each
_DELETES_AT_ONCE: Final = 50
_TIDY_STEP: Final = 500


class Upkeep:
    """`run` it."""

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
        self.programs = engine  # deletes expired objects; see `ObjectStorage.write_through`
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._retention: Final = retention
        self._clock: Final = clock
        self.chunks = 0  # on this disk, at the last sweep
        self.lost = 0  # that objects have and no member, at the last sweep
        self.scrubbed = 0  # chunks that were read to see whether they are good

    async def run(self) -> None:
        """Until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._repeat(self.greet, GREET_EVERY_S), name="objects: members")
            tasks.create_task(self._repeat(self.end_objects, ENDED_EVERY_S), name="objects: ended")
            tasks.create_task(self._repeat(self.sweep, SWEEP_EVERY_S), name="objects: sweep")
            tasks.create_task(self._repeat(self.scrub, SCRUB_EVERY_S), name="objects: scrub")

    async def _repeat(self, work: Callable[[], Awaitable[None]], every_s: float) -> None:
        while True:
            await asyncio.sleep(min(every_s, SWEEP_EVERY_S))
            try:
                await work()
            except GatewayError as error:  # the next turn tries again
                _log.warning("objects are not looked after", extra={"reason": str(error)})
                continue
            await asyncio.sleep(max(0.0, every_s - SWEEP_EVERY_S))

    async def greet(self) -> None:
        """Find out whether members that were away have come again."""
        for member in self._replicas.members.others():
            if member.away_since_ns and not member.is_away:
                with suppress(MemberAway):
                    await member.greet()

    # Objects

    async def end_objects(self) -> None:
        """Delete those whose time is over, and mend chunks that somebody found damaged."""
        for digest in list(self._replicas.disk.damaged):
            await self._replicas.read(digest)
        now_ms = self._clock.wall_ns() // 1_000_000
        ended = await self._indexer.ask(lambda index: index.ended(now_ms))
        errors: list[BaseException] = []
        for at in range(0, len(ended), _DELETES_AT_ONCE):  # one that is refused or waits holds up no other
            deletes = [self._delete(*entry) for entry in ended[at : at + _DELETES_AT_ONCE]]
            errors += filter(None, await asyncio.gather(*deletes, return_exceptions=True))
        if errors:
            raise next((error for error in errors if not isinstance(error, GatewayError)), errors[0])

    async def _delete(self, key: bytes, revision: int) -> None:
        item = self._copy.get(key)
        if item is None or item.changed != revision:
            return
        try:
            checks, operations = self._retention.replace(key, item)
        except Failure:  # it is locked
            return
        now = Check(key, revision=item.changed)
        await self.programs.change(
            Transaction((now, *checks), (Delete(key), Delete(DETAILS + key), *operations))
        )

    async def tidy(self) -> None:
        """Remove what is left of keys that were deleted without this interface, as `gateway cluster` does."""
        checks: list[Check] = []
        operations: list[Put | Delete] = []
        for prefix in (DETAILS, LOCKS, VERSIONS):
            first, end = prefix, end_of(prefix)
            while step := tuple(islice(self._copy.range(first, end), _TIDY_STEP)):
                for own, item in step:
                    key = split_version_key(own)[0] if prefix == VERSIONS else own[len(prefix) :]
                    holder = self._copy.get(key)
                    if len(operations) < _TIDY_MAX and self._is_left(prefix, key, holder, item):
                        revision = 0 if holder is None else holder.changed
                        checks += Check(own, revision=item.changed), Check(key, revision=revision)
                        operations.append(Delete(own))
                first = step[-1][0] + b"\0"
                await asyncio.sleep(0)  # calls have their turn
        if operations:
            await self._engine.change(Transaction(tuple(dict.fromkeys(checks)), tuple(operations)))

    def _is_left(self, prefix: bytes, key: bytes, holder: Item | None, item: Item) -> bool:
        if holder is None:
            return True
        if prefix == DETAILS:
            return holder.changed != item.changed
        details = self._copy.details(key, holder)
        return prefix == VERSIONS and (details is None or details.manifest is None)

    # Chunks

    async def sweep(self) -> None:
        """Bring chunks that too few members have, remove those that nobody needs."""
        await self.tidy()
        await self._indexer.reach(await self._engine.confirm())  # what an old index does not know is needed
        chunks = lost = 0
        disk, set_aside = self._replicas.disk, chunks_set_aside(self._copy)
        for first in range(0, FOLDERS, _FOLDERS_AT_ONCE):
            folders = range(first, first + _FOLDERS_AT_ONCE)
            here = await disk.reader.run(partial(disk.files.digests, folders))
            used = await self._indexer.ask(partial(EntryIndex.used, folders=folders))
            used |= {digest for digest in set_aside if digest[0] in folders}
            await self._remove_unused(folders, here - used)
            lost += await self._balance((here & used) - disk.damaged, used)
            chunks += len(here)
        if lost > self.lost:
            _log.error("chunks of objects are on no member", extra={"chunks": lost})
        self.chunks, self.lost = chunks, lost

    async def _remove_unused(self, folders: range, unused: set[bytes]) -> None:
        now_ns = self._clock.wall_ns()
        now_s = now_ns // 1_000_000_000
        since = await self._indexer.ask(lambda index: index.unused_since(folders, unused, now_s))
        old = [digest for digest in unused if now_s - since[digest] > KEPT_S]
        if old:
            await self._remove(old, now_ns)

    async def _remove(self, digests: list[bytes], now_ns: int) -> None:
        """But those that somebody counted on lately."""
        files = self._replicas.disk.files

        def remove() -> None:
            for digest in digests:
                if files.age_s(digest, now_ns=now_ns) > UNUSED_S:
                    files.remove(digest)

        await self._replicas.disk.writer.run(remove)
        self._replicas.disk.damaged.difference_update(digests)

    async def _balance(self, here: set[bytes], used: set[bytes]) -> int:
        """Each chunk on as many disks as it should be; how many are nowhere."""
        replicas, members = self._replicas, self._replicas.members
        if not used:
            return 0
        digests, there = sorted(used), {members.own: here}
        away: list[ChunkHolder] = []
        for one in members.others():
            try:
                there[one.name] = await one.has(digests)
            except MemberAway:
                away.append(one)
        now_ns = self._clock.monotonic_ns()
        if any(now_ns - one.away_since_ns < AWAY_S * 1e9 for one in away):
            return 0  # it may come back with all it has
        lost, surplus = 0, list[bytes]()
        for digest in digests:
            names = sorted(there, key=lambda name: rank(digest, name))
            holders = [name for name in names if digest in there[name]]
            without = [name for name in names if digest not in there[name]]
            if not holders:
                lost += 1
            elif members.own in without[: max(0, replicas.copies - len(holders))]:
                await replicas.bring(digest)
            elif not away and members.own in holders[replicas.copies :][-1:]:
                surplus.append(digest)  # of several members, one at a time removes it
        if surplus:
            await self._remove(surplus, self._clock.wall_ns())
        return lost

    async def scrub(self) -> None:
        """Read all chunks, and mend those of which the disk gives back other bytes."""
        disk, first = self._replicas.disk, random.randrange(FOLDERS)  # noqa: S311 - each run begins elsewhere
        for folder in (*range(first, FOLDERS), *range(first)):
            for digest in await disk.reader.run(partial(disk.files.digests, range(folder, folder + 1))):
                if await disk.read(digest) is None and digest in disk.damaged:
                    await self._replicas.read(digest)
                self.scrubbed += 1
                await asyncio.sleep(CHUNK_BYTES / SCRUB_BYTES_PER_S)
