"""Assemble the components of one member's object storage."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.api.management.wire import CopyCount, ObjectState, S3Settings
from gateway.cluster.scrub import keep_scrubbing
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import MEMBERS
from gateway.cluster.storage.objects.census import Census
from gateway.cluster.storage.objects.chunk_files import ChunkFiles
from gateway.cluster.storage.objects.commits import Commits
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.exchange import ChunkExchange
from gateway.cluster.storage.objects.members import MemberRecord, Members
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.objects.object_service import FileReader, ObjectService
from gateway.cluster.storage.objects.ownership import Ownership
from gateway.cluster.storage.objects.receipts import ReceiptSigner
from gateway.cluster.storage.objects.repair import Repair
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.objects.running_hashes import RunningHashes
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.cluster.storage.objects.s3_move import S3Move
from gateway.cluster.storage.objects.space import Space
from gateway.cluster.storage.objects.upkeep import Upkeep
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.storage.sessions import Sessions
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.probation import Probation
from gateway.disk.filesystem import FileSystem, RealFileSystem

RETRY_DELAY_S: Final = 1.0  # delay before retrying the store


class ObjectSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The object storage settings from the configuration."""

    copies: int = 2  # number of members that store each chunk
    copies_min: int = 2  # minimum number of copies if no more members are reachable
    versions: int = 10  # number of older versions kept per object
    s3: S3Settings | None = None  # if set, all members store chunks in S3 instead of on their disks
    cluster: str = ""  # the cluster's name in the S3 bucket


class ObjectStorage:
    """One member's object storage.

    Start `run`; `service` serves applications and `handler` the other members.
    """

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        *,
        directory: Path,
        member: str,
        settings: ObjectSettings,
        files: FileReader,
        clock: Clock,
        given_up: DroppedCopies | None = None,
        filesystem: FileSystem | None = None,
        probation: Probation | None = None,
        is_first_start: bool = False,
        is_backup_running: Callable[[], bool] = lambda: False,
    ) -> None:
        """Create the storage.

        `directory` holds the chunks, and `member` is this member's name in the cluster. For
        `is_first_start`, see `Ownership`.
        """
        self._engine: Final = engine
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._member: Final = MEMBERS + member.encode()
        self._key: Final = SharedKey(b"objects", copy)
        files_here = ChunkFiles(directory, filesystem or RealFileSystem())
        self._shared: Final = (
            None
            if settings.s3 is None
            else S3Chunks(
                S3Bucket(settings.s3, clock),
                cluster=settings.cluster,
                local_files=files_here,
                clock=clock,
                probation=probation,
            )
        )
        self.disk: Final = ChunkDisk(self._shared or files_here)
        self.members: Final = Members(member, copy, key=self._key, clock=clock)
        self.replicas: Final = Replicas(
            self.disk,
            self.members,
            copies=1 if settings.s3 else settings.copies,
            copies_min=1 if settings.s3 else settings.copies_min,
        )
        self.retention: Final = Retention(
            copy, clock=clock, versions_max=settings.versions, probation=probation
        )
        self.needs: Final = ChunkNeeds(indexer, clock)
        signer, hashes = ReceiptSigner(self._key), RunningHashes()
        self._commits: Final = Commits(
            engine,
            copy,
            indexer,
            self.replicas,
            retention=self.retention,
            signer=signer,
            hashes=hashes,
            clock=clock,
        )
        self.service: Final = ObjectService(
            copy,
            self.replicas,
            self._commits,
            retention=self.retention,
            signer=signer,
            hashes=hashes,
            needs=self.needs,
            sessions=Sessions(engine, copy),
            files=files,
            evicted=given_up,
            clock=clock,
        )
        self.census: Final = Census(copy, indexer, self.replicas, clock=clock)
        self.repair: Final = Repair(engine, copy, indexer, self.replicas, census=self.census, clock=clock)
        self.ownership: Final = Ownership(
            engine,
            copy,
            indexer,
            self.replicas,
            census=self.census,
            clock=clock,
            is_first_start=is_first_start,
        )
        self.disk.before_keep = self.ownership.register
        self.space: Final = Space(
            files_here,
            copy,
            indexer,
            self.replicas,
            census=self.census,
            ownership=self.ownership,
            needs=self.needs,
            is_backup_running=is_backup_running,
        )
        self.upkeep: Final = Upkeep(
            engine,
            copy,
            indexer,
            self.replicas,
            census=self.census,
            ownership=self.ownership,
            needs=self.needs,
            retention=self.retention,
            clock=clock,
        )
        self._move: Final = (
            None
            if self._shared is None
            else S3Move(
                engine, copy, self.disk, self._shared, member=member, register=self.ownership.register
            )
        )
        self._numbers: frozenset[str] = frozenset()  # the cluster's members; empty while unknown
        self._joined: Final = asyncio.Event()
        self._has_started = False
        self._record: MemberRecord | None = None
        self.handler: Final[Any] = ChunkExchange(self.disk, self._key, self.needs).handler()

    def write_through(self, engine: Engine) -> None:
        """Commit and expire objects through `engine`, which applies the rules of the sites."""
        self._commits.engine = self.upkeep.expiry_engine = engine

    def follow(self, members: Iterable[int], *, copies: int, copies_min: int) -> None:
        """Apply the cluster's current members, and the numbers of copies, which depend on them."""
        names = [str(number) for number in members]
        self._numbers = frozenset(names)
        self.members.follow(names)
        if self._shared is None:
            self.replicas.copies, self.replicas.copies_min = copies, min(copies_min, copies)

    def join(self, record: MemberRecord | None) -> None:
        """Announce that the server is listening or has a new certificate.

        `record` tells the other members how to reach it, and is None if they cannot.
        """
        self._record = record if self._shared is None else None
        self._joined.set()

    async def run(self) -> None:
        """Register this member and run the background maintenance until cancelled."""
        if not self._has_started:
            await self.disk.prepare()
            self._has_started = True
        await self._register_on_join()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.upkeep.run())
            tasks.create_task(self.ownership.run())
            tasks.create_task(self._keep_registered())
            tasks.create_task(keep_scrubbing(self.replicas))
            if self._move is None:
                tasks.create_task(self.census.run())
                tasks.create_task(self.repair.run())
                tasks.create_task(self.space.run())
            else:  # the S3 store keeps its own copies
                tasks.create_task(self.census.run(is_all_in_bucket=self._is_all_in_bucket))
                tasks.create_task(self._move.run())

    def _is_all_in_bucket(self) -> bool:
        return (
            self._move is not None and self._move.unmoved(self._numbers) == () and not self.members.others()
        )

    async def _register_on_join(self) -> None:
        """Wait for the next `join`, then publish this member's record in the store."""
        await self._joined.wait()
        self._joined.clear()
        while True:
            try:
                await self._key.load(self._engine)
                await self._register()
                self.needs.is_announced.set()
                return
            except GatewayError:  # the store copy already reports why the store is unavailable
                await asyncio.sleep(RETRY_DELAY_S)

    async def _keep_registered(self) -> None:
        while True:
            await self._register_on_join()

    async def _register(self) -> None:
        registered, record = self._copy.get(self._member), self._record
        if record is None:
            if registered is not None:
                await self._engine.change(Delete(self._member))
            return
        value = msgspec.msgpack.encode(record)
        if registered is None or registered.value != value:
            await self._engine.change(Put(self._member, value))

    @property
    def last_error(self) -> str:
        """The index error that prevents label lookups and the removal of unused chunks; empty if there is
        none.
        """
        return self._indexer.error or self._indexer.warning

    def status(self) -> ObjectState:
        """Return the current status without any I/O."""
        move = self._move
        return ObjectState(
            chunks=self.census.local_chunks,
            damaged=self.disk.damaged_count,
            mended=self.disk.repaired_count,
            lost=self.census.lost,
            is_full=self.disk.is_full,
            members_away=tuple(member.name for member in self.members.others() if member.away_since_ns),
            index_revision=self._indexer.revision,
            index_failure=self._indexer.error,
            index_warning=self._indexer.warning,
            count=self.census.result() if self._shared is None else CopyCount(),
            lost_keys=self.census.lost_keys(),
            repair_error=self.repair.obstacle,
            owner_warning=self.ownership.warning,
            space=self.space.state,
            freeing_obstacle=self.space.obstacle,
            unmoved=None if move is None else move.unmoved(self._numbers),
            move_obstacle="" if move is None else move.obstacle,
            is_move_paused=move is not None and move.is_paused,
            without_s3=() if move is None else tuple(member.name for member in self.members.others()),
        )

    async def close(self) -> None:
        """Release all resources. Call this after `run` has ended and the server has stopped."""
        await self.members.close()
        self.disk.close()
        if self._shared is not None:
            self._shared.close()
